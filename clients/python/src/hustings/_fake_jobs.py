"""The test double's model of a job: its due times, retries and timeout, as in docs/jobs.md."""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from dataclasses import dataclass

from . import _fake_schedule
from ._errors import RefusedError, log
from ._job import Job

JOBS_MAX = 128
ATTEMPTS_DEFAULT = 3
BACKOFF_MIN = 0.1
FIRST_BACKOFF_MAX = 10.0
SCHEDULED_BACKOFF_MAX = 300.0
CONTINUOUS_BACKOFF_MAX = 5.0


@dataclass
class Entry:
    """The state of a job that outlasts a leadership."""

    schedule: str | None = None
    next_due: float = 0.0
    # The due time of a run that has neither succeeded nor given up.
    unfinished: float | None = None
    failures: int = 0
    retry_at: float = 0.0


class FakeJob:
    """A job as one client has declared it."""

    def __init__(self, job: Job, entry: Entry) -> None:
        self.name = job.name
        self.timeout = math.inf if job._timeout_ms is None else job._timeout_ms / 1000
        self.schedule = None if job._schedule is None else _fake_schedule.parse(job._schedule)
        self.deadline = math.inf
        self.has_timed_out = False
        self._job = job
        self._entry = entry

    def resume(self, now: float) -> None:
        """Begins a leadership. A new job, or a changed schedule, begins at its next due time."""
        entry = self._entry
        if entry.schedule != self._job._schedule and self.schedule is not None:
            entry.next_due = self.schedule.after(now)
        entry.schedule = self._job._schedule

    def ready_at(self) -> float:
        if self.schedule is not None and self._entry.unfinished is None:
            return self._entry.next_due
        return self._entry.retry_at

    def start(self, now: float) -> dict[str, object]:
        """Returns the order for the next attempt."""
        entry = self._entry
        if self.schedule is None:
            entry.unfinished = None
        elif entry.unfinished is None:
            entry.failures = 0
            # Of the due times that have passed, only the newest runs.
            while entry.next_due <= now:
                entry.unfinished = entry.next_due
                entry.next_due = self.schedule.after(entry.next_due)

        self.deadline = rounded(now + self.timeout)
        self.has_timed_out = False
        due_ms = None if entry.unfinished is None else round(entry.unfinished * 1000)
        return {"job": self.name, "due_ms": due_ms, "attempt": entry.failures + 1}

    def alive(self, now: float) -> None:
        if self.schedule is None and not self.has_timed_out:
            self.deadline = rounded(now + self.timeout)

    def time_out(self) -> None:
        self.has_timed_out = True
        self.deadline = math.inf

    def end(self, now: float, error: str | None, is_interrupted: bool) -> str | None:
        """Records the end of an attempt. Returns its error if it has failed."""
        if self.has_timed_out:
            error = f"it timed out after {self.timeout:g} s"
        elif self.schedule is None and error is None and not is_interrupted:
            error = "it returned, but a continuous job must run until it is asked to stop"

        entry = self._entry
        entry.retry_at = now if error is None else rounded(now + self._backoff(now))
        if error is not None or (is_interrupted and self.schedule is not None):
            entry.failures += 1
        else:
            entry.failures = 0

        if not 0 < entry.failures < (self._job._attempts or ATTEMPTS_DEFAULT):
            entry.unfinished = None
        return error

    def _backoff(self, now: float) -> float:
        # A higher power would reach no other result, and could overflow.
        factor = 2.0 ** min(self._entry.failures, 32)
        if self.schedule is None:
            return min(BACKOFF_MIN * factor, CONTINUOUS_BACKOFF_MAX)

        due = self.schedule.after(now)
        period = self.schedule.after(due) - due
        first = min(max(period / 20, BACKOFF_MIN), FIRST_BACKOFF_MAX)
        return min(first * factor, SCHEDULED_BACKOFF_MAX)


def declare(
    jobs: Sequence[Job], table: dict[str, Entry], *, will_run: bool = True
) -> list[FakeJob]:
    """Refuses what the member refuses, and a schedule to run that this model cannot evaluate."""
    declared: list[FakeJob] = []
    for number, job in enumerate(jobs):
        if problem := _problem(job, jobs[:number]):
            raise RefusedError(f"job {job.name!r} {problem}")
        try:
            declared.append(FakeJob(job, table.setdefault(job.name, Entry())))
        except ValueError as error:
            if isinstance(error, _fake_schedule.Unsupported) and not will_run:
                log.warning("only a member can check the schedule of job %r: %s", job.name, error)
                continue
            problem = f"has the invalid schedule {job._schedule!r}: {error}"
            raise RefusedError(f"job {job.name!r} {problem}") from None
    return declared


def rounded(seconds: float) -> float:
    """Three sleeps of 0.1 s must end at 0.3 s."""
    return round(seconds, 6)


def _problem(job: Job, others: Sequence[Job]) -> str | None:
    if not re.fullmatch(r"[-\w.:/]{1,64}", job.name, re.ASCII):
        return "has an invalid name: use 1 to 64 ASCII letters, digits or -_.:/"
    if any(other.name == job.name for other in others):
        return "has a duplicate name: give each job its own"
    if len(others) == JOBS_MAX:
        return f"exceeds the limit of {JOBS_MAX} jobs: combine some"
    if job._attempts is not None and job._schedule is None:
        return "is continuous, so it always starts again: remove its attempts"
    return None
