"""The same for code without asyncio. A thread of this package renews the lease.

    def work(lead: hustings.blocking.Leadership) -> None:
        while lead.sleep(10):
            do_job(lead.fence)

    hustings.blocking.while_leader(work)

Nothing can cancel a thread. After a lost leadership the work runs on until it reads
`lead.stopping`, or calls `lead.sleep` or `lead.confirm`. Until then only the fence stops its writes.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import os
import threading
from collections.abc import Callable
from concurrent.futures import CancelledError, Future
from queue import SimpleQueue
from typing import Generic, TypeVar

from . import _connection, _leadership, _work
from ._errors import LeadershipLost

__all__ = ["Background", "Leadership", "start", "while_leader"]

T = TypeVar("T")


class Leadership(_leadership.BaseLeadership):
    """The argument of the work."""

    def __init__(self, lead: _leadership.Leadership) -> None:
        super().__init__(lead._lease)
        self._lead, self._loop = lead, asyncio.get_running_loop()

    def confirm(self) -> None:
        """Returns when the lease is known to hold.

        Raises:
            LeadershipLost: The leadership has ended.
        """
        if self._lease.is_lost:
            raise LeadershipLost(f"the leadership with fence {self.fence} has ended")
        if not self._lease.holds():
            asyncio.run_coroutine_threadsafe(self._lead.confirm(), self._loop).result()

    def sleep(self, seconds: float) -> bool:
        """Waits and then confirms the lease. Returns False, at once, if the work should stop."""
        if self.stopping:
            return False
        return asyncio.run_coroutine_threadsafe(self._lead.sleep(seconds), self._loop).result()


def while_leader(
    work: Callable[[Leadership], T], *, socket: str | os.PathLike[str] | None = None
) -> T:
    """Calls `work(lead)` in this thread each time this process becomes the leader.

    It returns and raises as `hustings.while_leader` does. KeyboardInterrupt and SystemExit
    release the leadership, and propagate.
    """
    return _Runner(work, socket).run()


def start(
    work: Callable[[Leadership], object], *, socket: str | os.PathLike[str] | None = None
) -> Background:
    """Runs `while_leader(work)` in a new thread, until `stop` or the interpreter's exit.

    Raises:
        NoSocketError: There is no member.
    """
    return Background(_Runner(work, socket))


class Background:
    """The result of `start`. As a context manager, it stops at the end of the block."""

    def __init__(self, runner: _Runner[object]) -> None:
        self._runner, self._pid = runner, os.getpid()
        self._thread = threading.Thread(target=self._run, name="hustings.work", daemon=True)
        self._thread.start()
        atexit.register(self.stop)

    def stop(self) -> None:
        """Sets `lead.stopping`, and waits for the work to return, up to the `drain_limit`."""
        atexit.unregister(self.stop)
        if os.getpid() == self._pid:
            self._runner.stop()
            if threading.current_thread() is not self._thread:
                self._thread.join(self._runner.drain_limit)

    def __enter__(self) -> Background:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _run(self) -> None:
        with contextlib.suppress(CancelledError):
            self._runner.run()


class _Runner(Generic[T]):
    """An event loop in its own thread, which passes each leadership to the thread of `run`."""

    def __init__(
        self, work: Callable[[Leadership], T], socket: str | os.PathLike[str] | None
    ) -> None:
        self.drain_limit = _connection.RETRY_MAX
        self._work, self._path = work, _connection.socket_path(socket)
        self._jobs: SimpleQueue[tuple[Leadership, Future[T]] | None] = SimpleQueue()
        self._started: Future[asyncio.Task[T]] = Future()
        self._ended: Future[T] = Future()
        self._is_stopped = False
        self._thread = threading.Thread(target=self._renew, name="hustings.lease", daemon=True)
        self._thread.start()
        self._task = self._started.result()

    def run(self) -> T:
        outcome: Future[T] | None = None
        try:
            while (job := self._jobs.get()) is not None:
                lead, outcome = job
                try:
                    outcome.set_result(self._work(lead))
                except Exception as error:
                    outcome.set_exception(error)
        except BaseException:
            self.stop()
            self._abandon(outcome)
            raise
        return self._ended.result()

    def stop(self) -> None:
        if not self._is_stopped:
            self._is_stopped = True
            # The loop is closed if the work has finished.
            with contextlib.suppress(RuntimeError):
                self._task.get_loop().call_soon_threadsafe(self._task.cancel)

    def _abandon(self, outcome: Future[T] | None) -> None:
        """Gives back the leadership in hand and any that is on its way."""
        while self._thread.is_alive():
            if outcome is not None:
                outcome.cancel()
            job = self._jobs.get()
            if job is None:
                return
            outcome = job[1]

    def _renew(self) -> None:
        try:
            self._ended.set_result(asyncio.run(self._contend()))
        except asyncio.CancelledError:
            self._ended.cancel()
        except Exception as error:
            (self._ended if self._started.done() else self._started).set_exception(error)
        finally:
            self._jobs.put(None)

    async def _contend(self) -> T:
        connection = await _connection.connect(self._path, _connection.CONNECT_TIMEOUT)
        task = asyncio.create_task(_work._contend(self._pass_on, self._path, connection))
        self._started.set_result(task)
        try:
            return await task
        finally:
            connection.close()

    async def _pass_on(self, lead: _leadership.Leadership) -> T:
        self.drain_limit = lead._lease.grant["drain_limit_ms"] / 1000
        outcome: Future[T] = Future()
        ended = asyncio.wrap_future(outcome)
        self._jobs.put((Leadership(lead), outcome))
        # The leadership is not released before the thread's work has ended.
        while not ended.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([ended])
        if ended.cancelled():
            lead._lease.is_stopping = True
        return ended.result()
