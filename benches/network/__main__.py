"""Disturbs clusters on the kernel's TCP, and prints how often their work stops. It needs root."""

import argparse
import dataclasses
import itertools
import multiprocessing
import os
import statistics
import sys
import time
from collections import defaultdict
from multiprocessing.pool import AsyncResult
from pathlib import Path
from typing import NamedTuple

TESTS = Path(__file__).resolve().parents[2] / "tests"
sys.path += [str(TESTS / "chaos/tcp"), str(TESTS / "support")]

from cells import CELLS
from cluster import ETCD, running, running_cluster
from handshakes import throttled_starts
from lock import LOCK, LockCluster

START = "throttled-start"
# In seconds.
START_INTERVAL = 1
LAG_MAX = 0.1


class Outcome(NamedTuple):
    # None if the cluster found no leader.
    figure: float | None
    lag: float


def main() -> None:
    options = parse_options()
    systems = {system: programs_of(system) for system in options.systems}
    names = options.cells or [*CELLS, START]

    print("cell", *systems, sep=" | ")
    if cells := [name for name in names if name != START]:
        began, busy_before = time.monotonic(), cpu_seconds()
        run_side_by_side(cells, systems, options)

        seconds = time.monotonic() - began
        cores = (cpu_seconds() - busy_before) / seconds
        print(f"This took {seconds:.0f} s, in which {cores:.2f} cores were busy on average.")

    if START in names:
        clusters = {name: programs for name, programs in systems.items() if name != LOCK}
        starts = dict(
            zip(clusters, throttled_starts(list(clusters.values()), options.trials), strict=True)
        )
        for figure in ("seconds", "connections"):
            figures = (
                summary([getattr(it, figure) for it in starts.get(name, [])]) for name in systems
            )
            print(f"{START}, {figure}", *figures, sep=" | ")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="benches/network", description=__doc__)
    parser.add_argument(
        "systems", nargs="+", help="a `hustings`, two joined by a comma, etcd, or lock"
    )
    parser.add_argument("--cells", nargs="+", choices=[*CELLS, START], help="default: all")
    parser.add_argument("--trials", type=int, default=20)
    parser.add_argument("--parallel", type=int, default=14, help="the most trials at a time")
    parser.add_argument("--tolerance", type=int, help="in seconds, for the cells that set none")
    options = parser.parse_args()

    if START in (options.cells or [START]) and (options.tolerance or options.systems == [LOCK]):
        parser.error(f"{START} has no tolerance and no lock: name other --cells")
    return options


def programs_of(system: str) -> list[str]:
    """Returns a program for each of up to five members."""
    return [it if it in (ETCD, LOCK) else os.path.abspath(it) for it in system.split(",")] * 5


def run_side_by_side(
    cells: list[str], systems: dict[str, list[str]], options: argparse.Namespace
) -> None:
    """Prints a row for each cell. The systems take turns, so that they meet the same load."""
    # A network ends only with its process, so each trial gets a new one.
    with multiprocessing.get_context("fork").Pool(options.parallel, maxtasksperchild=1) as pool:
        runs: dict[tuple[str, str], list[AsyncResult[Outcome]]] = defaultdict(list)
        for cell, _, system in itertools.product(cells, range(options.trials), systems):
            if system in (ETCD, LOCK) and not CELLS[cell].has_etcd:
                continue
            # Clusters that start together would slow each other's handshakes.
            earlier = sum(map(len, runs.values()))
            wait = earlier * START_INTERVAL if earlier < options.parallel else 0
            trial = (cell, systems[system], options.tolerance, wait)
            runs[cell, system].append(pool.apply_async(run_trial, trial))

        for cell in cells:
            row = (describe([run.get() for run in runs[cell, it]]) for it in systems)
            print(cell, *row, sep=" | ", flush=True)


def run_trial(name: str, programs: list[str], tolerance: int | None, wait: float) -> Outcome:
    """Starts a new cluster, so that no earlier trial has disturbed its connections."""
    time.sleep(wait)
    cell = CELLS[name]
    setup = dataclasses.replace(cell.setup, tolerance=cell.setup.tolerance or tolerance)
    lab = running(LockCluster, setup) if programs[0] == LOCK else running_cluster(programs, setup)
    try:
        with lab as cluster:
            # Only a delay during the trial matters.
            cluster.network.lag = 0
            return Outcome(cell.trial(cluster), cluster.network.lag)
    except TimeoutError:
        return Outcome(None, 0)


def describe(outcomes: list[Outcome]) -> str:
    figures = [it.figure for it in outcomes if it.figure is not None]
    parts = [summary(figures)]

    if leaderless := len(outcomes) - len(figures):
        parts.append(f"({leaderless} found no leader)")
    if lags := [it.lag for it in outcomes if it.lag > LAG_MAX]:
        parts.append(f"(in {len(lags)}, this machine delayed a packet by up to {max(lags):.1f} s)")
    return " ".join(parts).strip()


def cpu_seconds() -> float:
    """Returns the time for which this machine's cores have been busy since it started."""
    user, nice, system, _idle, _iowait, *others = Path("/proc/stat").read_text().split()[1:9]
    return sum(map(int, [user, nice, system, *others])) / os.sysconf("SC_CLK_TCK")


def summary(figures: list[float]) -> str:
    if not figures:
        return ""
    if isinstance(figures[0], bool):
        return f"{sum(figures)} of {len(figures)}"
    return f"{statistics.median(figures):.3g} / {max(figures):.3g}"


if __name__ == "__main__":
    main()
