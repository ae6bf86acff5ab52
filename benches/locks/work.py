"""The work that all systems run, and the log of its steps."""

import asyncio
import fcntl
import os
import struct
import tempfile
from typing import NamedTuple

# Seconds between two steps. A shorter overlap of two holders can go unseen.
STEP = 0.02
RECORD = struct.Struct("=qqd")


class Step(NamedTuple):
    """A step of work. `turn` counts how often the candidate has become the holder."""

    candidate: int
    turn: int
    at: float

    @property
    def tenure(self) -> tuple[int, int]:
        return self.candidate, self.turn


class Log:
    """The steps of three forked candidates. It is in memory, so it delays nobody's fsync."""

    def __init__(self) -> None:
        self._file, path = tempfile.mkstemp(dir="/dev/shm")
        os.unlink(path)
        fcntl.fcntl(self._file, fcntl.F_SETFL, os.O_APPEND)

    def append(self, step: Step) -> None:
        os.write(self._file, RECORD.pack(*step))

    def last(self) -> Step | None:
        size = os.fstat(self._file).st_size
        if size == 0:
            return None
        return Step(*RECORD.unpack(os.pread(self._file, RECORD.size, size - RECORD.size)))

    def steps(self) -> list[Step]:
        data = os.pread(self._file, os.fstat(self._file).st_size, 0)
        return sorted(map(Step._make, RECORD.iter_unpack(data)), key=lambda step: step.at)

    def close(self) -> None:
        os.close(self._file)


class Work:
    """The work of one candidate."""

    def __init__(self, log: Log, candidate: int) -> None:
        self._log, self._candidate = log, candidate
        self._turn = 0
        self._is_hung = False

    def begin_turn(self) -> None:
        self._turn += 1

    def hang(self) -> None:
        """Makes the next step wait forever. Other tasks, such as renewals, go on."""
        self._is_hung = True

    async def step(self, at: float) -> None:
        """Logs a step. The caller reads `at` before it checks its lock, since a pause may follow."""
        if self._is_hung:
            await asyncio.Event().wait()
        self._log.append(Step(self._candidate, self._turn, at))
