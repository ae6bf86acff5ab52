"""The declaration of a job. This module checks types, and the member checks names and schedules."""

import functools
import inspect
import re
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any

from . import _blocking_leadership as blocking
from ._leadership import Leadership

ATTEMPTS_DEFAULT = 3
_UNIT_MS = {
    **dict.fromkeys(["ms", "msec"], 1),
    **dict.fromkeys(["s", "sec", "secs", "second", "seconds"], 1000),
    **dict.fromkeys(["m", "min", "mins", "minute", "minutes"], 60_000),
    **dict.fromkeys(["h", "hr", "hrs", "hour", "hours"], 3_600_000),
    **dict.fromkeys(["d", "day", "days"], 86_400_000),
    **dict.fromkeys(["w", "week", "weeks"], 604_800_000),
}
_DURATION_PART = r"([0-9]+(?:\.[0-9]+)?) *([a-z]+) *"

NEEDS_BLOCKING = "is an async function: use hustings.while_leader or hustings.leading"


class Job:
    """A named job. Pass a list of jobs in place of the work.

    Args:
        name: Identifies the job across releases: 1 to 64 letters, digits or `-_.:/`.
        work: Called as `work(lead)` for each attempt. An async function runs on the event loop. A
            plain one runs in a new thread, and gets a `hustings.blocking.Leadership`. A lambda or
            a callable object runs on the event loop, except under `hustings.blocking`.
        schedule: A period such as `"15m"`, or cron such as `"30 2 * * * Europe/Berlin"` or
            `"@daily"`. Without one, the job is continuous: it runs until `lead.stopping`.
        timeout: Seconds, a timedelta, or a text such as `"10m"`. It limits each attempt of a
            scheduled job, and the time between two calls of `lead.alive()` in a continuous one.
        attempts: How often a scheduled run may start; 1 means at most once. By default, it gives up
            at its third failure, and planned stops such as deploys do not count.
        retry_for: A duration, like `timeout`. A scheduled run is retried beyond its third attempt
            for this long after its first failure, but not past the next due time. Without it,
            the three attempts span at most ten minutes.
    """

    def __init__(
        self,
        name: str,
        work: Callable[[Leadership], Awaitable[object]] | Callable[[blocking.Leadership], object],
        schedule: str | None = None,
        timeout: float | timedelta | str | None = None,
        attempts: int | None = None,
        *,
        retry_for: float | timedelta | str | None = None,
    ) -> None:
        if not isinstance(name, str):
            raise TypeError(f"a job's name is {name!r}: pass a str, as in Job(name, work)")
        if schedule is not None and not isinstance(schedule, str):
            remedy = "pass a str such as '15m' or '30 2 * * *'"
            raise TypeError(f"the schedule of job {name!r} is {schedule!r}: {remedy}")
        _check_work(name, work)
        if attempts is not None:
            _check_attempts(name, attempts)

        self._name = name
        self._work: Callable[[Any], Any] = work
        self._schedule = None if schedule is None else " ".join(schedule.split())
        self._timeout_ms = None if timeout is None else _duration_ms(name, "timeout", timeout)
        self._attempts = attempts
        self._retry_for_ms: int | None = None
        if retry_for is not None:
            self._retry_for_ms = _duration_ms(name, "retry_for", retry_for)
            _check_retry_for(name, schedule, attempts)

    @property
    def name(self) -> str:
        """The job's name."""
        return self._name

    def __repr__(self) -> str:
        return f"Job({self._name!r}, schedule={self._schedule!r})"


def jobs_of(work: object, *, is_async: bool) -> tuple[Job, ...]:
    """Checks the argument of an entry point, and returns its jobs. Plain work has none."""
    if callable(work):
        if not is_async and _is_async(work):
            raise TypeError(
                "the work is an async function: use `await hustings.while_leader(work)`"
            )
        return ()

    if not isinstance(work, (list, tuple)):
        raise TypeError(f"the work is {work!r}: pass a function, or a list of hustings.Job")
    if not work:
        raise ValueError("the list of jobs is empty: pass at least one hustings.Job")

    for job in work:
        if not isinstance(job, Job):
            raise TypeError(f"the list of jobs contains {job!r}: pass hustings.Job(name, work)")
        if not is_async and _is_async(job._work):
            raise TypeError(f"the work of job {job.name!r} {NEEDS_BLOCKING}")
    return tuple(work)


def parse_duration_ms(text: str) -> float | None:
    """Reads a text such as `1h 30m`. Returns None if it is no duration."""
    text = text.strip().lower()
    if not re.fullmatch(f"(?:{_DURATION_PART})+", text):
        return None

    parts = re.findall(_DURATION_PART, text)
    if any(unit not in _UNIT_MS for _, unit in parts):
        return None
    return sum(float(count) * _UNIT_MS[unit] for count, unit in parts)


def is_plain(work: Callable[..., object]) -> bool:
    """Whether the work is a plain `def`, and no decorator of it is async.

    A lambda or a callable object is not: it often only passes arguments to an async function.
    """
    if _is_async(work):
        return False
    if isinstance(work, functools.partial):
        return is_plain(work.func)
    if wrapped := getattr(work, "__wrapped__", None):
        return is_plain(wrapped)
    return inspect.isroutine(work) and getattr(work, "__name__", "<lambda>") != "<lambda>"


def _is_async(work: Callable[..., object]) -> bool:
    while isinstance(work, functools.partial):
        work = work.func
    return inspect.iscoroutinefunction(work) or inspect.iscoroutinefunction(type(work).__call__)


def _check_work(name: str, work: object) -> None:
    """Finds the mistakes that would otherwise show only at the first due time."""
    subject = f"the work of job {name!r}"
    if not callable(work):
        raise TypeError(f"{subject} is {work!r}: pass a function, without calling it")
    if inspect.isgeneratorfunction(work) or inspect.isasyncgenfunction(work):
        raise TypeError(f"{subject} is a generator, so a call would not run it: remove its `yield`")

    try:
        signature = inspect.signature(work, follow_wrapped=False)
    except TypeError, ValueError, NameError:
        # Built-in functions have no signature, and an annotation may name what is not imported.
        return
    try:
        signature.bind(None)
    except TypeError as error:
        raise TypeError(f"{subject} must take one argument, `lead`: {error}") from None


def _check_attempts(name: str, attempts: object) -> None:
    problem = f"job {name!r} has {attempts!r} attempts: pass an int from 1 to {2**32 - 1}"
    if isinstance(attempts, bool) or not isinstance(attempts, int):
        raise TypeError(problem)
    if not 1 <= attempts < 2**32:
        raise ValueError(problem)


def _check_retry_for(name: str, schedule: str | None, attempts: int | None) -> None:
    if schedule is None:
        raise ValueError(
            f"job {name!r} is continuous, so it always starts again: remove its retry_for"
        )
    if attempts == 1:
        raise ValueError(
            f"job {name!r} has 1 attempt, so retry_for has no effect: remove one of them"
        )


def _duration_ms(name: str, option: str, value: object) -> int:
    remedy = "pass seconds above 0, a timedelta, a text such as '30s', or None"
    problem = f"the {option} of job {name!r} is {value!r}: {remedy}"
    if isinstance(value, str):
        ms = parse_duration_ms(value)
    elif isinstance(value, timedelta):
        ms = value.total_seconds() * 1000
    elif isinstance(value, (int, float)) and not isinstance(value, bool):
        ms = value * 1000
    else:
        raise TypeError(problem)

    if ms is None or not 0 < ms < 2**53:
        raise ValueError(problem)
    return max(round(ms), 1)
