"""Measures when this machine stalls, so that a judge can tell that from a fault of the members.

A stall excuses only late work, and a loss that a member has reported. It never excuses two workers
at once, a repeated success or an unreported loss.
"""

import contextlib
import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

# In seconds, like all times here.
INTERVAL = 0.2
# A shorter delay costs no run of a job that is due every second.
STALL_MIN = 0.5
# The members' default tolerance, and the failover that follows a longer stall.
TOLERANCE = 2
FAILOVER = 4


class Stall(NamedTuple):
    began: float
    ended: float

    def may_end_a_lease(self) -> bool:
        return self.ended - self.began > TOLERANCE

    def recovered(self) -> float:
        """Returns the time by which the work must go on."""
        return self.ended + (FAILOVER if self.may_end_a_lease() else 0)


@contextlib.contextmanager
def measuring_stalls(folder: Path, clock: Callable[[], float] = time.time) -> Iterator[list[Stall]]:
    """Yields a list that gets each time that a sleep or a synced write in `folder` ends late."""
    stalls: list[Stall] = []
    finished = threading.Event()

    def measure(descriptor: int) -> None:
        while not finished.is_set():
            began = clock()
            finished.wait(INTERVAL)
            os.pwrite(descriptor, b".", 0)
            os.fsync(descriptor)

            ended = clock()
            if ended - began > INTERVAL + STALL_MIN:
                stalls.append(Stall(began, ended))
                print(f"this machine stalled for {ended - began - INTERVAL:.1f} s", flush=True)

    with tempfile.TemporaryFile(dir=folder) as file:
        thread = threading.Thread(target=measure, args=[file.fileno()])
        thread.start()
        try:
            yield stalls
        finally:
            finished.set()
            thread.join()
