"""A test double for the member. It needs no binary, and runs jobs and sleeps in virtual time.

For example:

    with FakeMember() as member, TestClient(app):
        member.grant()
        member.advance(60)
        member.revoke()
"""

import asyncio
import contextlib
import functools
import math
import threading
import time
import weakref
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Literal, NamedTuple, Self

from . import _connection
from ._errors import log
from ._fake import orders
from ._fake.jobs import Entry, FakeJob, declare
from ._fake.run import rounded
from ._fake.scheduler import Answer, FakeScheduler
from ._job import Job
from ._lease import WAIT_MAX, Lease, stop_margin
from ._protocol import Ending

__all__ = ["FakeMember"]

_START = datetime(2030, 1, 1, tzinfo=UTC)
# Nothing announces the end of a thread, so a wait checks its condition this often.
_POLL_INTERVAL = 0.002
# Plain work is a single function that a client runs instead of a list of jobs. It is tracked like
# an attempt, under an id that no attempt has: the scheduler counts from 1.
_PLAIN_WORK_ID = 0

type _Sleeper = asyncio.Task[Any] | threading.Thread


class FakeMember:
    """Takes the place of the member for each client that starts inside its `with` block.

    Its methods block until the work has reacted, and raise AssertionError if it does not. In an
    async test, call them in a thread: `await asyncio.to_thread(member.grant)`.

    Jobs keep their state from one leadership or client to the next. A failed job is always retried
    in place: only the test moves leadership.

    It differs from a real member in these ways:

    - The clock waits for a task or thread that the work starts only from its first `lead.sleep`.
    - `ask_to_stop(wait=False)` cuts off no run.
    - After a crash, all runs start again at once.
    - `retry` finds a job's last 1,000 lost due times, where a member keeps ten records.
    - Like `HUSTINGS_LEAD`, it cannot evaluate rare cron extensions, such as `W`.

    It overrides `HUSTINGS_LEAD`.

    Args:
        timeout: The real seconds that a method waits for the work. It is also the `drain_limit`.
        start: The date at which the clock starts, with a zone. The default is 2030-01-01 in UTC.

    Attributes:
        failures: The error of each leadership whose work raised, as `"ValueError: text"`, and of
            each failed attempt of a job, as `"name: ValueError: text"`.
    """

    def __init__(self, *, timeout: float = 5.0, start: datetime = _START) -> None:
        if not isinstance(start, datetime) or start.utcoffset() is None:
            raise TypeError(f"start is {start!r}: pass a datetime with a tzinfo")

        self.failures: list[str] = []
        self._timeout, self._fence = timeout, 0
        self._time = start.timestamp()
        self._table: dict[str, Entry] = {}
        # Guards the state of this object, its links and their leases.
        self._changed = threading.Condition()
        self._waiting: list[_Link] = []
        self._holder: _Link | None = None

    def __enter__(self) -> Self:
        if _connection.double is not None:
            raise RuntimeError("another FakeMember is in use: leave its `with` block first")
        _connection.double = self._connect
        return self

    def __exit__(self, *_: object) -> None:
        _connection.double = None

    def grant(self, fence: int | None = None) -> int:
        """Gives leadership to the client that has waited longest, and returns the fence.

        Fences count from 1, unless you pass one. Jobs that are ready run as in `advance(0)`.
        """
        with self._locked():
            self._wait(lambda: self._holder is None, "the former leader's work has not ended")
            self._wait(
                lambda: self._waiting,
                "no client waits for leadership. Start it inside the FakeMember's `with` block",
            )
            self._fence = self._fence + 1 if fence is None else fence
            grant = {"fence": self._fence, "cluster": "test", "group": "main", "node": "test"}
            grant["drain_limit_ms"] = 1000 * self._timeout
            link = self._holder = self._waiting.pop(0)
            lease = _Lease(grant, self, link.scheduler)
            link.grant(lease)

            if link.jobs:
                self._run_until(self._time)
            else:
                self._wait(
                    lambda: lease.is_confirmed or self._holder is not link,
                    "the client's event loop is blocked",
                )
            return self._fence

    def advance(self, seconds: float) -> None:
        """Moves the clock through each due time, retry, timeout and end of a `lead.sleep`.

        At each, it waits until all that it has started or woken sleeps again or has ended.
        `advance(0)` only waits for that. A job that does neither within `timeout` counts as hung,
        and the clock moves on. With jobs, time can also pass while nobody leads.
        """
        if not seconds >= 0:
            raise ValueError(f"cannot advance by {seconds!r}: pass 0 or more seconds")

        with self._locked():
            if not self._table:
                self._held()
            target = rounded(self._time + seconds)
            self._run_until(target)
            if target < math.inf:
                self._time = target

    def ask_to_stop(self, *, wait: bool = True) -> None:
        """Hands over, as a transfer or a deploy does, and waits for the work to end.

        The clock moves on until the scheduled runs in progress have ended. A run that reaches the
        `drain_limit` is cancelled, which counts as a planned stop. All other work gets
        `lead.stopping` once no run is left, and at the latest shortly before the `drain_limit`.
        """
        with self._locked():
            link, lease = self._held()
            self._call(link, link.hand_over)

            if wait and link.jobs:
                limit = rounded(self._time + self._timeout)
                self._run_until(limit)
                if link.scheduler.has_runs():
                    self._time = limit
                    self._call(link, lease.lose)
            if wait:
                self._wait_for_end(link)

    def revoke(self, *, wait: bool = True) -> None:
        """Ends the lease, as a lost quorum does, and waits for the work. Its runs have crashed."""
        with self._locked():
            link, lease = self._held()
            self._call(link, lease.lose)
            if wait:
                self._wait_for_end(link)

    def order(
        self,
        action: Literal["run", "retry", "pause", "resume", "cancel"],
        job: str,
        *,
        due: datetime | None = None,
        force: bool = False,
    ) -> None:
        """Gives the leader an order, as `hustings job` does, and then waits as `advance(0)` does.

        Args:
            due: The run to `retry` or `cancel`. The default is the latest loss, or the current run.
            force: Lets `retry` repeat a run whose outcome is unknown.

        Raises:
            RefusedError: A member would refuse the order. Nothing has changed.
        """
        orders.check_arguments(action, due, force)
        seconds = None if due is None else due.timestamp()

        with self._locked():
            link, lease = self._held()
            if lease.is_lost:
                raise AssertionError("the lease has ended: call grant first")
            orders.apply(link.scheduler.find(job), action, seconds, force, self._time)
            self._call(link, link.step)
            self._run_until(self._time)

    def _run_until(self, target: float) -> None:
        """Moves the clock from event to event, while the holder leads."""
        if self._holder is None:
            return

        link, lease = self._held()
        while True:
            self._settle(link, lease)
            if self._holder is not link:
                return

            event = link.next_event(lease)
            if event > target:
                return
            self._time = max(self._time, event)
            self._call(link, functools.partial(link.act, lease))

    def _settle(self, link: _Link, lease: _Lease) -> None:
        """Waits until the work can do nothing more before the clock moves."""
        if self._poll(lambda: self._holder is not link or not lease.busy()):
            # Tasks that were started together reach their first sleep in one turn of their loop.
            self._call(link, lambda: None)
            return

        complaint = "has neither called lead.sleep nor ended"
        if not link.jobs and (not lease.alarms or lease.is_stopping):
            raise AssertionError(f"after {self._timeout} s, the work {complaint}")
        for work in lease.busy():
            log.warning(
                "FakeMember moves on: after %g s, code of %s %s", self._timeout, work, complaint
            )
            lease.hung.add(work)
        lease.woken.clear()

    def _call(self, link: _Link, action: Callable[[], None]) -> None:
        """Runs `action` in the client's event loop, unless the client has released."""
        has_run = threading.Event()

        def run() -> None:
            with self._changed:
                action()
                has_run.set()
                self._changed.notify_all()

        if self._holder is link:
            link.loop.call_soon_threadsafe(run)
        self._wait(
            lambda: has_run.is_set() or self._holder is not link,
            "the client's event loop is blocked",
        )

    def _wait_for_end(self, link: _Link) -> None:
        self._wait(
            lambda: self._holder is not link,
            "the work has not ended. It must return when lead.stopping is set",
        )

    def _held(self) -> tuple[_Link, _Lease]:
        if self._holder is None or self._holder.lease is None:
            raise AssertionError(f"no work runs: call grant first. Failures: {self.failures}")
        return self._holder, self._holder.lease

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        with contextlib.suppress(RuntimeError):
            asyncio.get_running_loop()
            raise AssertionError(
                "this would block the event loop: use `await asyncio.to_thread(member.grant)`"
            )
        with self._changed:
            yield

    def _wait(self, condition: Callable[[], object], complaint: str) -> None:
        if not self._changed.wait_for(condition, self._timeout):
            raise AssertionError(f"after {self._timeout} s, {complaint}")

    def _poll(self, condition: Callable[[], object]) -> bool:
        deadline = time.monotonic() + self._timeout
        while not self._changed.wait_for(condition, _POLL_INTERVAL):
            if time.monotonic() > deadline:
                return False
        return True

    def _connect(self, jobs: Sequence[Job]) -> _Link:
        with self._changed:
            return _Link(self, declare(jobs, self._table))


class _Link:
    """One client's connection to the `FakeMember`, for one leadership.

    The client calls the methods of `_connection.Link`, from `lead` to `close`. The `FakeMember`
    calls the others, to grant the lease and to deliver the scheduler's orders.
    """

    def __init__(self, member: FakeMember, jobs: list[FakeJob]) -> None:
        self.loop = asyncio.get_running_loop()
        self.lease: _Lease | None = None
        self.jobs = jobs
        self.scheduler = FakeScheduler(jobs, member._timeout)
        self._member, self._granted = member, asyncio.Event()

    def grant(self, lease: _Lease) -> None:
        self.lease = lease
        if self.jobs:
            # A client with jobs has no plain work for the clock to wait for.
            lease.unended.clear()
        self.scheduler.take_over(self._member._time)
        self.loop.call_soon_threadsafe(self._granted.set)

    def next_event(self, lease: _Lease) -> float:
        now = self._member._time
        for number in self.scheduler.running:
            if lease.unended[number].take_progress():
                self.scheduler.alive(number, now)
        return min([self.scheduler.next_event(now), *(alarm.time for alarm in lease.alarms)])

    def act(self, lease: _Lease) -> None:
        """Does what is due. Sleepers come first, so that one that ends just in time succeeds."""
        if any(alarm.time <= self._member._time for alarm in lease.alarms):
            lease.notify()
        else:
            self.step()

    def step(self) -> None:
        self._deliver(self.scheduler.step(self._member._time))

    def hand_over(self) -> None:
        with self._member._changed:
            self._deliver(self.scheduler.hand_over(self._member._time))

    def _deliver(self, answer: Answer) -> None:
        lease = self.lease
        assert lease is not None
        if answer.get("stop"):
            lease.take_stop()
        lease.take_orders(answer)

        for number in [*answer.get("cancel", ()), *answer.get("stop_attempts", ())]:
            lease.hung.discard(lease.unended[number])
        for start in answer.get("start", ()):
            lease.unended[start["id"]] = lease.attempts[start["id"]]

    async def lead(self) -> Lease | None:
        with self._member._changed:
            self._member._waiting.append(self)
            self._member._changed.notify_all()
        await self._granted.wait()
        return self.lease

    def report(self, ending: Ending) -> None:
        member = self._member
        with member._changed:
            if ending.id not in self.scheduler.running or self.lease is None:
                return

            del self.lease.unended[ending.id]
            if failure := self.scheduler.end(ending, member._time):
                member.failures.append(failure)
            self._deliver(self.scheduler.drive_handover(member._time))
            member._changed.notify_all()

    def leave(self) -> None:
        self.hand_over()
        # The client counts the drain limit in real time, and the test may not move the clock.
        limit = self._member._timeout
        self.loop.call_later(limit - stop_margin(limit), self._stop_continuous_jobs)

    def _stop_continuous_jobs(self) -> None:
        with self._member._changed:
            self._deliver(self.scheduler.drive_handover(math.inf))

    def release(self, error: str | None = None, finished: bool = False) -> None:
        if error is not None:
            self._member.failures.append(error)

    def abandon(self) -> None:
        self.close()

    def close(self) -> None:
        member = self._member
        with member._changed:
            if self in member._waiting:
                member._waiting.remove(self)
            if member._holder is self:
                member._holder = None
            if self.lease is not None:
                self.lease.lose()
            for number in list(self.scheduler.running):
                self.report(Ending(number, is_interrupted=True))
            member._changed.notify_all()


class _Alarm(NamedTuple):
    """The virtual time at which a `lead.sleep` ends."""

    time: float
    # The lease of the sleeping code: a job's attempt has its own, and plain work has the `_Lease`.
    work: Lease


class _Lease(Lease):
    """Holds until it is lost, and sleeps on a clock that the test moves."""

    def __init__(
        self, grant: Mapping[str, Any], member: FakeMember, scheduler: FakeScheduler
    ) -> None:
        super().__init__(grant)
        self.is_confirmed = False
        self.alarms: list[_Alarm] = []
        # The work that has not ended: each attempt by its id, or the plain work if there is no job.
        self.unended: dict[int, Lease] = {_PLAIN_WORK_ID: self}
        # The work that waits for something else than the clock.
        self.hung: set[Lease] = set()
        # The tasks and threads whose sleep has ended, until they sleep again.
        self.woken: dict[_Sleeper, Lease] = {}
        self._have_slept: weakref.WeakSet[_Sleeper] = weakref.WeakSet()
        self._member = member
        self._changed = member._changed
        self._scheduler = scheduler

    def lose(self, cause: str | None = None) -> None:
        with self._changed:
            self._scheduler.step_down(self._member._time)
            super().lose(cause)

    def busy(self) -> list[Lease]:
        """Returns the work that must go on before the clock does."""
        self.woken = {it: work for it, work in self.woken.items() if _is_running(it)}
        unended = [work for work in self.unended.values() if work not in self.hung]
        return [work for work in unended if not self._is_asleep(work)]

    def _is_asleep(self, work: Lease) -> bool:
        alarms = [alarm.time for alarm in self.alarms if alarm.work is work]
        if not alarms or work.is_stopping or work in self.woken.values():
            return False
        return min(alarms) > self._member._time

    def holds(self) -> bool:
        # The client confirms the lease just before it calls the work.
        with self._changed:
            self.is_confirmed = True
            self._changed.notify_all()
        return not self.is_lost

    def pass_time(self, sleeper: Lease, seconds: float) -> Generator[float]:
        caller = _current_sleeper()
        with self._changed:
            alarm = _Alarm(rounded(self._member._time + seconds), sleeper)
            self.alarms.append(alarm)
            self._fall_asleep(caller, sleeper)
            self._changed.notify_all()

        try:
            while not sleeper.is_stopping and self._member._time < alarm.time:
                yield WAIT_MAX
        finally:
            with self._changed:
                self.alarms.remove(alarm)
                self.woken[caller] = sleeper
                self.hung.discard(sleeper)
                self._changed.notify_all()

    def _fall_asleep(self, caller: _Sleeper, work: Lease) -> None:
        """Takes a task or thread out of `woken`, so that the clock no longer waits for it."""
        if caller in self._have_slept:
            self.woken.pop(caller, None)
            return

        # This is the caller's first sleep, so it is not in `woken`. A woken task of the same work
        # has probably started it, and now waits for it. That parent cannot go on until the clock
        # moves, so it counts as asleep too.
        self._have_slept.add(caller)
        parent = next((it for it, owner in self.woken.items() if owner is work), caller)
        self.woken.pop(parent, None)


def _current_sleeper() -> _Sleeper:
    with contextlib.suppress(RuntimeError):
        if task := asyncio.current_task():
            return task
    return threading.current_thread()


def _is_running(sleeper: _Sleeper) -> bool:
    return sleeper.is_alive() if isinstance(sleeper, threading.Thread) else not sleeper.done()
