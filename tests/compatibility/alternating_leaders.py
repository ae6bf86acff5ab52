"""Members of the last release and of this one share a job table: a rolling upgrade, and leaders
that take turns.

`.ci/compatibility jobs` runs these tests. An old member runs the released Python package.
"""

import json
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from cluster import NODES, Cluster, until
from evidence import Job, Line
from harness import PROGRAM, Lab
from judge import overlaps

RELEASED = str(Path(os.environ["HUSTINGS_RELEASED"], "hustings").resolve())
RELEASED_PACKAGE = str(Path(os.environ["RELEASED_TREE"], "clients/python/src"))

OLD = "a"
NEW = "b"
OTHER_NEW = "c"

# The arguments are the name, period in seconds, attempts and length: see `Job` in evidence.py.
# TICK shows that a leader can use the table, and keeps a failing job from moving leadership.
TICK = Job("tick", 1, 0, 0)
CONSUMER = Job("consumer", 0, 0, 0)
REPORT = Job("report", 4, 0, 0)
YEARLY = Job("yearly", 365 * 86400, 0, 0, retry_for=3600)


class Mixed(Cluster):
    """Three members, of which those in `old` run the last release."""

    def __init__(self, lab: Lab, *jobs: Job, old: str = OLD) -> None:
        super().__init__(lab, "mixed", "python", [TICK, CONSUMER, *jobs])
        for node in NODES:
            self.start_release(node, is_old=node in old)
        self.wait_until_ready()
        self.lead(NEW)

    def start_release(self, node: str, is_old: bool) -> None:
        self.program = RELEASED if is_old else PROGRAM
        self.settings = {"HUSTINGS_DRAIN_LIMIT": "3s"}
        if is_old:
            self.settings["PYTHONPATH"] = RELEASED_PACKAGE
        self.start(node)

    def lead(self, node: str) -> None:
        """Moves leadership, and waits until the member has committed a success."""
        if self.leader() != node:
            self.hand_over(node)
        self.await_ticks()
        assert self.leader() == node

    def await_ticks(self) -> None:
        since = time.time()
        self.await_job(
            TICK, lambda it: it.get("outcome") == "succeeded" and it["due"] > since * 1000
        )

    def order(self, action: str, job: Job, *flags: str, program: str = PROGRAM) -> None:
        done = run(program, "job", action, self.address(OTHER_NEW), job.name, *flags)
        assert done.returncode == 0, done

    def stored(self) -> Any:
        return json.loads(until(lambda: self.disk(OTHER_NEW).table_bytes, "a table"))

    def await_job(self, job: Job, is_wanted: Callable[[Any], object]) -> Any:
        def wanted() -> Any:
            entry = self.stored()["jobs"][job.name]
            return entry if is_wanted(entry) else None

        return until(wanted, f"a stored state of {job.name}")

    def shown(self, job: Job) -> Any:
        """Returns a new member's status of the job, once that has caught up with the disk."""
        self.await_ticks()
        return next(it for it in self.status(OTHER_NEW)["jobs"] if it["name"] == job.name)

    def logged(self, job: Job, event: str, since: float = 0) -> list[Line]:
        lines = [it for it in self.lines() if it.job == job.name and it.event == event]
        return [it for it in lines if it.time >= since]

    def hold_next(self, job: Job) -> Line:
        """Keeps the job's attempts from ending until its mode changes. Returns the next step."""
        since = time.time()
        self.set_mode(job, "hold")
        return until(lambda: self.logged(job, "step", since), f"a run of {job.name}")[0]

    def history(self, held: Line, event: str) -> list[tuple[str, int]]:
        """Returns the member and the attempt number of each `event` that this run logged."""
        lines = [
            it for it in self.lines() if (it.job, it.due, it.event) == (held.job, held.due, event)
        ]
        return [(it.node, it.attempt) for it in lines]


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)


@pytest.fixture
def lab() -> Iterator[Lab]:
    with Lab() as lab:
        yield lab
        for log in sorted(lab.directory.glob("mixed/?.log")):
            print(log.name, log.read_text()[-3000:], sep="\n")


either_way = pytest.mark.parametrize(("first", "second"), [(OLD, NEW), (NEW, OLD)])


def test_a_rolling_upgrade_and_its_rollback_run_each_due_time_once(lab: Lab) -> None:
    # The period is longer than a handover, so no due time has a reason to be missed.
    job = Job("billing", 6, 0, 1000)
    cluster = Mixed(lab, job, old=NODES)

    for is_old in (False, True):
        for node in NODES:
            # Each member is replaced while it leads, in the middle of a run.
            cluster.lead(node)
            since = time.time()
            until(lambda since=since: cluster.logged(job, "step", since), "a run")
            cluster.stop(node)
            cluster.start_release(node, is_old)
            cluster.wait_until_ready()
        cluster.lead(NODES[-1])

    ended = [it.due for it in cluster.logged(job, "end")]
    assert ended == [ended[0] + n * job.period for n in range(len(ended))]
    assert [it.due for it in cluster.logged(job, "start")][: len(ended)] == ended
    for each in (job, CONSUMER):
        assert not list(overlaps([it for it in cluster.lines() if it.job == each.name]))


def test_a_run_counts_its_attempts_across_the_releases(lab: Lab) -> None:
    cluster = Mixed(lab, REPORT)
    held = cluster.hold_next(REPORT)
    for node in (OLD, NEW, OLD):
        cluster.hand_over(node)
        until(lambda node=node: cluster.history(held, "start")[-1][0] == node, "the retry")

    # Neither release counts a planned stop against the limit of three.
    cluster.set_mode(REPORT, "")
    assert until(lambda: cluster.history(held, "end"), "the end of the run") == [(OLD, 4)]
    assert cluster.history(held, "start") == [(NEW, 1), (OLD, 2), (NEW, 3), (OLD, 4)]
    assert not list(overlaps([it for it in cluster.lines() if it.job == REPORT.name]))


@either_way
def test_a_run_that_retry_for_has_kept_ends_under_the_other_release(
    lab: Lab, first: str, second: str
) -> None:
    job = Job("patient", 40, 0, 0, retry_for=38)
    cluster = Mixed(lab, job)
    cluster.lead(first)
    held = cluster.hold_next(job)
    cluster.set_mode(job, "fail")
    until(lambda: len(cluster.history(held, "fail")) == 3, "a third failure")

    cluster.set_mode(job, "")
    cluster.lead(second)
    assert until(lambda: cluster.history(held, "end"), "the end of the run") == [(second, 4)]


@either_way
def test_a_lost_run_can_be_retried_under_the_other_release(
    lab: Lab, first: str, second: str
) -> None:
    job = REPORT._replace(period=15, attempts=1)
    cluster = Mixed(lab, job)
    cluster.lead(first)
    held = cluster.hold_next(job)
    cluster.set_mode(job, "fail")
    cluster.await_job(job, lambda it: it.get("gave_up"))
    cluster.set_mode(job, "")

    cluster.lead(second)
    [loss] = cluster.shown(job)["lost"]
    assert loss["reason"] == "failed"
    cluster.order("retry", job, "--wait")
    assert cluster.history(held, "end") == [(second, 1)]


@either_way
def test_orders_hold_under_the_other_release(lab: Lab, first: str, second: str) -> None:
    job = REPORT._replace(period=1)
    cluster = Mixed(lab, job, YEARLY)
    cluster.lead(first)

    # Each leader gets its orders from the other release's CLI.
    programs = {OLD: PROGRAM, NEW: RELEASED}
    cluster.set_mode(YEARLY, "hold")
    cluster.order("pause", job, program=programs[first])
    cluster.order("run", YEARLY, "--id=once", program=programs[first])
    held = cluster.hold_next(YEARLY)

    since = time.time()
    cluster.lead(second)
    cluster.set_mode(YEARLY, "")
    cluster.order("run", YEARLY, "--id=once", "--wait", program=programs[second])
    assert cluster.history(held, "end") == [(second, 2)]
    assert cluster.shown(job)["paused"] and not cluster.logged(job, "start", since)

    cluster.order("resume", job, program=programs[second])
    until(lambda: cluster.logged(job, "end", since), "a run of the resumed job")


@pytest.mark.parametrize(("program", "node"), [(PROGRAM, OLD), (RELEASED, NEW)], ids=["new", "old"])
def test_a_trial_judges_a_member_of_the_other_release(lab: Lab, program: str, node: str) -> None:
    cluster = Mixed(lab, REPORT)
    cluster.lead(OTHER_NEW)

    def trial(status: int, line: str, *flags: str) -> None:
        done = run(program, "trial", cluster.address(node), "--watch=3s", *flags)
        assert done.returncode == status and line in done.stdout, done

    trial(0, "passed the gate", "--ready-only")
    trial(0, "succeeded: report, tick", "--run=report")

    cluster.lead(OTHER_NEW)
    with cluster.without_database(node):
        trial(1, f"{node} is drained")


def test_the_old_reader_understands_the_journals_of_this_release(lab: Lab) -> None:
    job = REPORT._replace(period=2, attempts=1)
    cluster = Mixed(lab, job, old="")

    # The journals get a lost run, orders, a handover, the death of an application, and a crash.
    cluster.set_mode(job, "fail")
    cluster.await_job(job, lambda it: it.get("gave_up"))
    cluster.hold_next(job)
    cluster.order("cancel", job, "--wait")
    cluster.lead(OTHER_NEW)
    held = cluster.hold_next(job)
    os.kill(held.pid, signal.SIGKILL)
    cluster.set_mode(job, "")
    cluster.await_ticks()
    cluster.lead(NEW)
    cluster.kill(NEW)
    cluster.await_ticks()
    cluster.stop(NODES.replace(NEW, ""))

    journals = [str(cluster.folder / f"{node}.journal") for node in NODES]
    for command in ("why", "explain", "terms", "check"):
        old, new = (run(program, command, *journals) for program in (RELEASED, PROGRAM))
        assert old.stdout and "violated" not in old.stdout, old
        assert (old.returncode, old.stderr) == (new.returncode, new.stderr), old
