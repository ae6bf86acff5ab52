"""The test double's model of a job: its due times, runs and losses, as in docs/jobs.md."""

import math
import re
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field

from .._errors import RefusedError, log
from .._job import Job
from . import schedule as schedules
from .run import BACKOFF_MIN, FAILURES, Reason, Run, doubled, rounded

JOBS_MAX = 128
CONTINUOUS_BACKOFF_MAX = 5.0
# A longer time without a leader is downtime, whose due times are not all made up.
HANDOVER_MAX = 5.0
LOSSES_MAX = 1000


@dataclass
class Entry:
    """The state of a job that outlasts a leadership."""

    schedule: str | None = None
    next_due: float = math.inf
    # The unfinished run that the schedule has started.
    scheduled: Run | None = None
    # The unfinished run that an operator has ordered with `run` or `retry`.
    ordered: Run | None = None
    # The due time that the latest `run` order was given.
    last_extra_due: float = -math.inf
    # The latest due times without a success, each with whether its outcome is unknown.
    lost: dict[float, bool] = field(default_factory=dict)
    is_paused: bool = False
    # Whether the due times that have passed are *held*: each still gets its run, as after a
    # handover. Otherwise only the newest runs, and the others are lost.
    is_held: bool = False
    leaderless_since: float = -math.inf
    # These two are for a continuous job.
    failures: int = 0
    restart_at: float = 0.0


class FakeJob:
    """A job as one client has declared it, for one leadership."""

    def __init__(self, job: Job, entry: Entry) -> None:
        self.name = job.name
        self.timeout = math.inf if job._timeout_ms is None else job._timeout_ms / 1000
        self.schedule = None if job._schedule is None else schedules.parse(job._schedule)
        self.declared = job
        self.entry = entry
        # The run whose attempt is in progress.
        self.active: Run | None = None
        self.last_reason: Reason | None = None
        self._took_over = self._started_at = self._ended_at = -math.inf

    def take_over(self, now: float) -> None:
        """Begins a leadership. A new job, or a changed schedule, begins at its next due time."""
        entry = self.entry
        if entry.schedule != self.declared._schedule:
            entry.next_due = self._after(now)
        if self.schedule is None:
            entry.scheduled = entry.ordered = None
        entry.schedule = self.declared._schedule

        entry.is_held &= entry.next_due <= now <= entry.leaderless_since + HANDOVER_MAX
        self._took_over = now

    def step_down(self, now: float, is_planned: bool) -> None:
        """A handover holds a job's due times, unless the job is behind for its own reasons."""
        entry = self.entry
        entry.leaderless_since = now
        if is_planned and not self.active and self.last_reason not in FAILURES:
            entry.is_held |= self._ended_at < self._after(entry.next_due)

    def next_run(self) -> Run | None:
        """The unfinished run whose turn it is: one that has begun, and else the earlier one."""
        entry = self.entry
        if entry.is_paused:
            return entry.ordered
        if entry.scheduled or not entry.ordered:
            return entry.scheduled

        is_schedule_first = entry.ordered.starts == 0 and entry.next_due <= entry.ordered.ready_at
        return None if is_schedule_first else entry.ordered

    def ready_at(self) -> float:
        if run := self.next_run():
            return run.ready_at
        if self.entry.is_paused:
            return math.inf
        return self.entry.next_due if self.schedule else self.entry.restart_at

    def skip_paused(self, now: float) -> None:
        entry = self.entry
        if not entry.is_paused or entry.next_due > now:
            return

        self._record_losses(dict.fromkeys(self._take_due_times(now), False))
        entry.is_held = False
        if entry.scheduled:
            entry.scheduled.next_due = entry.next_due

    def start(self, now: float) -> dict[str, object]:
        """Returns the order for the next attempt."""
        entry = self.entry
        self._started_at = now
        if self.schedule is None:
            return {"job": self.name, "due_ms": None, "attempt": entry.failures + 1}

        run = self.next_run()
        if run is None:
            *missed, due = self._take_due_times(entry.next_due if entry.is_held else now)
            self._record_losses(dict.fromkeys(missed, False))
            run = entry.scheduled = Run(due, now, entry.next_due)
        elif run.starts == 0:
            run.next_due = self._after(now)

        run.starts += 1
        self.active = run
        return {"job": self.name, "due_ms": round(run.due * 1000), "attempt": run.starts}

    def end(self, now: float, reason: Reason, is_uncertain: bool) -> None:
        entry = self.entry
        run, self.active = self.active, None
        self.last_reason = reason
        self._ended_at = now

        if run is None:
            entry.failures = entry.failures + 1 if reason in FAILURES else 0
            backoff = min(doubled(BACKOFF_MIN, entry.failures), CONTINUOUS_BACKOFF_MAX)
            entry.restart_at = rounded(now + backoff) if entry.failures else now
            return

        run.is_uncertain = is_uncertain
        entry.is_held = entry.next_due <= self._owed_until(run, reason, now)
        if reason == "succeeded" or not run.retry(self.declared, reason, now, self._period_at(now)):
            self.close(run, has_succeeded=reason == "succeeded")

    def close(self, run: Run, *, has_succeeded: bool) -> None:
        entry = self.entry
        if run is entry.ordered:
            entry.ordered = None
        else:
            entry.scheduled = None

        was_uncertain = entry.lost.pop(run.due, False)
        if not has_succeeded:
            self._record_losses({run.due: was_uncertain or run.is_uncertain})

    def _owed_until(self, run: Run, reason: Reason, now: float) -> float:
        """Returns the last due time that stays held after this attempt, or -inf for none.

        A slow or failing job might never catch up with `now`, so it makes up only those up to the
        takeover.
        """
        if run is self.entry.ordered:
            return now if reason == "succeeded" else -math.inf
        if not self.entry.is_held or reason == "timed_out":
            return -math.inf

        is_gaining = reason == "succeeded" and now - self._started_at < self._period_at(now)
        return now if is_gaining else self._took_over

    def _take_due_times(self, until: float) -> deque[float]:
        latest: deque[float] = deque(maxlen=LOSSES_MAX)
        while self.entry.next_due <= until:
            latest.append(self.entry.next_due)
            self.entry.next_due = self._after(self.entry.next_due)
        return latest

    def _record_losses(self, losses: dict[float, bool]) -> None:
        lost = self.entry.lost
        lost.update(losses)
        while len(lost) > LOSSES_MAX:
            del lost[next(iter(lost))]

    def _after(self, time: float) -> float:
        return self.schedule.after(time) if self.schedule else math.inf

    def _period_at(self, time: float) -> float:
        due = self._after(time)
        return self._after(due) - due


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
            if isinstance(error, schedules.Unsupported) and not will_run:
                log.warning("only a member can check the schedule of job %r: %s", job.name, error)
                continue
            problem = f"has the invalid schedule {job._schedule!r}: {error}"
            raise RefusedError(f"job {job.name!r} {problem}") from None
    return declared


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
