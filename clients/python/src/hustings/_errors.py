"""The errors of this package, and its logger."""

from __future__ import annotations

import builtins
import logging

log = logging.getLogger("hustings")

# How often a lasting fault is logged again, in seconds.
REMINDER_INTERVAL = 60.0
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
    """Returns the text that the member gets for a failure."""
    # The error of a TaskGroup only counts its causes. Python 3.11 added the class.
    if isinstance(error, getattr(builtins, "BaseExceptionGroup", ())):
        return describe(error.exceptions[0])  # type: ignore[attr-defined]

    try:
        message = str(error)
        if (cause := _explained_cause(error)) and cause not in message:
            message = f"{cause}. Then: {message}"
        return f"{type(error).__name__}: {message}"
    except Exception:  # noqa: BLE001 - a broken __str__ must not lose the report
        return type(error).__name__


def _explained_cause(error: BaseException | None) -> str | None:
    """The caller's own rollback can fail on the closed connection, and hide the first error."""
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        if cause := vars(error).get("_hustings_cause"):
            return str(cause)
        error = error.__cause__ or error.__context__
    return None
