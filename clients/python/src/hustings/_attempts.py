"""Starts and cancels the attempts of jobs as the member orders, and reports how they ended."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import os
from collections.abc import Awaitable, Callable
from typing import Optional

from ._connection import Endpoint, Link
from ._errors import LeadershipLost, describe, log
from ._job import NEEDS_ASYNC, Job
from ._leadership import Attempt, Leadership, Lease
from ._protocol import Ending

# How long cancelled work may take to end, in seconds, before the caller goes on without it.
CLEANUP_MAX = 1.0

# Runs a job's code. Its exception is returned, since a task that raises SystemExit ends the loop.
Call = Callable[[Job, Attempt], Awaitable[Optional[BaseException]]]

# This process's attempts, each with its endpoint's key. They can outlast the call that began them.
_running: dict[Attempt, tuple[object, asyncio.Task[None]]] = {}
os.register_at_fork(after_in_child=_running.clear)


def overdue_attempt(endpoint: Endpoint) -> Attempt | None:
    """Returns an attempt that still runs in this process, although its leadership has ended."""
    for attempt, (key, task) in _running.copy().items():
        if key == endpoint.key and attempt.parent.is_lost and not task.get_loop().is_closed():
            return attempt
    return None


async def call_in_task(job: Job, attempt: Attempt) -> BaseException | None:
    pid = os.getpid()
    try:
        with traced(attempt):
            result = job._work(Leadership(attempt))
            if not inspect.isawaitable(result):
                raise TypeError(f"the work of job {job.name!r} {NEEDS_ASYNC}")
            await result
    except (Exception, SystemExit) as error:
        if os.getpid() != pid:
            raise
        # Even `sys.exit(0)` is a failure: a signal handler may have called it in mid-run.
        return error
    return None


def traced(attempt: Attempt) -> contextlib.AbstractContextManager[object]:
    try:
        from ._tracing import attempt_scope
    except ImportError:
        return contextlib.nullcontext()
    return attempt_scope(attempt)


class JobRunner:
    """Runs the jobs under one leadership."""

    def __init__(self, endpoint: Endpoint, call: Call, link: Link, lease: Lease) -> None:
        self._key = endpoint.key
        self._jobs = {job.name: job for job in endpoint.jobs}
        self._call = call
        self._link = link
        self._lease = lease
        self._all_ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def hold(self) -> None:
        """Releases when all attempts have ended. A cancellation lets them finish first."""
        lease = self._lease
        lease.on_orders = lease.on_lost = self._follow_orders
        self._follow_orders()

        try:
            await asyncio.wait([self._all_ended])
            if lease.is_lost:
                log.warning("the leadership with fence %d was lost", lease.grant["fence"])
        except asyncio.CancelledError:
            await self._drain()
            raise
        finally:
            # An attempt that still runs is not released: the member then waits for the lease.
            if not lease.attempts:
                self._link.release()

    async def _drain(self) -> None:
        lease = self._lease
        self._link.leave()
        lease.stop()
        await asyncio.wait([self._all_ended], timeout=lease.grant["drain_limit_ms"] / 1000)

        for attempt in lease.attempts.values():
            log.warning("%s did not end within the drain_limit", attempt)
        lease.lose()
        await asyncio.wait([self._all_ended], timeout=CLEANUP_MAX)

    def _follow_orders(self) -> None:
        lease = self._lease
        for attempt in lease.attempts.values():
            if attempt not in _running:
                task = asyncio.create_task(self._run(attempt), name=f"hustings.job.{attempt.job}")
                task.add_done_callback(functools.partial(self._end_task, attempt))
                attempt.on_lost = task.cancel
                _running[attempt] = (self._key, task)

        if (lease.is_done or lease.is_lost) and not lease.attempts and not self._all_ended.done():
            self._all_ended.set_result(None)

    async def _run(self, attempt: Attempt) -> None:
        await Leadership(attempt).confirm()
        # Report in this step of the event loop, before another job can block it.
        self._end(attempt, await self._call(self._jobs[attempt.job], attempt))

    def _end_task(self, attempt: Attempt, task: asyncio.Task[None]) -> None:
        error = asyncio.CancelledError("it was cancelled") if task.cancelled() else task.exception()
        if attempt in _running:
            self._end(attempt, error)

    def _end(self, attempt: Attempt, error: BaseException | None) -> None:
        ending = _judge(attempt, error)

        # Whatever the job has left running must find its leadership invalid before a retry starts.
        attempt.on_lost = lambda: None
        attempt.lose()
        del self._lease.attempts[attempt.id]
        _running.pop(attempt, None)

        self._link.report(ending)
        self._follow_orders()


def _judge(attempt: Attempt, error: BaseException | None) -> Ending:
    """Decides the outcome, and logs a failure."""
    # Code that was told to stop may have returned early, so that is never a success.
    if error is None:
        return Ending(attempt.id, is_interrupted=attempt.is_stopping)
    if attempt.is_lost and isinstance(error, (LeadershipLost, asyncio.CancelledError)):
        return Ending(attempt.id, is_interrupted=True)
    # `asyncio.run` cancels all tasks at its end.
    if attempt.parent.is_stopping and isinstance(error, asyncio.CancelledError):
        return Ending(attempt.id, is_interrupted=True)

    log.error("%s failed", attempt, exc_info=error)
    return Ending(attempt.id, describe(error))
