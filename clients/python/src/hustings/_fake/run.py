"""The test double's model of one run: whether and when it starts again, as in docs/jobs.md."""

import math
from dataclasses import dataclass
from typing import Literal

from .._job import ATTEMPTS_DEFAULT, Job

CRASHES_MAX = 3
PLANNED_STOPS_MAX = 10
BACKOFF_MIN = 0.1
FIRST_BACKOFF_MAX = 10.0
BACKOFF_MAX = 300.0
LAST_RETRY_LEAD = 1.0

Reason = Literal["succeeded", "failed", "timed_out", "planned_stop", "crashed", "cancelled"]
FAILURES = ("failed", "timed_out")


@dataclass
class Run:
    """A run that has not succeeded, given up or been cancelled."""

    due: float
    ready_at: float
    # The due time at which `retry_for` ends early. It is set at the first start.
    next_due: float = math.inf
    starts: int = 0
    stops: int = 0
    crashes: int = 0
    first_failure: float | None = None
    is_cancelled: bool = False
    # Its last attempt may have done all its work.
    is_uncertain: bool = False

    def retry(self, job: Job, reason: Reason, now: float, period: float) -> bool:
        """Counts an unsuccessful attempt, and sets `ready_at`. Returns False if the run is lost."""
        self.stops += reason == "planned_stop"
        self.crashes += reason == "crashed"
        if self.is_cancelled or self._is_capped(job):
            return False

        self.ready_at = now
        has_failed = reason in FAILURES
        if has_failed or (reason == "crashed" and self.crashes > 1):
            # `retry_for` allows more failures, but no more crashes.
            is_early = has_failed and job._retry_for_ms is not None
            first_max = FIRST_BACKOFF_MAX if is_early else BACKOFF_MAX
            first = min(max(period / 20, BACKOFF_MIN), first_max)
            backoff = min(doubled(first, self.starts - self.stops), BACKOFF_MAX)
            self.ready_at = rounded(now + backoff)
        if has_failed and self.first_failure is None:
            self.first_failure = now

        if self._has_attempts(job):
            return True
        if self.first_failure is None or job._retry_for_ms is None:
            return False

        # The last retry is at the end of `retry_for`, so that any shorter outage is survived.
        last = rounded(self.first_failure + job._retry_for_ms / 1000)
        self.ready_at = max(min(self.ready_at, last), now)

        # If the next due time comes first, the last retry is just before that.
        if self.has_expired(job, self.ready_at) and now < self.next_due - LAST_RETRY_LEAD:
            self.ready_at = self.next_due - LAST_RETRY_LEAD

        is_in_time = now < last or reason == "planned_stop"
        return is_in_time and not self.has_expired(job, self.ready_at)

    def has_expired(self, job: Job, now: float) -> bool:
        """Whether only `retry_for` keeps the run going, and the next one is due."""
        return not self._has_attempts(job) and now >= self.next_due

    def _is_capped(self, job: Job) -> bool:
        if job._retry_for_ms is not None and self.crashes >= CRASHES_MAX:
            return True
        if job._attempts is None:
            return self.stops >= PLANNED_STOPS_MAX
        return self.starts >= job._attempts

    def _has_attempts(self, job: Job) -> bool:
        is_only_capped = job._attempts is not None and job._retry_for_ms is None
        return is_only_capped or self.starts - self.stops < ATTEMPTS_DEFAULT


def doubled(first: float, failures: int) -> float:
    # A higher power would exceed every limit too, and could overflow.
    return first * 2.0 ** min(failures - 1, 32)


def rounded(seconds: float) -> float:
    """Three sleeps of 0.1 s must end at 0.3 s."""
    return round(seconds, 6)
