"""A test double for the member. It needs no binary and no socket, and `lead.sleep` takes no time.

For example:

    with FakeMember() as member, TestClient(app):
        member.grant()
        member.advance(60)
        member.revoke()
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable, Generator, Iterator, Mapping
from typing import Any

from . import _connection
from ._leadership import WAIT_MAX, Lease

__all__ = ["FakeMember"]


class FakeMember:
    """Takes the place of the member for each client that starts inside its `with` block.

    Its methods block until the work has reacted, and raise AssertionError if it does not. In an
    async test, call them in a thread: `await asyncio.to_thread(member.grant)`.

    Args:
        timeout: The real seconds that a method waits for the work. It is also the `drain_limit`.

    Attributes:
        failures: The error of each leadership whose work raised, as `"ValueError: text"`.
    """

    def __init__(self, *, timeout: float = 5.0) -> None:
        self.failures: list[str] = []
        self._timeout, self._fence = timeout, 0
        # Guards the state of this object, its links and their leases.
        self._changed = threading.Condition()
        self._waiting: list[_Link] = []
        self._holder: _Link | None = None

    def __enter__(self) -> FakeMember:
        if _connection.double is not None:
            raise RuntimeError("another FakeMember is in use: leave its `with` block first")
        _connection.double = self._connect
        return self

    def __exit__(self, *_: object) -> None:
        _connection.double = None

    def grant(self, fence: int | None = None) -> int:
        """Gives leadership to the client that has waited longest, and returns the fence.

        Fences count from 1, unless you pass one.
        """
        with self._locked():
            self._wait(lambda: self._holder is None, "the former leader's work has not ended")
            self._wait(
                lambda: self._waiting,
                "no client waits for leadership. Start it inside the FakeMember's `with` block",
            )
            self._fence = self._fence + 1 if fence is None else fence
            grant = {"fence": self._fence, "cluster": "test", "group": "main", "node": "test"}
            lease = _Lease({**grant, "drain_limit_ms": 1000 * self._timeout}, self._changed)
            link = self._holder = self._waiting.pop(0)
            link.grant(lease)
            self._wait(
                lambda: lease.is_confirmed or self._holder is not link,
                "the client's event loop is blocked",
            )
            return self._fence

    def advance(self, seconds: float) -> None:
        """Moves the clock of `lead.sleep`, and returns when the work sleeps again or has ended.

        `advance(0)` only waits for that. If several tasks sleep, it waits for any one of them.
        """
        with self._locked():
            link, lease = self._held()
            target = _rounded(lease.time + seconds)
            while True:
                self._wait(
                    lambda: self._holder is not link or lease.is_asleep(),
                    "the work has neither called lead.sleep nor ended",
                )
                if self._holder is not link:
                    return
                due = min(lease.alarms)
                lease.time = min(due, target)
                if due > target:
                    return
                lease.notify()

    def ask_to_stop(self, *, wait: bool = True) -> None:
        """Sets `lead.stopping`, as a transfer or a deploy does, and waits for the work to end."""
        self._end(Lease.stop, wait)

    def revoke(self, *, wait: bool = True) -> None:
        """Ends the lease, as a lost quorum does, and waits for the work to end."""
        self._end(Lease.lose, wait)

    def _end(self, how: Callable[[Lease], None], wait: bool) -> None:
        with self._locked():
            link, lease = self._held()
            is_told = threading.Event()

            def tell() -> None:
                with self._changed:
                    how(lease)
                    is_told.set()
                    self._changed.notify_all()

            link.loop.call_soon_threadsafe(tell)
            self._wait(
                lambda: self._holder is not link or (is_told.is_set() and not wait),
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

    def _connect(self, jobs: object) -> _Link:
        return _Link(self)


class _Link:
    def __init__(self, member: FakeMember) -> None:
        self.loop = asyncio.get_running_loop()
        self.lease: _Lease | None = None
        self._member, self._granted = member, asyncio.Event()

    def grant(self, lease: _Lease) -> None:
        self.lease = lease
        self.loop.call_soon_threadsafe(self._granted.set)

    async def lead(self) -> Lease | None:
        with self._member._changed:
            self._member._waiting.append(self)
            self._member._changed.notify_all()
        await self._granted.wait()
        return self.lease

    def release(self, error: str | None = None, finished: bool = False) -> None:
        if error is not None:
            self._member.failures.append(error)

    def close(self) -> None:
        member = self._member
        with member._changed:
            if self in member._waiting:
                member._waiting.remove(self)
            if member._holder is self:
                member._holder = None
            if self.lease is not None:
                self.lease.lose()
            member._changed.notify_all()


class _Lease(Lease):
    """Holds until it is lost, and sleeps on a clock that the test moves."""

    def __init__(self, grant: Mapping[str, Any], changed: threading.Condition) -> None:
        super().__init__(grant)
        self.time = 0.0
        self.alarms: list[float] = []
        self.is_confirmed = False
        self._changed = changed

    def is_asleep(self) -> bool:
        return bool(self.alarms) and min(self.alarms) > self.time and not self.is_stopping

    def holds(self) -> bool:
        # The client confirms the lease just before it calls the work.
        with self._changed:
            self.is_confirmed = True
            self._changed.notify_all()
        return not self.is_lost

    def sleep(self, seconds: float) -> Generator[float, None, None]:
        with self._changed:
            alarm = _rounded(self.time + seconds)
            self.alarms.append(alarm)
            self._changed.notify_all()
        try:
            while not self.is_stopping and self.time < alarm:
                yield WAIT_MAX
        finally:
            with self._changed:
                self.alarms.remove(alarm)
                self._changed.notify_all()


def _rounded(seconds: float) -> float:
    """Three sleeps of 0.1 s must end at 0.3 s."""
    return round(seconds, 6)
