"""The part of holding a leadership that a single loop and jobs share."""

import asyncio
from collections.abc import Callable
from typing import Any

from ._connection import Endpoint, Link
from ._errors import log
from ._lease import Lease
from ._system import after_fork

# How long a caller that leaves waits for cancelled work, in seconds, before it goes on without it.
CANCELLED_WAIT_MAX = 2.0

# The leaderships whose work has not ended in this process.
holders: set[Holder] = set()
after_fork(holders.clear)


class _Waiter(asyncio.Future[None]):
    """Calls `on_cancel` within the call that cancels the waiting task."""

    def __init__(self, on_cancel: Callable[[], None]) -> None:
        super().__init__()
        self._on_cancel = on_cancel

    def cancel(self, msg: Any = None) -> bool:
        self._on_cancel()
        return super().cancel(msg)

    def wake(self, _: object) -> None:
        if not self.done():
            self.set_result(None)


class Holder:
    """Owns the link from the grant to the release, which may come after the caller has left.

    A member with `kill_holder` kills this process unless the release arrives on that link.
    """

    def __init__(self, endpoint: Endpoint, link: Link, lease: Lease) -> None:
        self.lease = lease
        self._endpoint = endpoint
        self._link = link
        self._released: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        lease.on_lost = self._on_lost
        holders.add(self)

    async def hold(self) -> None:
        """Waits for the release. A cancellation lets the work finish first."""
        waiter = _Waiter(self._on_cancel)
        self._released.add_done_callback(waiter.wake)
        try:
            await waiter
        except asyncio.CancelledError:
            self._endpoint.retire()
            try:
                await self._drain()
            finally:
                self.lease.lose()
                self._link.abandon()
            raise

    async def _drain(self) -> None:
        lease = self.lease
        lease.leave()
        # After `stop`, the member would not take the release for the end of complete work.
        if not lease.is_finishing:
            self._link.leave()
        await asyncio.wait([self._released], timeout=lease.grant["drain_limit_ms"] / 1000)
        if self._released.done():
            return

        if lease.is_finishing:
            self._link.leave()
        for work in lease.attempts.values() or [f"the work with fence {lease.grant['fence']}"]:
            log.warning("%s did not end within the drain_limit", work)
        lease.lose()
        await asyncio.wait([self._released], timeout=CANCELLED_WAIT_MAX)

    def _on_cancel(self) -> None:
        """Runs in the code that cancels `hold`."""

    def _on_lost(self) -> None:
        log.warning("%s was lost", self.lease)

    def _release(self, error: str | None = None, finished: bool = False) -> None:
        if self._released.done():
            return
        self._released.set_result(None)
        holders.discard(self)

        # Other threads must see the end of the lease before a successor can start.
        self.lease.end()
        self._link.release(error, finished)
        self._link.close()
