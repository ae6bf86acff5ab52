"""Starts and cancels the attempts of jobs as the member orders, and reports how they ended."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator

from . import _blocking_leadership as blocking
from . import _django
from ._connection import Endpoint, Link
from ._errors import STAY_IN_WORK, LeadershipLost, describe, log
from ._execution import Execution, check_result, keeping_failure
from ._fence.limits import name_blocker
from ._holder import Holder
from ._job import Job, is_plain
from ._leadership import Leadership
from ._lease import Attempt, Lease
from ._protocol import Ending
from ._system import after_fork
from ._threads import allowing_exit, start_thread
from ._tracing import traced

# Runs a job's code. It raises that code's exception, or stores it as the attempt's `failure`.
Call = Callable[[Job, Attempt], Awaitable[None]]

NEEDS_ASYNC = "is not an async function: define it with `async def`"

# This process's attempts, each with its endpoint's key. They can outlast the call that began them.
_running: dict[Attempt, tuple[object, asyncio.Task[object]]] = {}
after_fork(_running.clear)


def overdue_attempt(endpoint: Endpoint) -> Attempt | None:
    """Returns an attempt that still runs in this process, although its leadership has ended."""
    for attempt, (key, task) in _running.copy().items():
        if key == endpoint.key and attempt.parent.is_lost and not task.get_loop().is_closed():
            return attempt
    return None


async def call_job(job: Job, attempt: Attempt) -> None:
    """Runs a job of the asyncio client."""
    await (_call_in_thread if is_plain(job._work) else _call_in_task)(job, attempt)


async def _call_in_thread(job: Job, attempt: Attempt) -> None:
    subject = f"the work of job {job.name!r}"

    def call() -> object:
        with traced(attempt):
            result = job._work(blocking.Leadership(attempt))
            # A decorator may have made the function awaitable, as with `asyncio.to_thread`.
            if inspect.isawaitable(result) and hasattr(job._work, "__wrapped__"):
                return result
            check_result(subject, result)
            return None

    in_context = functools.partial(contextvars.copy_context().run, allowing_exit, call)
    ended = start_thread(f"hustings.job.{job.name}", attempt, in_context)

    # Cancellation cannot end a thread. Once the attempt is lost, its `Execution` waits for the
    # thread in place of this task, which would keep `asyncio.run` from returning.
    while not ended.done() and not attempt.is_lost:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.wrap_future(ended)

    if ended.done() and inspect.isawaitable(result := ended.result()):
        with traced(attempt):
            check_result(subject, await result)


async def _call_in_task(job: Job, attempt: Attempt) -> None:
    """Even `sys.exit(0)` is a failure here: a signal handler may have called it in mid-run."""
    with traced(attempt):
        subject = f"the work of job {job.name!r}"
        result = job._work(Leadership(attempt))
        if inspect.isawaitable(result):
            check_result(subject, await result)
        elif _is_left_undone(job, check_result(subject, result)):
            raise TypeError(f"{subject} {NEEDS_ASYNC}")
        else:
            # Its effects have happened, so a failure would only repeat them.
            log.warning(
                "%s has blocked the event loop. Define its work with `def`, which gets a thread",
                attempt,
            )


def _is_left_undone(job: Job, result: object) -> bool:
    """Whether a plain function has dropped async work, or returned work in place of doing it."""
    if inspect.iscoroutinefunction(inspect.unwrap(job._work)):
        return True

    parts = result if isinstance(result, (list, tuple)) else [result]
    return any(
        isinstance(it, (Awaitable, AsyncGenerator, Generator)) or callable(it) for it in parts
    )


class JobRunner(Holder):
    """Runs the jobs under one leadership, and releases when all attempts have ended."""

    def __init__(self, endpoint: Endpoint, call: Call, link: Link, lease: Lease) -> None:
        super().__init__(endpoint, link, lease)
        self._jobs = {job.name: job for job in endpoint.jobs}
        self._call = call
        lease.has_jobs = True
        lease.on_orders = self._follow_orders
        self._follow_orders()

    def _on_lost(self) -> None:
        super()._on_lost()
        self._follow_orders()

    def _follow_orders(self) -> None:
        lease = self.lease
        for attempt in lease.attempts.values():
            if attempt not in _running:
                task = asyncio.create_task(self._run(attempt), name=f"hustings.job.{attempt.job}")
                on_end = functools.partial(self._end_task, attempt, task)
                attempt.on_lost = Execution(task, attempt, on_end).cancel
                _running[attempt] = (self._endpoint.key, task)

        if (lease.is_done or lease.is_lost) and not lease.attempts:
            self._release()

    async def _run(self, attempt: Attempt) -> None:
        if self._endpoint.is_async:
            await _django.close_dead_connections_async()
        await Leadership(attempt).confirm()
        await keeping_failure(attempt, self._call(self._jobs[attempt.job], attempt))

        # Report in this step of the event loop, before another job can block it. After a
        # cancellation, a thread of the attempt may still run.
        if not attempt.is_lost:
            self._end(attempt, attempt.take_failure())

    def _end_task(self, attempt: Attempt, task: asyncio.Task[None]) -> None:
        if attempt not in _running:
            return

        error = asyncio.CancelledError("it was cancelled") if task.cancelled() else task.exception()
        failure = attempt.take_failure()
        self._end(attempt, error if failure is None else failure)

    def _end(self, attempt: Attempt, error: BaseException | None) -> None:
        if isinstance(error, Exception):
            name_blocker(error, attempt.blockers)
        ending = _judge(attempt, error)

        if error is None and not attempt.is_lost:
            self.lease.succeeded_jobs.add(attempt.job)
        else:
            self.lease.succeeded_jobs.discard(attempt.job)

        # Whatever the job has left running must find its leadership invalid before a retry starts.
        attempt.end()
        del self.lease.attempts[attempt.id]
        _running.pop(attempt, None)

        self._link.report(ending)
        self._follow_orders()


def _judge(attempt: Attempt, error: BaseException | None) -> Ending:
    """Decides the outcome, and logs a failure."""
    parent = attempt.parent
    # A continuous job may learn of its application's shutdown before the member asks it to stop.
    was_stopped = attempt.is_stopping or (attempt.due is None and parent.is_leaving)
    if error is None and attempt.due is None and not was_stopped:
        log.warning(
            "%s returned without being asked to stop, and will start again. %s",
            attempt,
            STAY_IN_WORK,
        )

    # Code that was told to stop may have returned early, so that is never a success.
    if error is None:
        return Ending(attempt.id, is_interrupted=was_stopped, is_late=attempt.is_lost)
    if attempt.is_lost and isinstance(error, (LeadershipLost, asyncio.CancelledError)):
        return Ending(attempt.id, is_interrupted=True)
    # `asyncio.run` cancels all tasks at its end.
    if (parent.is_stopping or parent.is_leaving) and isinstance(error, asyncio.CancelledError):
        return Ending(attempt.id, is_interrupted=True)

    log.error("%s failed", attempt, exc_info=error)
    return Ending(attempt.id, describe(error))
