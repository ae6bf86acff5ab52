"""The CPU time of the benchmark, and of the whole machine."""

import contextlib
import os
from pathlib import Path
from time import monotonic
from typing import NamedTuple


class Load(NamedTuple):
    """Mean numbers of busy cores."""

    own: float
    machine: float


class Meter:
    def __init__(self) -> None:
        self._began, self._own, self._machine = monotonic(), own_ticks(), machine_ticks()

    def read(self) -> Load:
        ticks = (monotonic() - self._began) * os.sysconf("SC_CLK_TCK")
        return Load((own_ticks() - self._own) / ticks, (machine_ticks() - self._machine) / ticks)


def own_ticks() -> int:
    """Counts this process and its descendants, with the children that they have reaped."""
    children: dict[int, list[int]] = {}
    ticks = {}
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            fields = (path / "stat").read_bytes().rpartition(b")")[2].split()
            children.setdefault(int(fields[1]), []).append(int(path.name))
            ticks[int(path.name)] = sum(map(int, fields[11:15]))

    def total(pid: int) -> int:
        return ticks[pid] + sum(map(total, children.get(pid, [])))

    return total(os.getpid())


def machine_ticks() -> int:
    fields = Path("/proc/stat").read_text().split()[1:8]
    user, nice, system, _idle, _iowait, irq, softirq = map(int, fields)
    return user + nice + system + irq + softirq
