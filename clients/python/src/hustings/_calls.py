"""The calls that seek leadership in this process. Only one of a member's clients leads at a time."""

import threading
from collections.abc import Sequence
from types import BuiltinMethodType, MethodType

from ._errors import RefusedError
from ._job import Job
from ._system import after_fork

_REMEDY = (
    "Pass all work to one call, as a list: "
    "[hustings.Job(name, work), hustings.Job(name, work, schedule=...)]"
)

# The function of each job by its name and schedule, or that of plain work under None.
type _Functions = dict[tuple[str, str | None] | None, object]

# The member and the work of each call.
_calls: dict[object, tuple[object, _Functions]] = {}
_lock = threading.Lock()


def register(call: object, member: object, work: object, jobs: Sequence[Job]) -> None:
    """Raises if another call has other work, which would keep this one's from running."""
    functions: _Functions = {(job._name, job._schedule): job._work for job in jobs} or {None: work}
    with _lock:
        others = [other for key, other in _calls.copy().values() if key == member]
        if not all(_is_same_work(other, functions) for other in others):
            raise RefusedError(
                "this process already seeks leadership for other work, and only one call leads at "
                f"a time. {_REMEDY}, or end the first call before this one"
            )
        _calls[call] = (member, functions)


def unregister(call: object) -> None:
    _calls.pop(call, None)


def _is_same_work(first: _Functions, second: _Functions) -> bool:
    return first.keys() == second.keys() and all(_is_same(first[it], second[it]) for it in first)


def _is_same(first: object, second: object) -> bool:
    # Each access to a method makes a new object. Other callables may be equal by value and still do
    # different work, as two dataclasses that each hold an empty list.
    if isinstance(first, (MethodType, BuiltinMethodType)):
        return first == second
    return first is second


def _forget_all() -> None:
    global _lock
    _lock = threading.Lock()
    _calls.clear()


after_fork(_forget_all)
