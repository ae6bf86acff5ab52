"""The errors of this package, and its logger."""

import logging
import re
import traceback
from collections.abc import Iterator

from ._secrets import without_passwords

log = logging.getLogger("hustings")

# How often a lasting fault is logged again, in seconds.
REMINDER_INTERVAL = 60.0
# The member keeps this much of an error.
ERROR_BYTES_MAX = 256
# SQLAlchemy appends a query's values, and PostgreSQL the row that has violated a constraint.
_QUERY_VALUES = re.compile(r"\n(\[parameters: |DETAIL:  (Key \(|Failing row )).*", re.DOTALL)
STAY_IN_WORK = (
    "Any timer, task or thread that it started runs on without leadership. Stay in the work "
    "until lead.stopping and then stop them, or use hustings.Job with a schedule"
)


class HustingsError(Exception):
    """The base class of this package's errors."""


class NoSocketError(HustingsError):
    """No member's socket is configured, or nothing answers on it."""


class RefusedError(HustingsError):
    """The member refuses this client, and trying again cannot help."""


class LeadershipLost(HustingsError):
    """The leadership has ended, and another process may lead. Let it propagate out of the work."""


def explain(error: Exception, cause: str) -> None:
    """Puts the cause before a library's message, where it survives the cut for the member."""
    if "_hustings_cause" in vars(error):
        return

    vars(error)["_hustings_cause"] = cause
    if error.args and isinstance(error.args[0], str):
        error.args = (f"{cause}: {error.args[0]}", *error.args[1:])


def describe(error: BaseException) -> str:
    """Returns the text that the member gets for a failure: the error, and then its causes."""
    error, *causes = _chain(error)
    name = type(error).__name__
    message = _message(error)
    if message is not None and (explained := _explained_cause(error)):
        prefix = "" if explained in message else f"{explained}. Then: "
        return f"{name}: {without_passwords(prefix)}{message}"

    text = name if message is None else f"{name}: {message}"
    root_at = 0
    for cause in causes:
        message = _message(cause)
        if message and message in text:
            root_at = text.rindex(message)
        else:
            text = text.removesuffix(": ") + ": "
            root_at = len(text)
            text += type(cause).__name__ + (f": {message}" if message else "")
    return _leaving_room(text[:root_at], text[root_at:])


def stack_trace(error: BaseException) -> str:
    return "".join(traceback.format_exception(type(error), error, error.__traceback__))


def _mask_traceback(record: logging.LogRecord) -> bool:
    """Masks the passwords in a record's traceback.

    Handlers may format the exception by themselves, so a record loses one whose message has a
    password, or is too long to be checked. Any other stays, because error trackers read it.
    """
    if not record.exc_info or (error := record.exc_info[1]) is None:
        return True

    text = stack_trace(error).rstrip()
    masked = without_passwords(text)
    if masked == text:
        return True

    if _has_password(traceback.TracebackException.from_exception(error)):
        record.msg, record.args = "%s\n%s", (record.getMessage(), masked)
        record.exc_info = None
    else:
        record.exc_text = masked
    return True


def _has_password(error: traceback.TracebackException) -> bool:
    """Checks the messages and notes of an error, its causes and its group, but no source line."""
    lines: list[str] = []
    waiting = [error]
    while waiting:
        error = waiting.pop()
        lines += error.format_exception_only()
        others = [error.__cause__, error.__context__, *(getattr(error, "exceptions", None) or [])]
        waiting += [other for other in others if other is not None]

    text = "".join(lines)
    return without_passwords(text) != text


log.addFilter(_mask_traceback)


def _chain(error: BaseException) -> Iterator[BaseException]:
    """Yields the error and the causes that its traceback shows, the root cause last."""
    seen = set()
    while True:
        # The error of a TaskGroup only counts its causes.
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        if id(error) in seen:
            return
        seen.add(id(error))
        yield error

        # A timeout is raised from a cancellation, which explains nothing.
        cause = error.__cause__ if error.__suppress_context__ else error.__context__
        if not isinstance(cause, Exception):
            return
        error = cause


def _message(error: BaseException) -> str | None:
    try:
        return without_passwords(_QUERY_VALUES.sub("", str(error)))
    except Exception:  # noqa: BLE001 - a broken __str__ must not lose the report
        return None


def _leaving_room(wrappers: str, root: str) -> str:
    """Cuts the wrapping errors, so that the root cause survives the cut for the member."""
    room = max(ERROR_BYTES_MAX // 3, ERROR_BYTES_MAX - len(root.encode(errors="replace")))
    encoded = wrappers.encode(errors="replace")
    if len(encoded) <= room:
        return wrappers + root

    gap = "…: "
    return encoded[: room - len(gap.encode())].decode(errors="ignore") + gap + root


def _explained_cause(error: BaseException | None) -> str | None:
    """The caller's own rollback can fail on the closed connection, and hide the first error."""
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        if cause := vars(error).get("_hustings_cause"):
            return str(cause)
        error = error.__cause__ or error.__context__
    return None
