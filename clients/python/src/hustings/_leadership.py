"""One leadership, as the work sees it."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Generator, Iterator, Mapping
from typing import Any

from ._errors import LeadershipLost

# CLOCK_MONOTONIC counts suspend on macOS, and does not on Linux.
_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
# Timers refuse an infinite delay.
WAIT_MAX = 86_400.0


def now() -> float:
    """Returns seconds on a clock that counts suspend."""
    return time.clock_gettime(_CLOCK)


class Lease:
    """The state of a leadership. The connection's event loop writes it, and any thread reads it.

    `confirm` and `sleep` serve both asyncio and threads. They yield timeouts: the caller waits for
    the next `notify`, or for that many seconds, and then resumes them.
    """

    def __init__(self, grant: Mapping[str, Any]) -> None:
        self.grant = grant
        self.valid_until = 0.0
        self.is_lost = False
        self.is_stopping = False
        self.has_progress = False
        self.on_lost: Callable[[], object] = lambda: None
        self._watchers: set[Callable[[], object]] = set()

    def holds(self) -> bool:
        return not self.is_lost and now() < self.valid_until

    def stop(self) -> None:
        self.is_stopping = True
        self.notify()

    def lose(self) -> None:
        if not self.is_lost:
            self.is_lost = True
            self.stop()
            self.on_lost()

    def notify(self) -> None:
        for watcher in self._watchers.copy():
            watcher()

    @contextlib.contextmanager
    def watch(self, watcher: Callable[[], object]) -> Iterator[None]:
        self._watchers.add(watcher)
        try:
            yield
        finally:
            self._watchers.discard(watcher)

    def confirm(self) -> Generator[float, None, None]:
        while not self.holds():
            if self.is_lost:
                raise LeadershipLost(f"the leadership with fence {self.grant['fence']} has ended")
            yield WAIT_MAX

    def sleep(self, seconds: float) -> Generator[float, None, None]:
        until = now() + seconds
        while not self.is_stopping and ((left := until - now()) > 0 or not self.holds()):
            yield min(left, WAIT_MAX) if left > 0 else WAIT_MAX


class BaseLeadership:
    """The part of a leadership that never waits. Any thread may use it."""

    def __init__(self, lease: Lease) -> None:
        self._lease = lease

    @property
    def fence(self) -> int:
        """The fencing token, higher for each new leadership. Check it with every write."""
        return int(self._lease.grant["fence"])

    @property
    def node(self) -> str:
        """The name of the local member."""
        return str(self._lease.grant["node"])

    @property
    def traceparent(self) -> str | None:
        """The W3C trace context of the election, or None if elections are not exported."""
        traceparent = self._lease.grant.get("traceparent")
        return None if traceparent is None else str(traceparent)

    @property
    def stopping(self) -> bool:
        """Whether the work should finish the job in hand and return."""
        return self._lease.is_stopping

    def alive(self) -> None:
        """Reports progress. With a `work_timeout`, call it after each step."""
        self._lease.has_progress = True

    @contextlib.contextmanager
    def span(self, name: str) -> Iterator[None]:
        """Runs the block in an OpenTelemetry span that links to the election.

        Without the package `opentelemetry-api`, it only runs the block.
        """
        try:
            from ._tracing import linked_span
        except ImportError:
            scope: contextlib.AbstractContextManager[object] = contextlib.nullcontext()
        else:
            scope = linked_span(name, self._lease.grant)
        with scope:
            yield


class Leadership(BaseLeadership):
    """The argument of the work. Its task is cancelled when the leadership is lost."""

    async def confirm(self) -> None:
        """Returns when the lease is known to hold: at once, unless this process was blocked.

        Call it between a slow step and its effect. The process can still be paused right after
        it, so only the fence protects a write.

        Raises:
            LeadershipLost: The leadership has ended.
        """
        await self._wait(self._lease.confirm())

    async def sleep(self, seconds: float) -> bool:
        """Waits and then confirms the lease. Returns False, at once, if the work should stop."""
        # Even a sleep of 0 lets the event loop renew the lease.
        await asyncio.sleep(0)
        await self._wait(self._lease.sleep(seconds))
        return not self.stopping

    async def _wait(self, timeouts: Generator[float, None, None]) -> None:
        loop, changed = asyncio.get_running_loop(), asyncio.Event()
        with (
            self._lease.watch(lambda: loop.call_soon_threadsafe(changed.set)),
            contextlib.closing(timeouts),
        ):
            for timeout in timeouts:
                timer = loop.call_later(timeout, changed.set)
                try:
                    await changed.wait()
                finally:
                    timer.cancel()
                changed.clear()
