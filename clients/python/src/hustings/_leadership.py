"""One leadership, as the work sees it."""

import asyncio
import contextlib
from collections.abc import Generator, Iterator
from datetime import datetime

from ._lease import Attempt, Lease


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
    def due(self) -> datetime | None:
        """The due time of a scheduled run, in UTC. A retry has the same. Other work has None."""
        return self._lease.due

    @property
    def attempt(self) -> int:
        """The number of a job's attempt, from 1. Plain work has 1."""
        return self._lease.number

    @property
    def stopping(self) -> bool:
        """Whether the work should finish the job in hand and return.

        A scheduled run is not asked to stop. There, it means that the run has been cancelled.
        """
        return self._lease.is_stopping

    def alive(self) -> None:
        """Reports progress. With a `work_timeout`, call it after each step."""
        self._lease.record_progress()

    def fence_env(self) -> dict[str, str]:
        """Returns the variables with which a child process fences its writes as this leader.

        Add them to its environment: `env=os.environ | lead.fence_env()`. The child then calls the
        fence without a `lead`, as under plain `hustings run`.
        """
        lease = self._lease.parent if isinstance(self._lease, Attempt) else self._lease
        return {
            "HUSTINGS_FENCE": str(self.fence),
            "HUSTINGS_CLUSTER": str(lease.grant["cluster"]),
            "RAFT_FENCE_GROUP": str(lease.grant["group"]),
            # An empty value replaces one that the child would inherit.
            "RAFT_FENCE_BOOTSTRAP": str(lease.grant.get("bootstrap") or ""),
            "RAFT_TOLERATE_PAUSES_MS": str(lease.tolerated_pause * 1000),
        }

    @contextlib.contextmanager
    def span(self, name: str) -> Iterator[None]:
        """Runs the block in an OpenTelemetry span that links to the election.

        Without the package `opentelemetry-api`, it only runs the block.
        """
        try:
            from ._tracing.otel import linked_span
        except ImportError:
            scope: contextlib.AbstractContextManager[object] = contextlib.nullcontext()
        else:
            scope = linked_span(name, self._lease)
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

    async def _wait(self, timeouts: Generator[float]) -> None:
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
