"""Runs work in a thread of one process, for code without asyncio. Another thread renews the lease.

For example:

    def report(lead: hustings.blocking.Leadership) -> None:
        write_report(lead.due, lead.fence)

    hustings.blocking.while_leader([hustings.Job("report", report, schedule="15m")])

Nothing can cancel a thread. After a lost leadership the work runs on until it reads
`lead.stopping`, or calls `lead.sleep` or `lead.confirm`. Only the fence stops its writes meanwhile.
"""

import asyncio
import contextlib
import functools
import inspect
import math
import os
import sys
import threading
import traceback
import weakref
from collections.abc import Callable, Generator, Sequence
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Any, Self

from . import _connection, _django, _exit, _leadership, _lease, _who_leads, _work
from ._blocking_leadership import Leadership
from ._errors import HustingsError, log
from ._execution import check_result
from ._job import NEEDS_BLOCKING, Job, jobs_of
from ._threads import allowing_exit, is_exit_status_0, keeping_failure, start_thread
from ._tracing import preload, traced

__all__ = ["Background", "Leadership", "leader", "start", "while_leader"]


# The module and function of callers that run in a process which should not lead.
_WRONG_CALLERS = {
    (
        "django.apps.registry",
        "populate",
    ): "while Django loads its apps, so also in migrate and shell",
    ("gunicorn.arbiter", "setup"): "under --preload, so in gunicorn's master and in no worker",
}


def while_leader[T](
    work: Callable[[Leadership], T] | Sequence[Job], *, socket: str | os.PathLike[str] | None = None
) -> T:
    """Calls `work(lead)` in this thread each time this process becomes the leader.

    It returns and raises as `hustings.while_leader` does. KeyboardInterrupt and SystemExit
    release the leadership, and propagate.

    With a list of jobs, each attempt runs in a new thread, and this thread only waits. If it is
    interrupted, the attempts get the `drain_limit` to finish.
    """
    runner = _Runner(work, socket)
    with runner.leaving_if_interrupted():
        runner.connect()
        runner.serve()
    return runner.task.result()


def start(
    work: Callable[[Leadership], object] | Sequence[Job],
    *,
    socket: str | os.PathLike[str] | None = None,
) -> Background:
    """Runs `while_leader(work)` in the background, until `stop` or the interpreter's exit.

    Each leadership gets a new thread, where any exception is a failure, even SystemExit. A child
    that is forked later does not lead.

    Call `stop` before the interpreter exits if the process has other non-daemon threads. Python
    would otherwise close the thread pools before the runs have finished.

    Raises:
        NoSocketError: There is no member.
        RefusedError: The member finds a job invalid, or is too old. Or another call in this process
            seeks leadership for other work.
    """
    _warn_of_wrong_process()
    runner = _Runner(work, socket, is_background=True)
    with runner.leaving_if_interrupted():
        runner.connect()
        return Background(runner)


class Background:
    """The result of `start`. As a context manager, it stops at the end of the block."""

    def __init__(self, runner: _Runner[object]) -> None:
        self._runner = runner
        _exit.register(self.stop)

    def stop(self) -> None:
        """Sets `lead.stopping`, and waits for the work to return, up to the `drain_limit`.

        A work function that calls this itself has finished, as if it had returned.
        """
        _exit.unregister(self.stop)
        # The work cannot wait for its own end.
        self._runner.stop(wait=threading.current_thread() not in self._runner.work_threads)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def leader(*, socket: str | os.PathLike[str] | None = None) -> _who_leads.Leader | None:
    """Asks the local member who leads. It returns and raises as `hustings.leader` does."""
    answer = _who_leads.ask(socket)
    return answer.result() if isinstance(answer, Future) else answer


def _warn_of_wrong_process() -> None:
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        if where := _WRONG_CALLERS.get((frame.f_globals.get("__name__", ""), frame.f_code.co_name)):
            log.warning("the work starts %s. Start it in a hook such as post_worker_init", where)


def _refuse_green_threads() -> None:
    """The lease's event loop would share one real thread with the server, and block it."""
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    if (gevent and gevent.is_module_patched("threading")) or (
        eventlet and eventlet.is_monkey_patched("thread")
    ):
        raise HustingsError(
            "gevent or eventlet has replaced the threads that hustings.blocking needs. Run the work "
            "in a process without them, or use gunicorn's sync or gthread workers"
        )


class _Runner[T]:
    """Runs the asyncio client in a thread, and the work in new threads or in that of `serve`."""

    def __init__(
        self,
        work: Callable[[Leadership], T] | Sequence[Job],
        socket: str | os.PathLike[str] | None,
        is_background: bool = False,
    ) -> None:
        jobs = jobs_of(work, is_async=False)
        _refuse_green_threads()
        preload()
        endpoint = _connection.Endpoint(
            socket, work, jobs, is_async=False, is_background=is_background
        )
        self._endpoint = endpoint
        self.work_threads: weakref.WeakSet[threading.Thread] = weakref.WeakSet()
        # The newest lease of plain work in the background.
        self._lease: _lease.Lease | None = None
        self._work, self._pid, self._is_stopping = work, os.getpid(), False
        # Each leadership for `serve` to work under, with a future for its result. None ends it.
        self._turns: SimpleQueue[tuple[Leadership, Future[T]] | None] = SimpleQueue()
        # Set once the first connection has succeeded or failed, and once `task` has ended.
        self._tried, self._ended = threading.Event(), threading.Event()
        self._is_connected = False
        self._loop = asyncio.new_event_loop()
        # Cancelled if the caller is interrupted, after which `serve` reports no more outcomes.
        self._abandoned: asyncio.Future[None] = self._loop.create_future()
        self.task = self._loop.create_task(self._contend(endpoint))
        threading.Thread(target=self._run_loop, name="hustings.lease", daemon=True).start()

    def connect(self) -> None:
        self._tried.wait()
        if not self._is_connected:
            self.task.result()

    def serve(self) -> None:
        """Runs the work in this thread until `task` is done."""
        while (turn := self._turns.get()) is not None:
            assert callable(self._work), "jobs run in their own threads"
            lead, ended = turn
            _django.close_dead_connections()
            lease = lead._lease
            result = keeping_failure(lease, functools.partial(_call_work, self._work, lead))

            if lease.failure is not None and not isinstance(lease.failure, Exception):
                error = lease.failure
                if os.getpid() != self._pid or _is_orderly_exit(error):
                    lease.failure = None
                else:
                    ended.set_result(result)
                    # Wait for the release: the member counts no failure of a client that is leaving.
                    lead.sleep(math.inf)
                raise error
            if os.getpid() != self._pid:
                raise SystemExit("a forked child returned from the work: end it with os._exit")
            ended.set_result(result)

    def stop(self, wait: bool) -> None:
        # A second cancellation would not wait for the work.
        if not self._is_stopping:
            self._is_stopping = True
            self._endpoint.retire()
            if self._lease is not None and threading.current_thread() in self.work_threads:
                self._lease.finish()
            self._post(self.task.cancel)
        if wait and os.getpid() == self._pid:
            self._ended.wait()

    @contextlib.contextmanager
    def leaving_if_interrupted(self) -> Generator[None]:
        """Gives back the leadership in hand, and any that is on its way, if the block raises."""
        try:
            yield
        except BaseException:
            self.stop(wait=False)
            self._post(self._abandoned.cancel)
            self.stop(wait=True)
            raise

    def _post(self, callback: Callable[[], object]) -> None:
        # The loop is closed once `task` and the work have ended.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(callback)

    def _run_loop(self) -> None:
        with contextlib.closing(self._loop):
            self._loop.run_until_complete(asyncio.wait([self.task]))
            self._tried.set()
            self._ended.set()
            self._turns.put(None)
            # Work that has outlasted the drain limit.
            if overdue := asyncio.all_tasks(self._loop):
                self._loop.run_until_complete(asyncio.wait(overdue))

    async def _contend(self, endpoint: _connection.Endpoint) -> T:
        link = await endpoint.begin()
        self._is_connected = True
        self._tried.set()
        if endpoint.is_background:
            self.task.add_done_callback(_work.log_refusal)

        single_loop = self._work_in_thread if endpoint.is_background else self._pass_on
        return await _work.contend(
            endpoint.jobs or single_loop, endpoint, link, self._call_in_thread
        )

    async def _work_in_thread(self, lead: _leadership.Leadership) -> T:
        assert callable(self._work)
        self._lease = lead._lease
        call = functools.partial(_call_work, self._work, Leadership(lead._lease))
        return await self._in_new_thread("hustings.work", lead._lease, call)

    async def _call_in_thread(self, job: Job, attempt: _lease.Attempt) -> None:
        call = functools.partial(allowing_exit, _call_job, job, attempt)
        await self._in_new_thread(f"hustings.job.{job.name}", attempt, call)

    async def _in_new_thread[R](self, name: str, lease: _lease.Lease, call: Callable[[], R]) -> R:
        def work() -> R:
            self.work_threads.add(threading.current_thread())
            return call()

        ended = asyncio.wrap_future(start_thread(name, lease, work))
        # Cancellation cannot end a thread, and the work lasts until it does.
        while not ended.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([ended])
        return ended.result()

    async def _pass_on(self, lead: _leadership.Leadership) -> T:
        """Hands the leadership to the thread that runs `serve`, and waits for its work."""
        turn: Future[T] = Future()
        ended = asyncio.wrap_future(turn)
        self._turns.put((Leadership(lead._lease), turn))
        # Cancellation cannot end the thread's work, and leadership is not released before its end.
        either: list[asyncio.Future[Any]] = [ended, self._abandoned]
        while not ended.done():
            if self._abandoned.done():
                raise asyncio.CancelledError
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        return ended.result()


def _is_orderly_exit(error: BaseException) -> bool:
    """Outside the main thread, such an exception ends only the work, and the process lives on."""
    is_main = threading.current_thread() is threading.main_thread()
    return is_main and (isinstance(error, KeyboardInterrupt) or is_exit_status_0(error))


def _call_work[T](work: Callable[[Leadership], T], lead: Leadership) -> T:
    with traced(lead._lease):
        return check_result("the work", work(lead))


def _call_job(job: Job, attempt: _lease.Attempt) -> None:
    with traced(attempt):
        result = job._work(Leadership(attempt))
        if inspect.iscoroutine(result):
            result.close()
        if inspect.isawaitable(result):
            raise TypeError(f"the work of job {job.name!r} {NEEDS_BLOCKING}")
        check_result(f"the work of job {job.name!r}", result)
