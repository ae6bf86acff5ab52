"""Reads what a suspended task is doing.

asyncio has no public interface for this, so all use of its internals is here. Another event loop,
such as uvloop, or another kind of future may lack them. These functions then find less.
"""

import asyncio
import concurrent.futures
import contextvars
import dataclasses
import gc
import inspect
import sys
from collections.abc import Iterator
from types import AsyncGeneratorType, CoroutineType, FrameType
from typing import Any

from ._errors import HustingsError


@dataclasses.dataclass(frozen=True)
class AnyioCall:
    """A call in one of AnyIO's threads. After a cancellation, AnyIO tells nobody of its end."""

    worker: Any
    result: asyncio.Future[Any]

    def is_running(self) -> bool:
        if not self.result.done():
            return True
        # Before AnyIO 4.9, an idle worker keeps the variables of its last call, which would then
        # seem to run for ever.
        if not getattr(getattr(self.worker, "queue", None), "unfinished_tasks", 0):
            return False

        # A busy worker may have gone on to another call, such as an HTTP request's.
        frame = sys._current_frames().get(self.worker.ident)
        while frame is not None:
            if _is_in_anyio(frame) and frame.f_locals.get("future") is self.result:
                return True
            frame = frame.f_back
        return False


def with_awaited(future: asyncio.Future[Any]) -> set[asyncio.Future[Any]]:
    """Returns the future and all that its cancellation should reach, unless they are done."""
    found = set()
    unvisited: list[object] = [future]
    while unvisited:
        candidate = unvisited.pop()
        if asyncio.isfuture(candidate) and not candidate.done() and candidate not in found:
            found.add(candidate)
            unvisited.extend(_awaited_by(candidate))
    return found


def is_cleaning_up(future: asyncio.Future[Any]) -> bool:
    """Whether a task is in a `finally`, `except` or `__aexit__` because of the loss."""
    # A suspended coroutine refers to the exception that it is handling.
    errors = [it for it in gc.get_referents(*_coroutines(future)) if _is(it, BaseException)]
    causes = [*errors, *(error.__context__ for error in errors)]
    return any(isinstance(cause, (asyncio.CancelledError, HustingsError)) for cause in causes)


def executor_calls(future: asyncio.Future[Any]) -> Iterator[concurrent.futures.Future[Any]]:
    """Finds the calls behind `to_thread` and `run_in_executor`, which outlast a cancellation."""
    # Django's `sync_to_async` awaits a shield, and keeps the call in a variable.
    variables = [it for frame in _frames(future) for it in frame.f_locals.values()]
    for wrapper in [future, *(it for it in variables if _is(it, asyncio.Future))]:
        for callback, _ in getattr(wrapper, "_callbacks", None) or ():
            cells = getattr(callback, "__closure__", None) or ()
            yield from (it for it in gc.get_referents(*cells) if _is(it, concurrent.futures.Future))


def anyio_calls(future: asyncio.Future[Any]) -> Iterator[AnyioCall]:
    """Finds the call behind `anyio.to_thread.run_sync`, and so FastAPI's `run_in_threadpool`."""
    for frame in filter(_is_in_anyio, _frames(future)):
        worker = frame.f_locals.get("worker")
        result = frame.f_locals.get("future")
        if hasattr(worker, "ident") and isinstance(result, asyncio.Future):
            yield AnyioCall(worker, result)


def pending_contexts() -> list[contextvars.Context]:
    """Returns the contexts of the running loop's timers, callbacks and other tasks."""
    loop = asyncio.get_running_loop()
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    handles = [*getattr(loop, "_scheduled", ()), *getattr(loop, "_ready", ())]
    pending = [*tasks, *(handle for handle in handles if not handle.cancelled())]
    return [it for it in gc.get_referents(*pending) if _is(it, contextvars.Context)]


def _awaited_by(future: asyncio.Future[Any]) -> Iterator[object]:
    yield getattr(future, "_fut_waiter", None)
    # The arguments of `gather`.
    yield from getattr(future, "_children", ())

    for frame in _frames(future):
        for variable in frame.f_locals.values():
            # A group that another task has entered is not this task's to cancel.
            if _is(variable, asyncio.TaskGroup) and variable._parent_task is future:
                yield from variable._tasks


def _coroutines(future: asyncio.Future[Any]) -> Iterator[Any]:
    """Yields a task's call stack: its coroutines and async generators."""
    step: object = future.get_coro() if isinstance(future, asyncio.Task) else None
    seen = set()
    while step is not None and id(step) not in seen:
        seen.add(id(step))
        if inspect.iscoroutine(step):
            yield step
            step = step.cr_await
        elif inspect.isasyncgen(step):
            yield step
            step = step.ag_await
        else:
            # `async for` and `__await__` put a wrapper in between.
            wrapped = gc.get_referents(step)
            step = next(
                (it for it in wrapped if _is(it, (CoroutineType, AsyncGeneratorType))), None
            )


def _frames(future: asyncio.Future[Any]) -> Iterator[FrameType]:
    for step in _coroutines(future):
        if frame := step.cr_frame if inspect.iscoroutine(step) else step.ag_frame:
            yield frame


def _is_in_anyio(frame: FrameType) -> bool:
    return frame.f_globals.get("__name__") == "anyio._backends._asyncio"


def _is(value: object, kind: type | tuple[type, ...]) -> bool:
    """Unlike `isinstance`, this does not make a lazy proxy of the application load its value."""
    return issubclass(type(value), kind)
