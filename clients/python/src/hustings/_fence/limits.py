"""Puts an explanation before the message of a PostgreSQL timeout or lost connection.

It names the fence's `wait_max` if that has caused the error, or the session whose row locks have
(a `Blocker`). The errors keep their types and codes.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator

from .._errors import HustingsError, explain
from .._lease import Blocker
from .claim import LOCK_TIMED_OUT, TIMED_OUT, Claim
from .driver import Driver, State, sqlstate

# The SQLSTATEs of idle_in_transaction_session_timeout and pg_terminate_backend.
_IDLE_TIMED_OUT = "25P03"
_TERMINATED = "57P01"
_LAG_INTERVAL = 0.02
# asyncpg makes this code up when the socket closes.
_NO_CONNECTION = "08003"
_CLOSED_ERRORS = (
    "OperationalError",
    "InterfaceError",
    "InternalError",
    "InternalClientError",
    "PendingRollbackError",
)


@contextlib.asynccontextmanager
async def explaining_timeouts(driver: Driver, claim: Claim) -> AsyncIterator[None]:
    """Handles the errors in which the server has named a timeout, and a blocked event loop."""
    lag = _LoopLag(claim.idle_max) if driver.is_async and driver.is_postgres else None
    started = time.monotonic()
    try:
        yield
    except Exception as error:
        code = sqlstate(error)
        # A timeout that comes before the fence's is the application's own.
        elapsed = time.monotonic() - started
        if code == _IDLE_TIMED_OUT and elapsed >= claim.idle_max:
            _blame_idling(error, claim)
        elif code in (TIMED_OUT, LOCK_TIMED_OUT):
            await _explain_timeout(error, driver, claim, elapsed)
        elif lag and lag.has_exceeded_limit() and _is_unexplained_disconnect(error):
            _blame_idling(error, claim, "Do not block the event loop")
        raise
    finally:
        if lag:
            lag.stop()


@contextlib.asynccontextmanager
async def explaining_disconnects(driver: Driver, claim: Claim) -> AsyncIterator[None]:
    """psycopg2 and asyncpg drop the server's reason, so only the idle time rules out an outage."""
    idle = _IdleTime()
    timing = driver.timing(idle.record_statement) if driver.has_advisory_locks() else None
    if timing is None:
        yield
        return

    try:
        async with timing:
            yield
    except Exception as error:
        # asyncpg does not log the statement during which its connection closed.
        if _NO_CONNECTION not in (sqlstate(error), sqlstate(error.__context__ or error)):
            idle.record_statement(0)

        # If the driver's error was caught, the block raises its own.
        has_ended = _is_unexplained_disconnect(error) or type(error) is HustingsError
        if has_ended and idle.longest >= claim.idle_max:
            _blame_idling(error, claim)
        raise


class _IdleTime:
    def __init__(self) -> None:
        self._since = time.monotonic()
        self.longest = 0.0

    def record_statement(self, seconds: float) -> None:
        now = time.monotonic()
        self.longest = max(self.longest, now - seconds - self._since)
        self._since = now


class _LoopLag:
    """While another task blocks the event loop, the server is idle although a statement is awaited."""

    def __init__(self, limit: float) -> None:
        self._limit = limit
        self._has_exceeded = False
        self._ticked_at = time.monotonic()
        self._timer = asyncio.get_running_loop().call_soon(self._tick)

    def has_exceeded_limit(self) -> bool:
        return self._has_exceeded or time.monotonic() - self._ticked_at >= self._limit

    def stop(self) -> None:
        self._timer.cancel()

    def _tick(self) -> None:
        self._has_exceeded = self.has_exceeded_limit()
        self._ticked_at = time.monotonic()
        self._timer = asyncio.get_running_loop().call_later(_LAG_INTERVAL, self._tick)


def _is_unexplained_disconnect(error: Exception) -> bool:
    code = sqlstate(error)
    return code == _NO_CONNECTION or (code is None and type(error).__name__ in _CLOSED_ERRORS)


def is_disconnect(error: Exception) -> bool:
    return sqlstate(error) in (_IDLE_TIMED_OUT, _TERMINATED) or _is_unexplained_disconnect(error)


async def _explain_timeout(error: Exception, driver: Driver, claim: Claim, elapsed: float) -> None:
    # The fence's own wait names its cause, and a cancellation is the application's.
    headline = str(error).partition("\n")[0]
    if "the fence of" in headline or "user request" in headline:
        return

    blocker = None
    with contextlib.suppress(Exception):
        in_transaction = await driver.state() is not State.IDLE
        blockers = await claim.find_blockers(driver, in_transaction=in_transaction)
        blocker = _blocker_of(error, blockers)

    if blocker:
        explain(error, f"a statement timed out, and {blocker}")
    elif sqlstate(error) == LOCK_TIMED_OUT and elapsed >= claim.lock_max:
        remedy = "Shorten the transaction that holds it, set a longer lock_timeout"
        _blame(error, claim, f"a statement waited too long for a lock. {remedy}")


def name_blocker(error: Exception, blockers: list[Blocker]) -> None:
    """Explains the timeout of a statement outside a block, if `enter` saw locks on its table."""
    has_timed_out = sqlstate(error) in (TIMED_OUT, LOCK_TIMED_OUT)
    if has_timed_out and (blocker := _blocker_of(error, blockers)):
        explain(error, f"seen at the fence: {blocker}")


def _blocker_of(error: BaseException, blockers: list[Blocker]) -> str | None:
    context = _context(error)
    return next((it.description for it in blockers if it.table in context), None)


def _context(error: BaseException | None) -> str:
    """The server's context, which names the table of a row that the statement has waited for."""
    # SQLAlchemy wraps an error of asyncpg twice.
    for _ in range(3):
        if context := getattr(getattr(error, "diag", error), "context", None):
            return str(context)
        error = error and error.__cause__
    return ""


def _blame_idling(
    error: Exception, claim: Claim, remedy: str = "Do slow work outside the block"
) -> None:
    cause = f"the transaction was idle for over {claim.idle_max:g} s, which closes its connection"
    _blame(error, claim, f"{cause}. {remedy}")


def _blame(error: Exception, claim: Claim, advice: str) -> None:
    if claim.has_default_limits:
        limit, remedy = "its default limits", f"raise wait_max above {2 * claim.idle_max:g}"
    else:
        limit, remedy = f"wait_max={claim.wait_max:g}", "raise wait_max"
    explain(error, f"the fence of {claim.resource!r} has {limit}, and {advice}, or {remedy}")
