"""Stages random incidents, or finds them staged, and sums up their scores."""

import contextlib
import itertools
import random
import shutil
import signal
import subprocess
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from draw import Plan, draw
from hosts import Lab
from prometheus import Prometheus
from random_score import Score, score
from random_stage import RandomStage
from service_draw import KINDS, ServicePlan, draw_service
from service_stage import ServiceStage
from stage import HERE, Disturbed

ATTEMPTS = 5
ROWS = ("live", "journals", "spans", "workload", "controls", "overlapping", "total")
COLUMNS = ("right", "unknown", "wrong", "breach", "disagree")
DECK = [*KINDS, *["overlapping"] * 8]
NAMES = {*DECK, *(f"{name}.{way}" for name, kind in KINDS.items() for way in kind.ways)}


def deal(count: int, seed: int, names: list[str]) -> Iterator[Plan | ServicePlan]:
    """Deals from shuffled decks, so that every kind occurs."""
    rng = random.Random(seed)
    deck = names or DECK
    cards = (card for _ in itertools.count() for card in rng.sample(deck, len(deck)))
    for number, card in zip(range(count), cards, strict=False):
        yield draw(seed, number) if card == "overlapping" else draw_service(rng, *card.split("."))


def run(count: int, seed: int, names: list[str], jobs: int, into: Path | None) -> str | None:
    """Prints the scores. Returns why they are incomplete, if they are."""
    # The members have their own sessions, so each incident must get to end them.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    root = (into or Path(tempfile.mkdtemp(prefix="incidents-"))).resolve()
    incidents = []
    with open_lab() as lab, ThreadPoolExecutor(jobs) as pool:

        def play(number: int, plan: Plan | ServicePlan) -> list[Score]:
            folder = root / f"{seed}-{number:03}"
            is_new = not (folder / "truth.json").exists()
            if is_new:
                time.sleep(2 * number if number < jobs else 0)
                if not record(plan, folder, lab):
                    return []
            return score(folder, is_new)

        for scores in filter(None, pool.map(play, range(count), deal(count, seed, names))):
            incidents.append(scores)
            for each in scores:
                each.print_misses()
        failed_rules = lab.prometheus.failed_evaluations()

    counts = tally([each for scores in incidents for each in scores])
    for row in ROWS:
        print(f"{row:11}", *(f"{counts[row][column]:4} {column}" for column in COLUMNS))
    print(
        f"{sum(map(is_all_right, incidents))} of {count} incidents have the cause in every reading"
    )

    if reasons := list(failures(count - len(incidents), failed_rules)):
        return f"FAILED: {'; '.join(reasons)}. The evidence is in {root}"
    total = counts["total"]
    if total["right"] < total.total():
        print(f"The evidence is in {root}")
    elif not into:
        shutil.rmtree(root)
    return None


@contextlib.contextmanager
def open_lab() -> Iterator[Lab]:
    with (
        tempfile.TemporaryDirectory(dir="/dev/shm") as data,
        tempfile.TemporaryDirectory() as build,
    ):
        library = Path(build) / "host.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, HERE / "host.c"], check=True)
        with Prometheus(Path(data)).running() as prometheus:
            yield Lab(library, prometheus)


def tally(scores: list[Score]) -> dict[str, Counter[str]]:
    counts: dict[str, Counter[str]] = defaultdict(Counter)
    for each in scores:
        for source, verdict in each.verdicts.items():
            for row in (source, each.family, "total"):
                counts[row][verdict.cause] += 1
                counts[row]["breach"] += bool(verdict.breaches)
        for row in ("live", each.family, "total"):
            counts[row]["breach"] += bool(each.false_views)
            counts[row]["disagree"] += bool(each.disagreements)
    return counts


def is_all_right(scores: list[Score]) -> bool:
    return all(verdict.cause == "right" for each in scores for verdict in each.verdicts.values())


def failures(unstaged: int, failed_rules: int) -> Iterator[str]:
    if unstaged:
        yield f"{unstaged} incidents were not staged (run again with --into)"
    if failed_rules:
        yield f"Prometheus failed to evaluate a rule {failed_rules} times"


def record(plan: Plan | ServicePlan, folder: Path, lab: Lab) -> bool:
    for attempt in range(ATTEMPTS):
        # In memory, because a busy disk would be a fault that the truth lacks.
        with tempfile.TemporaryDirectory(dir="/dev/shm") as scratch:
            # This names the cluster, and Prometheus remembers the earlier attempts.
            directory = Path(scratch) / f"random-{folder.name}-{attempt}"
            try:
                if isinstance(plan, Plan):
                    RandomStage(plan, directory, lab).play()
                else:
                    ServiceStage(plan, directory, lab).play()
                return True
            except Disturbed as error:
                print(f"staging {folder.name} was disturbed: {error}", flush=True)
            except (OSError, RuntimeError, subprocess.SubprocessError) as error:
                print(f"staging {folder.name} failed: {error!r} in {plan}", flush=True)
                return False
            finally:
                keep_evidence(directory, folder)
    return False


def keep_evidence(directory: Path, folder: Path) -> None:
    for pattern in ("*.log", "?.journal", "spans.jsonl", "fault/*", "repair/*", "truth.json"):
        for file in directory.glob(pattern):
            copy = folder / file.relative_to(directory)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy)
