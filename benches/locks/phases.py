"""Splits the time from a fault to the successor's first step into phases, from the journals.

With TMPDIR=/dev/shm the members' syncs cost nothing, which shows the disk's share.
"""

import argparse
import itertools
import json
import os
import statistics
import sys
import time
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "clients/python/src"))
sys.path.append(str(Path(__file__).resolve().parents[2] / "tests/support"))

from batches import SETTLE, START_MAX, TAIL, wait_until
from faults import FAULTS
from groups import Group, Groups
from servers import NAMES, Servers, scratch_folder

SYSTEM_OF_FAULT = {"job": "hustings", "shutdown": "hustings", "member": "hustings-elected"}
# Each phase but the last ends with one of these events in the successor's journal.
EVENTS = ("election_started", "elected", "work_started")
PHASES = (
    "the holder ends, and the successor learns of it",
    "votes, with one disk sync",
    "the first record, with one disk sync",
    "the grant, and the client's first step",
    "total",
)
TRIALS = 15
SPACING = 0.2


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the hustings command")
    program = parser.parse_args().program.resolve()

    columns = []
    for fault, system in SYSTEM_OF_FAULT.items():
        with scratch_folder() as template, Servers(program, template) as servers:
            trials = measure(servers, system, fault)
        columns.append([f"{statistics.median(phase):.1f}" for phase in zip(*trials, strict=False)])

    print("| median, ms |", " | ".join(FAULTS[fault].title for fault in SYSTEM_OF_FAULT), "|")
    print("|---" * (1 + len(columns)) + "|")
    for row in zip(PHASES, *columns, strict=False):
        print("|", " | ".join(row), "|")


def measure(servers: Servers, system: str, fault: str) -> list[list[float]]:
    groups = [Groups(servers).start(system, "", needs_own_servers=True) for _ in range(TRIALS)]
    limit = time.monotonic() + START_MAX
    wait_until(lambda: time.monotonic() > limit or all(group.log.last() for group in groups))
    os.sync()
    time.sleep(SETTLE)

    faults = []
    for group in groups:
        step = group.log.last()
        if step is None:
            raise SystemExit(f"nothing works. The members logged:\n{group.servers[0].log_tail()}")
        faults.append((group, step.candidate, time.monotonic()))
        FAULTS[fault].begin(group, step.candidate)
        time.sleep(SPACING)

    time.sleep(TAIL)
    return list(itertools.starmap(phases, faults))


def phases(group: Group, holder: int, fault_at: float) -> list[float]:
    """Returns the milliseconds of each of `PHASES`."""
    later = [step for step in group.log.steps() if step.at > fault_at and step.candidate != holder]
    if not later:
        raise SystemExit(f"no successor works. The members logged:\n{group.servers[0].log_tail()}")
    journal = group.servers[0].folder / NAMES[later[0].candidate] / "hustings.journal"

    wall_offset = time.time() - time.monotonic()
    first: dict[str, float] = {}
    for line in map(json.loads, journal.read_text().splitlines()):
        if "event" in line and (at := line["wall_unix_ns"] / 1e9 - wall_offset) > fault_at:
            first.setdefault(line["event"]["kind"]["event"], at)

    times = [fault_at, *(first[event] for event in EVENTS), later[0].at]
    intervals = [*itertools.pairwise(times), (times[0], times[-1])]
    return [1000 * (end - start) for start, end in intervals]


if __name__ == "__main__":
    main()
