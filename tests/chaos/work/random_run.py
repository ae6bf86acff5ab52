"""Stages random incidents, or finds them staged, and scores their readings."""

from __future__ import annotations

import json
import shutil
import signal
import subprocess
import tempfile
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from draw import Plan, draw
from model import Model
from random_judge import Verdict, judge
from random_stage import RandomStage, ask_why
from stage import HERE, Disturbed
from truth import Truth

RIGHT_MIN = 0.95
ATTEMPTS = 5
COLUMNS = ("right", "unknown", "wrong", "breach")


def run(count: int, seed: int, jobs: int, into: Path | None) -> str | None:
    """Returns why the run failed, if it did."""
    # The members have their own sessions, so each incident must get to end them.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    root = (into or Path(tempfile.mkdtemp(prefix="incidents-"))).resolve()
    counts: dict[str, Counter[str]] = defaultdict(Counter)
    with tempfile.TemporaryDirectory() as build, ThreadPoolExecutor(jobs) as pool:
        library = Path(build) / "host.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, HERE / "host.c"], check=True)

        def play(number: int) -> tuple[Path, Truth, dict[str, Verdict]] | None:
            folder = root / f"{seed}-{number:03}"
            is_new = not (folder / "truth.json").exists()
            if is_new:
                time.sleep(2 * number if number < jobs else 0)
                if not record(draw(seed, number), folder, library):
                    return None
            return (folder, *score(folder, is_new))

        staged = 0
        for folder, truth, verdicts in filter(None, pool.map(play, range(count))):
            staged += 1
            print_misses(folder, truth, verdicts)
            for source, verdict in verdicts.items():
                for row in (source, "outage" if truth.outages() else "no outage", "total"):
                    counts[row][verdict.cause] += 1
                    counts[row]["breach"] += bool(verdict.breaches)

    for row in ("live", "journals", "spans", "outage", "no outage", "total"):
        print(f"{row:10}", *(f"{counts[row][column]:4} {column}" for column in COLUMNS))
    if reason := failure(counts["total"], count - staged):
        return f"FAILED: {reason}. The evidence is in {root}"
    if not into:
        shutil.rmtree(root)
    return None


def failure(total: Counter[str], unstaged: int) -> str | None:
    if unstaged:
        return f"{unstaged} incidents were not staged; run again with --into"
    if total["breach"]:
        return f"{total['breach']} readings state something false"
    if total["right"] < RIGHT_MIN * (total["right"] + total["unknown"] + total["wrong"]):
        return f"below {RIGHT_MIN:.0%} name the cause"
    return None


def record(plan: Plan, folder: Path, library: Path) -> bool:
    for _ in range(ATTEMPTS):
        # In memory, because a busy disk would be a fault that the truth lacks.
        with tempfile.TemporaryDirectory(dir="/dev/shm") as scratch:
            directory = Path(scratch) / f"random-{folder.name}"
            try:
                RandomStage(plan, directory, library).play()
                return True
            except Disturbed as error:
                print(f"staging {folder.name} was disturbed: {error}", flush=True)
            except (OSError, subprocess.SubprocessError) as error:
                print(f"staging {folder.name} failed: {error!r}", flush=True)
                return False
            finally:
                folder.mkdir(parents=True, exist_ok=True)
                for pattern in ("*.log", "*.journal", "spans.jsonl", "truth.json"):
                    for file in directory.glob(pattern):
                        shutil.copy(file, folder)
    return False


def score(folder: Path, is_new: bool) -> tuple[Truth, dict[str, Verdict]]:
    stored = json.loads((folder / "truth.json").read_text())
    truth = Truth(stored, (folder / "work.log").read_text())
    until = ["--until", f"{truth.end:.3f}"]
    journals = ask_why(*until, *sorted(folder.glob("?.journal")))
    verdicts = {
        "journals": judge(truth, journals),
        "spans": judge(truth, ask_why(*until, folder / "spans.jsonl")),
    }

    # The stored live answer may be another program's.
    if answering := stored["answering"]:
        if is_new:
            live = stored["live"]
        elif len(answering) == 3:
            live = journals
        else:
            # Without a majority of true clocks, the true time could select the wrong records.
            window = [] if truth.wrong_clocks() & set(answering) else until
            live = ask_why(*window, *(folder / f"{node}.journal" for node in answering))
        verdicts["live"] = judge(truth, live, "".join(answering))
    return truth, verdicts


def print_misses(folder: Path, truth: Truth, verdicts: dict[str, Verdict]) -> None:
    misses = defaultdict(list)
    for source, verdict in verdicts.items():
        if verdict.cause != "right":
            misses[f"{verdict.cause}: {verdict.said}"].append(source)
        for breach in verdict.breaches:
            misses[f"BREACH: {breach}"].append(source)
    if not misses:
        return

    print(f"{folder} --until {truth.end:.3f}: {truth.describe()}")
    print(f"  expected: {' or '.join(sorted(Model(truth).expected()))}")
    for miss, sources in misses.items():
        print(f"  {', '.join(sources)}: {miss}", flush=True)
