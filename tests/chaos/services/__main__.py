"""Takes web services through releases and faults, and judges their rows.

Start it with .ci/scripts/harness services. A run named with a hyphen is a control: it lacks one safeguard, and
passes only if the judge finds the damage.
"""

import argparse
import multiprocessing
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

sys.path.append(str(Path(__file__).resolve().parents[3] / "clients/conformance"))
sys.path.append(str(Path(__file__).resolve().parents[3] / "benches/locks"))
sys.path.append(str(Path(__file__).resolve().parents[3] / "tests/chaos/jobs"))
sys.path.append(str(Path(__file__).resolve().parents[3] / "tests/support"))

import itertools

import scenario
from deployment import Deployment, Safeguards
from evidence import read_disk
from harness import Lab
from judge import JOBS, Row, Violation, judge_conversation, judge_rows, stall_outages
from releases import AXUM, DJANGO, EXPRESS, FASTAPI, WORKERS, Service
from stalls import measuring_stalls


class Run(NamedTuple):
    service: Service
    phases: Sequence[Callable[[Deployment], None]] = scenario.PHASES
    safeguards: Safeguards = Safeguards()
    # The start of each violation that a control must show.
    expected: Sequence[str] = ()


STALE_WRITE = ["repeated", "fence went back"]
STOPPED_BY_HANGS = ["gap", "hung_calls: waited 20 s until a successor repeats"]
RUNS = {
    "axum": Run(AXUM, [*scenario.PHASES, scenario.database_stall]),
    # "fastapi" has the other faults of Python. These two differ for a blocking client.
    "django": Run(DJANGO, [scenario.good_release, scenario.hung_calls]),
    "fastapi": Run(FASTAPI),
    "express": Run(EXPRESS),
    "stall": Run(WORKERS, [scenario.database_stall]),
    "no-kill": Run(EXPRESS, [scenario.hung_calls], Safeguards(kill_holder=False), STOPPED_BY_HANGS),
    "no-liveness": Run(AXUM, [scenario.hung_calls], Safeguards(liveness=False), STOPPED_BY_HANGS),
    "ready-gate": Run(
        EXPRESS,
        [scenario.bad_release],
        Safeguards(gate=False),
        ["gap", "bad_release: the bad release passed the gate"],
    ),
    "express-unfenced": Run(
        EXPRESS, [scenario.frozen_holder], Safeguards(fence=False), STALE_WRITE
    ),
    "fastapi-unfenced": Run(
        FASTAPI, [scenario.frozen_holder], Safeguards(fence=False), ["conversation shrank"]
    ),
}


def main() -> int:
    parser = argparse.ArgumentParser(prog=".ci/scripts/harness services", description=__doc__)
    parser.add_argument("runs", nargs="*", help=f"of {', '.join(RUNS)} (default: all)")
    parser.add_argument("--parallel", type=int, default=4, help="runs at a time (default: 4)")
    parser.add_argument("--node-modules", type=Path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.runs) - set(RUNS):
        parser.error(f"no run is named {min(unknown)}: choose from {', '.join(RUNS)}")

    # A lab needs a process of its own, and only a fork can find the functions of `__main__.py`.
    with ProcessPoolExecutor(options.parallel, multiprocessing.get_context("fork")) as pool:
        passed = list(pool.map(partial(check, options.node_modules), options.runs or RUNS))
    return 0 if all(passed) else 1


def check(node_modules: Path, name: str) -> bool:
    run = RUNS[name]
    with Lab() as lab:
        (lab.directory / "node_modules").symlink_to(node_modules.resolve())
        site = Deployment(lab, run.service, run.safeguards)
        with measuring_stalls(lab.directory) as stalls:
            violations = play(name, site)
        for stall in stalls:
            site.outages += stall_outages(stall, reported_losses(site))

        ended = time.time()
        rows = site.database.rows()
        violations += judge_rows(rows, site.outages, ended)
        if run.service is FASTAPI and any(row.job == "chat" for row in rows):
            violations += judge_conversation(site.database.conversation(), rows)

        found = [f"{it.rule}: {it.detail}" for it in violations]
        unseen = [it for it in run.expected if not any(line.startswith(it) for line in found)]
        passed = not unseen if run.expected else not found

        report = [f"{name}: {'passed' if passed else 'FAILED'} with {len(rows)} rows", *found]
        report += [f"expected, but not found: {it}" for it in unseen]
        if not passed:
            report.append(f"logs and rows: {save_evidence(site, rows)}")
        print("\n    ".join(report), flush=True)
        return passed


def play(name: str, site: Deployment) -> list[Violation]:
    """Runs the phases until one fails."""
    for phase in (scenario.first_release, *RUNS[name].phases):
        began = time.time()
        try:
            phase(site)
            scenario.wait_for_work(site)
        except (AssertionError, TimeoutError, subprocess.TimeoutExpired) as error:
            return [Violation(phase.__name__, str(error))]

        took = time.time() - began
        gap = longest_gap(site.database.rows(), since=began)
        print(f"{name}: {phase.__name__} took {took:.0f} s, longest gap {gap:.1f} s", flush=True)
    return []


def reported_losses(site: Deployment) -> dict[str, list[tuple[float, float]]]:
    disks = map(read_disk, site.lab.directory.glob("*/group-main.state"))
    table = max(disks, key=lambda disk: disk.record).table
    return {job: [(it.first, it.last) for it in entry.lost] for job, entry in table.items()}


def longest_gap(rows: list[Row], since: float) -> float:
    gaps = [0.0]
    for job in JOBS:
        times = [row.written for row in rows if row.job == job]
        gaps += [after - before for before, after in itertools.pairwise(times) if after > since]
    return max(gaps)


def save_evidence(site: Deployment, rows: list[Row]) -> Path:
    folder = Path(tempfile.mkdtemp(prefix="hustings-services-"))
    (folder / "rows.txt").write_text("".join(f"{it}\n" for it in (*site.outages, *rows)))
    for log in site.lab.directory.glob("*.log"):
        shutil.copy(log, folder)
    for journal in site.lab.directory.glob("*/hustings.journal"):
        shutil.copy(journal, folder / f"{journal.parent.name}.journal")
    return folder


if __name__ == "__main__":
    sys.exit(main())
