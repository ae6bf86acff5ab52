"""The calls that seek leadership in this process. Only one of a member's clients leads at a time."""

import functools
import inspect
import threading
from collections.abc import Sequence

from ._errors import RefusedError, log
from ._job import Job
from ._system import after_fork

_REMEDY = (
    "Pass all work to one call, as a list: "
    "[hustings.Job(name, work), hustings.Job(name, work, schedule=...)]"
)

# The member and the work of each call.
_calls: dict[object, tuple[object, object]] = {}
_lock = threading.Lock()


def register(call: object, member: object, work: object, jobs: Sequence[Job]) -> None:
    """Raises if another call has other work, which would keep this one's from running."""
    declared = frozenset((job._name, job._schedule, _code_of(job._work)) for job in jobs)
    identity = declared or _code_of(work)
    with _lock:
        others = [other for key, other in _calls.copy().values() if key == member]
        if any(other != identity for other in others):
            raise RefusedError(
                "this process already seeks leadership for other work, and only one call leads at "
                f"a time. {_REMEDY}, or end the first call before this one"
            )
        _calls[call] = (member, identity)

    # An application that is set up twice looks like two closures for different work.
    if others and not jobs:
        log.warning(
            "this process already seeks leadership for the same function, and only one of the "
            "calls runs it at a time. %s",
            _REMEDY,
        )


def unregister(call: object) -> None:
    _calls.pop(call, None)


def _code_of(work: object) -> object:
    while isinstance(work, functools.partial):
        work = work.func
    function = inspect.unwrap(work) if callable(work) else work
    return getattr(function, "__code__", type(function))


def _forget_all() -> None:
    global _lock
    _lock = threading.Lock()
    _calls.clear()


after_fork(_forget_all)
