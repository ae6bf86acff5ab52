"""Disturbs clusters on the kernel's TCP, and prints how often their work stops. It needs root."""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

TESTS = Path(__file__).resolve().parents[2] / "tests"
sys.path += [str(TESTS / "chaos/tcp"), str(TESTS / "support")]

from cells import CELLS
from cluster import ETCD, running_cluster
from handshakes import throttled_starts

START = "throttled-start"


def main() -> None:
    options = parse_options()
    systems = {system: programs_of(system) for system in options.systems}
    names = options.cells or [*CELLS, START]

    print("cell", *systems, sep=" | ")
    if cells := [name for name in names if name != START]:
        run_side_by_side(cells, systems, options.trials)

    if START in names:
        starts = throttled_starts(list(systems.values()), options.trials)
        for figure in ("seconds", "connections"):
            figures = (summary([getattr(it, figure) for it in system]) for system in starts)
            print(f"{START}, {figure}", *figures, sep=" | ")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="benches/network", description=__doc__)
    parser.add_argument("systems", nargs="+", help="a `hustings`, two joined by a comma, or etcd")
    parser.add_argument("--cells", nargs="+", choices=[*CELLS, START], help="default: all")
    parser.add_argument("--trials", type=int, default=20)
    return parser.parse_args()


def programs_of(system: str) -> list[str]:
    """Returns a program for each of up to five members."""
    return [it if it == ETCD else os.path.abspath(it) for it in system.split(",")] * 5


def run_side_by_side(cells: list[str], systems: dict[str, list[str]], trials: int) -> None:
    pairs = [(cell, it) for cell in cells for it in systems if it != ETCD or CELLS[cell].has_etcd]
    with ProcessPoolExecutor(len(pairs)) as pool:
        runs = {}
        for cell, system in pairs:
            runs[cell, system] = pool.submit(run_cell, cell, systems[system], trials)
            # Clusters that start together would slow each other's handshakes.
            time.sleep(0.4)

        for cell in cells:
            row = (runs[cell, it].result() if (cell, it) in runs else "" for it in systems)
            print(cell, *row, sep=" | ", flush=True)


def run_cell(name: str, programs: list[str], trials: int) -> str:
    cell = CELLS[name]
    try:
        with running_cluster(programs, cell.setup) as cluster:
            figures = summary([cell.trial(cluster) for _ in range(trials)])
    except TimeoutError as error:
        return str(error)

    lag = cluster.network.lag
    return figures + (f" (this machine delayed a packet by {lag:.1f} s)" if lag > 0.1 else "")


def summary(figures: list[float]) -> str:
    if isinstance(figures[0], bool):
        return f"{sum(figures)} of {len(figures)}"
    return f"{statistics.median(figures):.3g} / {max(figures):.3g}"


if __name__ == "__main__":
    main()
