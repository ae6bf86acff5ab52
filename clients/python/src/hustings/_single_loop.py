"""Runs plain work, as opposed to jobs, under one leadership."""

import asyncio
import contextlib
import contextvars
import inspect
import threading
import traceback
from collections.abc import Awaitable, Callable

from . import _django
from ._connection import Endpoint, Link
from ._errors import STAY_IN_WORK, LeadershipLost, describe, log
from ._execution import Execution, keeping_failure
from ._holder import Holder
from ._leadership import Leadership
from ._lease import Lease
from ._task_state import pending_contexts
from ._tracing import traced

# The tasks and timers that the work starts inherit it.
_started_under: contextvars.ContextVar[Lease] = contextvars.ContextVar("hustings.lease")
# These threads belong to this package, or stay idle in a pool after their calls.
_HARMLESS_THREADS = ("hustings.", "asyncio_", "ThreadPoolExecutor-", "AnyIO worker")


class SingleLoop[T](Holder):
    def __init__(
        self,
        work: Callable[[Leadership], Awaitable[T]],
        endpoint: Endpoint,
        link: Link,
        lease: Lease,
    ) -> None:
        super().__init__(endpoint, link, lease)
        # The work has returned without being asked to, and `task` has its result.
        self.has_finished = False
        self._description = f"the work with fence {lease.grant['fence']}"
        self.task = asyncio.create_task(self._run(work), name="hustings.work")
        self._execution = Execution(self.task, lease, self._end)

    async def _run(self, work: Callable[[Leadership], Awaitable[T]]) -> T | None:
        if self._endpoint.is_async:
            await _django.close_dead_connections_async()
        lead = Leadership(self.lease)
        await lead.confirm()

        threads_before = set(threading.enumerate())
        _started_under.set(self.lease)
        may_exit = not self._endpoint.is_background
        result = await keeping_failure(self.lease, self._call(work, lead), may_exit=may_exit)
        if self.lease.failure is not None:
            return None

        self.has_finished = not self.lease.is_stopping and not self.lease.is_finishing
        is_result_used = result is not None and not self._endpoint.is_background
        if self.has_finished and (not is_result_used or self._has_leftovers(threads_before)):
            log.warning(
                "%s returned without being asked to stop, so this process leads no more. %s",
                self._description,
                STAY_IN_WORK,
            )
        return result

    async def _call(self, work: Callable[[Leadership], Awaitable[T]], lead: Leadership) -> T:
        # Blocking work is traced in its own thread.
        with traced(self.lease) if self._endpoint.is_async else contextlib.nullcontext():
            return await work(lead)

    def _has_leftovers(self, threads_before: set[threading.Thread]) -> bool:
        threads = set(threading.enumerate()) - threads_before
        if any(not thread.name.startswith(_HARMLESS_THREADS) for thread in threads):
            return True
        return any(context.get(_started_under) is self.lease for context in pending_contexts())

    def _on_cancel(self) -> None:
        if asyncio.current_task(self.task.get_loop()) is self.task and not _is_in_signal_handler():
            self.lease.finish()

    def _on_lost(self) -> None:
        super()._on_lost()
        self._execution.cancel()

    def _end(self) -> None:
        was_cut_off = self.lease.is_lost or self.task.cancelled()
        is_complete = self.has_finished or (self.lease.is_finishing and not was_cut_off)
        self._release(self._failure(), is_complete)

    def _failure(self) -> str | None:
        """Logs and returns the failure of the work, if it has failed."""
        error = self.lease.take_failure()
        if error is None and self.task.cancelled():
            # `asyncio.run` cancels all tasks at its end, and so stops the lease too.
            if self.lease.is_stopping:
                return None
            log.error("%s was cancelled by other code", self._description)
            return "the work was cancelled"

        if error is None:
            error = self.task.exception()
        if error is None or (self.lease.is_lost and isinstance(error, LeadershipLost)):
            return None
        log.error("%s failed", self._description, exc_info=error)
        return describe(error)


def _is_in_signal_handler() -> bool:
    """A handler runs inside whichever task it interrupts, and gets that frame as an argument."""
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        names, rest, _, values = inspect.getargvalues(frame)
        arguments = [*map(values.get, names), values.get(rest or "")]
        if isinstance(arguments[-1], tuple):
            arguments += arguments[-1]
        if frame.f_back is not None and any(it is frame.f_back for it in arguments):
            return True
    return False
