"""The test double's scheduler for one leadership: it starts, stops and cancels attempts.

It reads no clock. Its *answers* have the fields of the protocol's `leading`.
"""

import itertools
import math
from dataclasses import dataclass
from typing import Any

from .._errors import RefusedError
from .._lease import STOP_TIME, stop_margin
from .._protocol import Ending
from .jobs import FakeJob
from .run import FAILURES, PLANNED_STOPS_MAX, Reason, rounded

Answer = dict[str, Any]


@dataclass
class Running:
    job: FakeJob
    times_out_at: float
    # When a continuous job that was paused is cancelled.
    stop_by: float = math.inf
    cancellation: Reason | None = None
    # It is of a run that was in progress when the handover began.
    is_awaited: bool = False

    def deadline(self) -> float:
        return math.inf if self.cancellation else min(self.times_out_at, self.stop_by)


class FakeScheduler:
    def __init__(self, jobs: list[FakeJob], drain_limit: float) -> None:
        self.jobs = jobs
        self.running: dict[int, Running] = {}
        self.has_lease = False
        # The end of the drain limit, once a handover has begun.
        self._drained_at: float | None = None
        # When the continuous jobs are asked to stop at the latest, while that is deferred.
        self._stop_at: float | None = None
        self._drain_limit = drain_limit
        self._ids = itertools.count(1)

    def take_over(self, now: float) -> None:
        self.has_lease = True
        for job in self.jobs:
            job.take_over(now)

    def find(self, name: str) -> FakeJob:
        for job in self.jobs:
            if job.name == name:
                return job
        known = ", ".join(job.name for job in self.jobs) or "none"
        raise RefusedError(f"the leader has no job {name!r}. Its jobs are: {known}")

    def has_runs(self) -> bool:
        return any(job.active for job in self.jobs)

    def alive(self, number: int, now: float) -> None:
        attempt = self.running[number]
        if attempt.job.schedule is None:
            attempt.times_out_at = rounded(now + attempt.job.timeout)

    def next_event(self, now: float) -> float:
        """Returns the time for the next `step`."""
        if not self.has_lease:
            return math.inf

        events = [attempt.deadline() for attempt in self.running.values()]
        events += [self._start_at(job, now) for job in self._idle_jobs()]
        if self._stop_at is not None:
            events.append(self._stop_at)
        return min(events, default=math.inf)

    def step(self, now: float) -> Answer:
        """Does what is due, and what an operator has ordered."""
        if not self.has_lease:
            return {}

        answer = {**self.drive_handover(now), **self._end_attempts(now), "start": []}
        for job in self._idle_jobs():
            if self._start_at(job, now) <= now:
                number = next(self._ids)
                self.running[number] = Running(job, rounded(now + job.timeout))
                answer["start"].append({"id": number, **job.start(now)})
        return answer

    def hand_over(self, now: float) -> Answer:
        """Begins a planned stop."""
        if self.has_lease and self._drained_at is None:
            self._drained_at = rounded(now + self._drain_limit)
            self._stop_at = rounded(self._drained_at - stop_margin(self._drain_limit))
            for attempt in self.running.values():
                attempt.is_awaited = attempt.job.schedule is not None
        return self.drive_handover(now)

    def drive_handover(self, now: float) -> Answer:
        """Stops the continuous jobs once no run is left, or the drain limit is near."""
        if self._drained_at is None or not self.has_lease:
            return {}

        answer = {} if self.running else {"done": True}
        if self._stop_at is not None and (now >= self._stop_at or not self.has_runs()):
            self._stop_at = None
            answer["stop"] = True
        return answer

    def end(self, ending: Ending, now: float) -> str | None:
        """Records the end of an attempt. Returns its failure, if it has one."""
        attempt = self.running.pop(ending.id)
        job = attempt.job
        run = job.active
        reason = attempt.cancellation or self._reason(attempt, ending)
        job.end(now, reason, is_uncertain=ending.is_late or not self.has_lease)

        error = ending.error
        if reason == "timed_out":
            error = f"it timed out after {job.timeout:g} s"
        elif reason == "failed" and error is None:
            error = "it returned, but a continuous job must run until it is asked to stop"
        elif run and run.stops == PLANNED_STOPS_MAX and job.declared._attempts is None:
            error = (
                f"{run.stops} planned stops cut it off. "
                f"Raise the drain_limit of {self._drain_limit:g} s"
            )
        return None if error is None else f"{job.name}: {error}"

    def step_down(self, now: float) -> None:
        """Ends the leadership. Call it before the end of the attempts that this cuts off."""
        if self.has_lease:
            self.has_lease = False
            for job in self.jobs:
                job.step_down(now, is_planned=self._drained_at is not None)

    def _reason(self, attempt: Running, ending: Ending) -> Reason:
        if ending.is_interrupted or not self.has_lease:
            is_planned = self._drained_at is not None or attempt.stop_by < math.inf
            return "planned_stop" if is_planned else "crashed"
        return "succeeded" if ending.error is None and attempt.job.schedule else "failed"

    def _end_attempts(self, now: float) -> Answer:
        stop_limit = max(min(STOP_TIME, self._drain_limit), self._drain_limit / 10)
        answer: Answer = {"cancel": [], "stop_attempts": []}
        for number, attempt in self.running.items():
            job = attempt.job
            if attempt.cancellation:
                continue

            if job.active and job.active.is_cancelled:
                attempt.cancellation = "cancelled"
            elif attempt.deadline() <= now:
                attempt.cancellation = "planned_stop" if attempt.stop_by <= now else "timed_out"
            elif job.schedule is None and job.entry.is_paused and attempt.stop_by == math.inf:
                attempt.stop_by = rounded(now + stop_limit)
                answer["stop_attempts"].append(number)

            if attempt.cancellation:
                answer["cancel"].append(number)
        return answer

    def _idle_jobs(self) -> list[FakeJob]:
        busy = {attempt.job for attempt in self.running.values()}
        return [job for job in self.jobs if job not in busy]

    def _start_at(self, job: FakeJob, now: float) -> float:
        ready_at = max(job.ready_at(), now)
        if self._drained_at is None:
            return ready_at
        if not any(attempt.is_awaited for attempt in self.running.values()):
            return math.inf

        if job.schedule is None:
            may_start = self._stop_at is not None and job.last_reason in (None, *FAILURES)
        else:
            may_start = rounded(ready_at + job.timeout) <= self._drained_at
        return ready_at if may_start else math.inf
