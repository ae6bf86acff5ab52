"""The errors of this package, and its logger."""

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


def describe(error: BaseException) -> str:
    """Returns the text that the member gets for a failure."""
    # The error of a TaskGroup only counts its causes. Python 3.11 added the class.
    if isinstance(error, getattr(builtins, "BaseExceptionGroup", ())):
        return describe(error.exceptions[0])  # type: ignore[attr-defined]

    try:
        return f"{type(error).__name__}: {error}"
    except Exception:  # noqa: BLE001 - a broken __str__ must not lose the report
        return type(error).__name__
