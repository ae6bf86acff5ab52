"""Runs the work under each leadership."""

import asyncio
import contextlib
import functools
import inspect
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import cast

from . import _connection
from ._attempts import Call, JobRunner, call_job, overdue_attempt
from ._connection import Endpoint, Link
from ._errors import log
from ._execution import check_result
from ._job import Job, jobs_of
from ._leadership import Leadership
from ._lease import Lease
from ._single_loop import SingleLoop
from ._tracing import flush_spans, preload


async def while_leader[T](
    work: Callable[[Leadership], Awaitable[T]] | Sequence[Job],
    *,
    socket: str | os.PathLike[str] | None = None,
) -> T:
    """Calls `work(lead)` each time this process becomes the leader.

    | the work | what follows |
    |---|---|
    | returns after `lead.stopping`, or is cancelled by a loss | It waits for the next leadership. |
    | raises | The error is logged, and the work moves on. It waits for the next leadership. |
    | returns by itself | Leadership is handed over, and this returns the work's result. |

    A return by itself logs a warning if the result is None, or a task, timer or thread is left.
    To return a generator or a coroutine is a failure, also in a job: its code has not run.

    Cancelling this call sets `lead.stopping`, and waits up to the member's `drain_limit` for the
    work before it cancels that. A second cancellation does not wait. A work function that cancels
    this call itself has finished, as if it had returned.

    With a list of jobs, this runs until it is cancelled. Scheduled runs then get the `drain_limit`
    to finish, without `lead.stopping`. Continuous jobs go on meanwhile. An attempt of an async job
    is a task, and one of a plain job is a new thread. Both inherit the caller's context variables.

    Each attempt has its own `lead`. Once the attempt is cancelled or has ended, `lead.confirm` and
    `hustings.fence` raise, and a return is no success. In a job, `sys.exit` is a failure, except
    with status 0 in a plain job. In a single loop, this call releases and passes it on.

    Libraries can swallow a cancellation. So after 1 s, cancelled work is cancelled again every
    0.1 s, with the tasks that it awaits. Cleanup in a `finally`, `except` or `async with` gets the
    `drain_limit`.

    Args:
        work: An async function, or a list of `Job`.
        socket: The member's socket. The default is `HUSTINGS_SOCKET`.

    Raises:
        NoSocketError: No socket is configured, or nothing has listened on it for 10 s. Once
            connected, this reconnects without a limit.
        RefusedError: The member refuses this client for good, finds a job invalid, or is too
            old. Or another call in this process seeks leadership for other work.
    """
    preload()
    endpoint = Endpoint(socket, work, jobs_of(work, is_async=True))
    return await contend(work, endpoint, await endpoint.begin())


@contextlib.asynccontextmanager
async def leading(
    work: Callable[[Leadership], Awaitable[object]] | Sequence[Job],
    *,
    socket: str | os.PathLike[str] | None = None,
) -> AsyncIterator[None]:
    """Runs `while_leader(work)` in the background during the block, as in a FastAPI lifespan.

    Entering the block raises if there is no member, or a job is invalid. Leaving it lets the job in
    hand finish.
    """
    preload()
    endpoint = Endpoint(socket, work, jobs_of(work, is_async=True), is_background=True)
    link = await endpoint.begin()
    task = asyncio.create_task(contend(work, endpoint, link), name="hustings.leading")
    task.add_done_callback(log_refusal)
    try:
        yield
    finally:
        # A task that is cancelled before its first step would not close the link.
        task.get_loop().call_soon(task.cancel)
        await asyncio.wait([task])


def log_refusal(task: asyncio.Task[object]) -> None:
    if not task.cancelled() and (error := task.exception()) is not None:
        log.error("this process will not lead", exc_info=error)


async def contend[T](
    work: Callable[[Leadership], Awaitable[T]] | Sequence[Job],
    endpoint: Endpoint,
    link: Link,
    call: Call = call_job,
) -> T:
    try:
        result = await _lead_each_time(work, endpoint, link, call)
    except Exception, asyncio.CancelledError:
        # Unlike `finally`, this leaves out a coroutine that is being closed, which cannot wait.
        await flush_spans()
        raise

    await flush_spans()
    return result


async def _lead_each_time[T](
    work: Callable[[Leadership], Awaitable[T]] | Sequence[Job],
    endpoint: Endpoint,
    link: Link,
    call: Call,
) -> T:
    pause = _connection.RETRY_MIN
    try:
        while True:
            try:
                lease = await _wait_for_grant(endpoint, link)
            except BaseException:
                link.close()
                raise

            if lease is None:
                link.close()
                await asyncio.sleep(pause)
            elif callable(work):
                single = SingleLoop(functools.partial(_call_work, work), endpoint, link, lease)
                await single.hold()
                if single.has_finished:
                    return cast("T", single.task.result())
            else:
                await JobRunner(endpoint, call, link, lease).hold()

            pause = _connection.RETRY_MIN if lease else min(2 * pause, _connection.RETRY_MAX)
            link = await endpoint.connect(None)
    finally:
        endpoint.retire()


async def _call_work[T](work: Callable[[Leadership], Awaitable[T]], lead: Leadership) -> T:
    result = work(lead)
    if not inspect.isawaitable(result):
        # For a generator, this names the mistake better than the `await` would.
        check_result("the work", result)
    return check_result("the work", await result)


async def _wait_for_grant(endpoint: Endpoint, link: Link) -> Lease | None:
    if overdue := overdue_attempt(endpoint):
        log.warning("this process does not lead until %s has ended", overdue)
    # The attempt may belong to another thread's event loop.
    while overdue_attempt(endpoint):
        await asyncio.sleep(_connection.RETRY_MIN)

    try:
        lease = await link.lead()
    except asyncio.CancelledError:
        # A grant may be on its way.
        link.release()
        raise

    # Another call in this process may have been the last holder.
    if lease is not None and overdue_attempt(endpoint):
        link.release()
        return None
    return lease
