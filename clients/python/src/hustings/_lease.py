"""The lease of one leadership, and the attempts of jobs under it."""

import contextlib
import math
from collections.abc import Callable, Generator, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

from ._errors import LeadershipLost, log
from ._system import now

# Timers refuse an infinite delay.
WAIT_MAX = 86_400.0
# The seconds that a continuous job gets to stop, unless the drain limit is very short or long.
STOP_TIME = 10.0
# The member expects a gap of this many seconds between reports of progress anyway.
SLEEP_UNREPORTED = 2.0
# A longer sleep, in seconds, only waits for the stop.
SLEEP_ENDLESS = 1e9
# Progress that follows a step of more seconds is reported at once.
QUICK_STEP_MAX = 1.0
# The member names at most this many blocking sessions.
BLOCKERS_MAX = 3
# Only a test double grants a lease of more seconds.
_LEASE_MAX = 3600
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
# The jobs whose long sleep has been logged. None stands for plain work.
_warned_of_sleep: set[str | None] = set()


def stop_margin(drain_limit: float) -> float:
    """Returns the last seconds of a handover, which continuous jobs get for stopping."""
    return max(drain_limit / 10, min(drain_limit / 2, STOP_TIME))


class Blocker(NamedTuple):
    """A database session with old row locks, which the fence has seen."""

    # The quoted name of a table or an index, as in the context of an error.
    table: str
    description: str


class Lease:
    """The state of a leadership. The connection's event loop writes it, and any thread reads it.

    `confirm` and `sleep` serve both asyncio and threads. They yield timeouts: the caller waits for
    the next `notify`, or for that many seconds, and then resumes them.

    These methods lead to its end:

    - `finish`: the work itself has cancelled the call that runs it. `leave` follows.
    - `leave`: the application shuts down. This calls `stop`, unless the member defers that.
    - `stop`: plain work and continuous jobs are asked to return. The lease still holds.
    - `lose`: the lease is invalid for good, and `on_lost` is called.
    - `end`: the work has ended. This is like `lose`, but does not call `on_lost`.
    """

    # An `Attempt` sets these.
    job: str | None = None
    due: datetime | None = None
    number = 1

    def __init__(self, grant: Mapping[str, Any]) -> None:
        self.grant = grant
        self.work_timeout_ms: int | None = grant.get("work_timeout_ms")
        self.valid_until = 0.0
        # The whole seconds of the longest lease so far, which follows `tolerate_pauses`.
        self.tolerated_pause = 0
        self.is_lost = False
        # This process is a forked child of the one that leads.
        self.is_inherited = False
        self.is_stopping = False
        # The caller waits for the work to end. Continuous jobs may not have been asked to stop yet.
        self.is_leaving = False
        # The work has ended its own call. Unless it fails or loses the lease, it is then complete.
        self.is_finishing = False
        self.has_progress = False
        self._longest_sleep = 0.0
        self._reported_sleep = SLEEP_UNREPORTED
        # Cancelled work can outlast its lease.
        self.has_work_ended = False
        # The exception that has ended the work, until `take_failure`. Its traceback holds the work's
        # locals and reaches its callers, so a task, future or variable that kept it would be a cycle.
        self.failure: BaseException | None = None
        # It gets the cause, before any thread of the work can notice the loss.
        self.before_loss: Callable[[str], object] = lambda cause: None
        self.on_lost: Callable[[], object] = lambda: None
        # Called at each renewal and each sleep.
        self.on_activity: Callable[[], object] = lambda: None
        # Asks the member whether the lease holds, without the event loop.
        self.renew_ahead: Callable[[], bool] = lambda: False
        # Sends a renewal now, if the caller could block the event loop before the next one.
        self.renew_early: Callable[[], object] = lambda: None
        self._drained_at = math.inf
        self._watchers: set[Callable[[], object]] = set()

        self.has_jobs = False
        # The attempts that the member has ordered, until they have ended.
        self.attempts: dict[int, Attempt] = {}
        # The jobs whose last attempt in this leadership has succeeded.
        self.succeeded_jobs: set[str] = set()
        # No more orders will come.
        self.is_done = False
        self.on_orders: Callable[[], object] = lambda: None

    def __str__(self) -> str:
        return f"the leadership with fence {self.grant['fence']}"

    def holds(self) -> bool:
        return not self.is_lost and now() < self.valid_until

    def confirm_in_place(self) -> bool:
        """Like `holds`, but asks the member if this process was blocked. That blocks the thread briefly.

        The caller may itself block the event loop, or a thread that the event loop waits for.
        """
        return self.holds() or (not self.is_lost and self.renew_ahead() and not self.is_lost)

    def extend(self, valid_until: float) -> None:
        self.valid_until = max(self.valid_until, valid_until)
        if (left := valid_until - now()) < _LEASE_MAX:
            self.tolerated_pause = max(self.tolerated_pause, int(left))

    def take_orders(self, answer: Mapping[str, Any]) -> None:
        if self.is_lost or answer.keys().isdisjoint(("start", "stop_attempts", "cancel", "done")):
            return

        for order in answer.get("start", ()):
            self.attempts[order["id"]] = Attempt(self, order)
        for stopped in answer.get("stop_attempts", ()):
            if attempt := self.attempts.get(stopped):
                attempt.stop()
        for cancelled in answer.get("cancel", ()):
            if attempt := self.attempts.get(cancelled):
                log.warning("%s is cancelled: it has timed out, or an operator ended it", attempt)
                attempt.lose("cancelled")
        self.is_done |= answer.get("done", False)
        self.on_orders()

    def take_failure(self) -> BaseException | None:
        failure, self.failure = self.failure, None
        return failure

    def record_progress(self) -> None:
        self.has_progress = True

    def take_progress(self) -> bool:
        # The member does not know that finishing work drains, and would apply the work timeout.
        if self.is_finishing and self.work_timeout_ms is not None:
            return True

        # Another thread may set the flag at any moment, so it is cleared only when it is reported.
        if not self.has_progress:
            return False
        self.has_progress = False
        return True

    def take_sleep(self) -> dict[str, int] | None:
        """Returns one longest sleep, of the work or an attempt, that the member does not know."""
        if self._longest_sleep > self._reported_sleep:
            self._reported_sleep = self._longest_sleep
            return {"ms": math.ceil(1000 * self._reported_sleep)}

        for attempt in self.attempts.values():
            if sleep := attempt.take_sleep():
                return {**sleep, "id": attempt.id}
        return None

    def take_blocker(self) -> dict[str, object] | None:
        """Returns the likeliest blockers of one attempt, unless the member knows them."""
        for attempt in self.attempts.values():
            if attempt.blockers and not attempt.is_blocker_reported:
                attempt.is_blocker_reported = True
                descriptions = list(dict.fromkeys(it.description for it in attempt.blockers))
                return {"id": attempt.id, "text": "\n".join(descriptions[:BLOCKERS_MAX])}
        return None

    def finish(self) -> None:
        """Records that the work itself ends the call, unless it was asked to stop before."""
        if not self.is_stopping and not self.has_jobs:
            self.is_finishing = True

    def leave(self) -> None:
        self.is_leaving = True
        self._expect_drain_limit(self._drain_limit())
        # The member withholds `stop` from jobs while a handover waits for scheduled runs.
        if not self.has_jobs:
            self.stop()

    def take_stop(self) -> None:
        """Follows the member's `stop`, which may come when little of the drain limit is left."""
        if self.has_jobs:
            self._expect_drain_limit(stop_margin(self._drain_limit()))
        self.stop()

    def _drain_limit(self) -> float:
        return float(self.grant.get("drain_limit_ms", math.inf)) / 1000

    def _expect_drain_limit(self, seconds: float) -> None:
        # The member names no cause of a loss, so `lose` blames the drain limit from this time on.
        # The 0.9 allows for the member having begun to count a little earlier.
        self._drained_at = min(self._drained_at, now() + 0.9 * seconds)

    def stop(self) -> None:
        self._expect_drain_limit(self._drain_limit())
        self.is_stopping = True
        # A scheduled run that returned early would pass for a success, so it is not asked to.
        for attempt in self.attempts.values():
            if attempt.due is None:
                attempt.is_stopping = True
        self.notify()

    def end(self) -> None:
        """Invalidates the lease after its work has ended."""
        self.has_work_ended = True
        self.on_lost = lambda: None
        self.lose()

    def lose(self, cause: str | None = None) -> None:
        if not self.is_lost:
            cause = cause or ("drain_limit" if now() >= self._drained_at else "lease_lost")
            self.before_loss(cause)
            self.is_lost = True
            self.renew_ahead = lambda: False
            self.renew_early = lambda: None
            for attempt in self.attempts.values():
                attempt.lose(cause)
            self.stop()
            self.on_lost()

    def notify(self) -> None:
        for watcher in self._watchers.copy():
            watcher()
        for attempt in self.attempts.copy().values():
            attempt.notify()

    @contextlib.contextmanager
    def watch(self, watcher: Callable[[], object]) -> Iterator[None]:
        self._watchers.add(watcher)
        try:
            yield
        finally:
            self._watchers.discard(watcher)

    def confirm(self) -> Generator[float]:
        while not self.holds():
            if self.is_lost:
                raise LeadershipLost(f"{self} has ended")
            yield WAIT_MAX

    def sleep(self, seconds: float) -> Generator[float]:
        self.on_activity()
        if seconds < SLEEP_ENDLESS:
            self._longest_sleep = max(self._longest_sleep, seconds)

        limit = math.inf if self.work_timeout_ms is None else self.work_timeout_ms / 1000
        if limit < seconds < math.inf and self.job not in _warned_of_sleep:
            _warned_of_sleep.add(self.job)
            log.warning(
                "lead.sleep(%g) outlasts the work_timeout of %g s, so %s will count as stalled. "
                "For a period, use hustings.Job(name, work, schedule=...); or raise the timeout",
                seconds,
                limit,
                "the work" if self.job is None else f"job {self.job}",
            )
        return self.pass_time(self, seconds)

    def pass_time(self, sleeper: Lease, seconds: float) -> Generator[float]:
        """Sleeps for this lease or one of its attempts. The test double overrides it."""
        until = now() + seconds
        while not sleeper.is_stopping and ((left := until - now()) > 0 or not sleeper.holds()):
            yield min(left, WAIT_MAX) if left > 0 else WAIT_MAX


class Attempt(Lease):
    """The lease of one attempt of a job. It ends with the attempt, or with the parent's lease."""

    job: str

    def __init__(self, parent: Lease, order: Mapping[str, Any]) -> None:
        super().__init__(parent.grant)
        self.parent = parent
        self.renew_ahead = parent.renew_ahead
        self.id: int = order["id"]
        self.job = order["job"]
        self.number = order["attempt"]
        self.traceparent: str | None = order.get("traceparent")
        self.work_timeout_ms = order.get("work_timeout_ms")
        self.follows_success = self.job in parent.succeeded_jobs
        self.blockers: list[Blocker] = []
        self.is_blocker_reported = False
        self._progressed_at = now()

        if order.get("due_ms") is None:
            self.is_stopping = parent.is_stopping
        else:
            self.due = _EPOCH + timedelta(milliseconds=order["due_ms"])

    def __str__(self) -> str:
        due = "" if self.due is None else f"due {rfc3339(self.due)}, "
        return f"job {self.job} ({due}attempt {self.number})"

    def holds(self) -> bool:
        return not self.is_lost and self.parent.holds()

    def record_progress(self) -> None:
        super().record_progress()

        # If the next step blocked the event loop first, both steps would share one timeout.
        previous, self._progressed_at = self._progressed_at, now()
        if self.work_timeout_ms is not None and self._progressed_at - previous > QUICK_STEP_MAX:
            self.parent.renew_early()

    def pass_time(self, sleeper: Lease, seconds: float) -> Generator[float]:
        return self.parent.pass_time(sleeper, seconds)


def rfc3339(date: datetime) -> str:
    precision = "milliseconds" if date.microsecond else "seconds"
    return date.isoformat(timespec=precision).replace("+00:00", "Z")
