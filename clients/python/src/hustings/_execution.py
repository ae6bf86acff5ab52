"""Cancels the task of the work, or of an attempt, until it has really ended.

Code can swallow a cancellation, so it is repeated. A task that is cleaning up (see
`is_cleaning_up`) is spared the repetitions until the drain limit has passed. Calls in threads
cannot be cancelled, and are only waited for.
"""

import asyncio
import concurrent.futures
import contextlib
import os
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator
from typing import Any

from ._errors import REMINDER_INTERVAL, log
from ._lease import Lease
from ._system import now
from ._task_state import AnyioCall, anyio_calls, executor_calls, is_cleaning_up, with_awaited

# The seconds between the first cancellation and its first repetition.
CLEANUP_MIN = 1.0
REPEAT_INTERVAL = 0.1
# A library may drop a cancellation if its result is there. In busy work, a timer can meet that
# moment every time, so each repetition covers several turns of the event loop.
REPEAT_TURNS = 5


class Execution:
    """Calls `on_end` once the task has ended, with the tasks and threads that it was awaiting.

    It uses callbacks and no task of its own, because `asyncio.run` cancels all tasks at its end.
    """

    def __init__(self, task: asyncio.Task[Any], lease: Lease, on_end: Callable[[], None]) -> None:
        self._loop = task.get_loop()
        self._task = task
        self._lease = lease
        self._on_end = on_end
        self._tasks = {task}
        self._calls: set[concurrent.futures.Future[Any] | AnyioCall] = set()
        self._cleanup_until = 0.0
        self._warn_at = 0.0
        task.add_done_callback(self._forget)

    def cancel(self) -> None:
        self._cleanup_until = now() + self._lease.grant["drain_limit_ms"] / 1000
        self._track_awaited()
        self._task.cancel()
        self._loop.call_later(CLEANUP_MIN, self._repeat)

    def _repeat(self) -> None:
        if not self._tasks and not self._calls:
            return

        if now() >= self._warn_at:
            self._warn_at = now() + REMINDER_INTERVAL
            log.warning(
                "code of %s still runs after its cancellation, and this process cannot start it "
                "again until it ends. Let CancelledError propagate, and give blocking calls a "
                "timeout. A sidecar also needs --kill-holder",
                self._lease,
            )

        is_overdue = now() >= self._cleanup_until
        self._loop.call_later(CLEANUP_MIN if is_overdue else REPEAT_INTERVAL, self._repeat)
        self._cancel_again(REPEAT_TURNS, interrupts_cleanup=is_overdue)

    def _cancel_again(self, turns: int, interrupts_cleanup: bool = False) -> None:
        self._track_awaited()

        targets = set()
        for task in self._tasks:
            awaited = with_awaited(task)
            if interrupts_cleanup or not any(map(is_cleaning_up, awaited)):
                targets |= awaited
        for target in targets:
            target.cancel()

        if turns > 1:
            self._loop.call_soon(self._cancel_again, turns - 1)

    def _track_awaited(self) -> None:
        awaited = {future for task in self._tasks for future in with_awaited(task)}
        for call in {call for future in awaited for call in executor_calls(future)} - self._calls:
            self._calls.add(call)
            call.add_done_callback(self._forget_from_thread)

        for polled in {call for future in awaited for call in anyio_calls(future)} - self._calls:
            self._calls.add(polled)
            self._loop.call_soon(self._poll, polled)

        # What a cleanup has started is spared with it, so it is not tracked by itself.
        cleanup = {it for task in filter(is_cleaning_up, awaited) for it in with_awaited(task)}
        for future in awaited - self._tasks:
            # A TaskGroup cancels its children only once.
            if isinstance(future, asyncio.Task) and (future not in cleanup or future.cancelling()):
                self._tasks.add(future)
                future.add_done_callback(self._forget)

    def _poll(self, call: AnyioCall) -> None:
        if call.is_running():
            self._loop.call_later(REPEAT_INTERVAL, self._poll, call)
        else:
            self._forget(call)

    def _forget_from_thread(self, call: concurrent.futures.Future[Any]) -> None:
        # The event loop may have been closed.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._forget, call)

    def _forget(self, ended: Any) -> None:
        self._tasks.discard(ended)
        self._calls.discard(ended)
        if not self._tasks and not self._calls:
            self._on_end()


def check_result[T](subject: str, result: T) -> T:
    """Raises if the work has returned its code instead of running it, as behind a decorator."""
    if isinstance(result, (Generator, AsyncGenerator)):
        raise TypeError(
            f"{subject} returned a generator, so its code may not have run: remove its `yield`, "
            "or iterate over it in the work and return something else"
        )
    if isinstance(result, Coroutine):
        result.close()
        raise TypeError(
            f"{subject} returned a coroutine, whose code has not run: await it in async work"
        )
    return result


async def keeping_failure[T](
    lease: Lease, work: Awaitable[T], *, may_exit: bool = False
) -> T | None:
    """Awaits the work. Its exception goes to `lease.failure`, and not to the task.

    With `may_exit`, SystemExit propagates, which ends the event loop.
    """
    pid = os.getpid()
    try:
        return await work
    except asyncio.CancelledError:
        pass
    except KeyboardInterrupt, GeneratorExit:
        raise
    except BaseException as error:
        if os.getpid() != pid or (may_exit and isinstance(error, SystemExit)):
            raise
        lease.failure = error
        return None

    # A task keeps the error that has cancelled it. Unlike the first, this one holds none of the work.
    raise asyncio.CancelledError
