"""Generates journals: by repeating a real recording, or by adding lines of jobs to its start."""

import gzip
import json
import re
import time
from collections.abc import Iterator
from pathlib import Path

SAMPLES = Path(__file__).resolve().parents[2] / "crates/trace/tests/trace/samples"
ELECTION = Path(__file__).with_name("election.journal").read_text()
SECOND = 10**9
TIMES = r'"(?:at|wall_unix_ns|last_contact|leaderless_since)":(\d+)'
TERMS = r'(?:term"|"term_advanced","from"):(\d+)'
INDEXES = r'"(?:index|committed)":(\d+)'
STARTS = r'"start_id":(\d+)'
INCARNATIONS = r'"incarnation":(\d+)'
START_STEP = 1 << 16  # The reader takes close ids for one that a JSON tool has rounded.


def sample(name: str) -> str:
    return gzip.decompress((SAMPLES / f"{name}.gz").read_bytes()).decode()


def shifted(text: str, count: int, gains: dict[str, int]) -> Iterator[str]:
    """Yields copies of `text`. In each, the number that a pattern captures gains its step."""
    steps = list(gains.values())
    parts, numbers, done = [], [], 0
    for found in re.finditer("|".join(gains), text):
        group = found.lastindex or 0
        parts.append(text[done : found.start(group)].replace("%", "%%") + "%d")
        numbers.append((int(found[group]), steps[group - 1]))
        done = found.end(group)

    form = "".join(parts) + text[done:].replace("%", "%%")
    for copy in range(count):
        yield form % tuple(first + copy * step for first, step in numbers)


def repeated(recording: str, count: int, seconds: int) -> Iterator[str]:
    """Repeats a recording at this interval, as if its members started again from their disks."""
    text = recording.replace('"amnesiac":true', '"amnesiac":false')
    text = re.sub(r'.*"event":"bootstrapped".*\n', "", text)
    cluster_hash = re.findall(r'"cluster_hash":[1-9]\d*', text)[0]
    text = text.replace('"cluster_hash":0', cluster_hash)

    gains = {it: max(map(int, re.findall(it, text))) for it in (TERMS, INDEXES, INCARNATIONS)}
    gains[TERMS] += 1  # Each copy begins in a term in which nobody has voted.
    starts = {int(it) for it in re.findall(STARTS, text)}
    for copy, lines in enumerate(
        shifted(text, count, {TIMES: seconds * SECOND, STARTS: START_STEP, **gains})
    ):
        # Other lines have the id of their process in hexadecimal.
        for start in starts:
            lines = lines.replace(f'"{start:016x}"', f'"{start + copy * START_STEP:016x}"')
        yield lines


def elections(count: int) -> Iterator[str]:
    """Three members, whose leader is killed after every second election."""
    return repeated(sample("staged/kill_leader_restart.journal"), count // 2, 3600)


def crash_loop(count: int) -> Iterator[str]:
    """A single voter that crashes every 2 s, so that it is all one incident."""
    sign = Leader().line(0, alive="leader", timeout_ms=150, stall_ms=0, peers="", term=1)
    return repeated(ELECTION + sign, count, 2)


def hangs(count: int) -> Iterator[str]:
    """Three members, which start every half minute, and whose work then hangs."""
    return repeated(sample("incidents/hang_then_restart.journal"), count, 30)


def groups(count: int) -> Iterator[str]:
    """Groups with four elections each."""
    text = "".join(elections(4))
    for group in range(count):
        yield text.replace('"group":"main"', f'"group":"group-{group}"')


class Leader:
    """Writes the lines of a single voter. Times are seconds since its first job was due."""

    def __init__(self) -> None:
        records = [json.loads(line) for line in ELECTION.splitlines()]
        last = records[-1]
        self.run = {
            **records[0]["run"],
            "cluster_hash": last["event"]["who"]["cluster_hash"],
            "start": f"{last['event']['who']['start_id']:016x}",
            "at": last["event"]["at"] + SECOND,
            "wall_unix_ns": last["wall_unix_ns"] + SECOND,
        }

    def line(self, at: float, **fields: object) -> str:
        times = {key: self.run[key] + int(at * SECOND) for key in ("at", "wall_unix_ns")}
        record = {"v": 2, "run": {**self.run, **times}, **fields}
        return json.dumps(record, separators=(",", ":")) + "\n"

    def due(self, at: float) -> str:
        seconds = self.run["wall_unix_ns"] // SECOND + int(at)
        return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))

    def attempt(self, at: float, job: str, outcome: str = "succeeded", **fields: object) -> str:
        fields = {"due": self.due(at), "attempt": 1, "ran_ms": 1, **fields}
        return self.line(at, jobs_term=1, job=job, outcome=outcome, **fields)

    def lost_run(self, at: float, job: str) -> str:
        loss = {"first": self.due(at), "due": self.due(at), "count": 1, "reason": "failed"}
        failure = self.attempt(at, job, "failed", error="timeout", gave_up=True)
        return failure + self.line(at, job_lost=job, role="leader", at_term=1, **loss)

    def condition(self, at: float, code: str, holds: bool, **fields: object) -> str:
        fields = {"peers": "", "text": code, "severity": "page", "lasted_ms": 0, **fields}
        return self.line(at, condition=code, holds=holds, role="leader", term=1, **fields)


def lost_runs(count: int) -> Iterator[str]:
    """A job that gives up once a minute, beside a healthy one."""
    leader = Leader()
    yield ELECTION
    for at in range(0, 60 * count, 60):
        yield leader.lost_run(at, "flaky")
        yield leader.attempt(at + 0.5, "steady")
        yield leader.attempt(at + 1, "flaky")
        yield leader.attempt(at + 1.5, "steady")


def retries(count: int) -> Iterator[str]:
    """Lost runs, each of which an operator repeats."""
    leader = Leader()
    yield ELECTION
    for at in range(0, 60 * count, 60):
        yield leader.lost_run(at, "flaky")
        yield leader.attempt(at + 1, "steady")
        yield leader.attempt(at + 2, "flaky", due=leader.due(at), order=f"order-{at}")


def conditions(count: int) -> Iterator[str]:
    """Conditions of the work and of jobs, each of which holds for ten seconds."""
    kinds: list[tuple[str, dict[str, object]]] = [
        ("work_silent", {}),
        ("work_silent", {"jobs": "relay"}),
        ("work_absent", {}),
        ("storage_slow", {}),
        ("job_overdue", {"jobs": "report", "blocked_jobs": "report"}),
    ]
    leader = Leader()
    yield ELECTION
    for number in range(count):
        at, (code, fields) = 60 * number, kinds[number % len(kinds)]
        yield leader.condition(at, code, True, **fields)
        yield leader.attempt(at + 5, "steady")
        yield leader.condition(at + 10, code, False, **fields)
        yield leader.attempt(at + 11, "report")


def jobs(count: int) -> Iterator[str]:
    """Jobs with 60 runs each. Every tenth run gives up."""
    leader = Leader()
    yield ELECTION
    for run in range(60):
        for job in range(count):
            write = leader.lost_run if (run + job) % 10 == 0 else leader.attempt
            yield write(60 * (run + job / count), f"job-{job}")
