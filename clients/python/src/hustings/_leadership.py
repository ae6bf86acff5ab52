"""One leadership, as the work sees it."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Iterator, Mapping
from typing import Any

from ._errors import LeadershipLost

# CLOCK_MONOTONIC counts suspend on macOS, and does not on Linux.
_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


def now() -> float:
    """Returns seconds on a clock that counts suspend."""
    return time.clock_gettime(_CLOCK)


class Lease:
    """The state of a leadership. The connection writes it, and the work reads it."""

    def __init__(self, grant: Mapping[str, Any]) -> None:
        self.grant = grant
        self.valid_until = 0.0
        self.is_lost = False
        self.is_stopping = False
        self.has_progress = False
        self._waiters: set[asyncio.Future[None]] = set()

    def holds(self) -> bool:
        return not self.is_lost and now() < self.valid_until

    def notify(self) -> None:
        for waiter in self._waiters:
            if not waiter.done():
                waiter.set_result(None)

    async def changed(self, timeout: float | None = None) -> None:
        """Waits for `notify`, or for `timeout` seconds."""
        waiter = asyncio.get_running_loop().create_future()
        self._waiters.add(waiter)
        try:
            await asyncio.wait([waiter], timeout=timeout)
        finally:
            self._waiters.discard(waiter)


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
        lease = self._lease
        while not lease.holds():
            if lease.is_lost:
                raise LeadershipLost(f"the leadership with fence {self.fence} has ended")
            await lease.changed()

    async def sleep(self, seconds: float) -> bool:
        """Waits and then confirms the lease. Returns False, at once, if the work should stop."""
        lease, until = self._lease, now() + seconds
        # Even a sleep of 0 lets the event loop renew the lease.
        await asyncio.sleep(0)
        while not lease.is_stopping and (now() < until or not lease.holds()):
            left = until - now()
            await lease.changed(min(left, 86_400) if left > 0 else None)
        return not lease.is_stopping
