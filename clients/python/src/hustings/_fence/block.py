"""The course of a fenced block: who commits it, what is retried, and what a failure undoes."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import threading
import time
from collections.abc import AsyncIterator, Iterator

from .._errors import HustingsError
from . import sql
from .claim import WAITS, Claim, FenceRefused
from .driver import Driver, State, broken_error, sqlstate
from .limits import TIMED_OUT, explaining_disconnects, explaining_timeouts

_NOT_SERIALIZABLE = "40001"
# No transaction, a failed transaction, and no such savepoint.
_MARK_IS_GONE = ("25P01", "25P02", "3B001")


@dataclasses.dataclass
class _Use:
    """The fenced calls in progress on one connection."""

    owner: object
    open_blocks: int = 0
    # The failure of a nested block's fence. The outer block raises it, even if it was caught.
    failure: BaseException | None = None


# By the connection's id, because some connections allow no weak reference.
_uses: dict[int, _Use] = {}


async def enter(driver: Driver, claim: Claim) -> None:
    with _using(driver) as use, explaining_timeouts(driver, claim):
        state = await driver.state()
        if use.open_blocks or state is State.EXPLICIT:
            raise HustingsError(
                "a transaction is already open on this connection, so `enter` cannot commit. "
                "Call it before you begin the transaction"
            )

        async with driver.transaction():
            may_have_written = state is State.IMPLICIT and await _may_have_written(driver)
            await claim.create_tables(driver)
            if may_have_written:
                await claim.lock(driver, can_retry=False)
                await claim.check(driver)

        # A transaction of its own can be retried, which it takes to end a frozen leader's session.
        if not may_have_written:
            async with await _begin(driver, claim, State.IDLE, is_empty=True):
                pass
        driver.forget_reads()


@contextlib.asynccontextmanager
async def transaction(driver: Driver, claim: Claim) -> AsyncIterator[None]:
    with _using(driver) as use, explaining_timeouts(driver, claim):
        state = State.EXPLICIT if use.open_blocks else await driver.state()
        if state is State.EXPLICIT:
            async with _join(driver, claim, use):
                yield
            return

        async with await _begin(driver, claim, state), explaining_disconnects(driver, claim):
            async with _body(driver, state, use):
                yield
            await _verify(driver, claim, use)


async def _may_have_written(driver: Driver) -> bool:
    if driver.has_unsent_writes() or not driver.is_postgres:
        return True
    return await driver.execute(sql.HAS_WRITTEN) == 1


async def _begin(
    driver: Driver, claim: Claim, state: State, *, is_empty: bool = False
) -> contextlib.AsyncExitStack:
    """Returns a fenced transaction, which commits when the result is exited."""
    # A retry would drop the earlier reads and writes of an implicit transaction.
    can_retry = state is State.IDLE and not driver.is_in_test_case()
    fresh_until = time.monotonic() + WAITS * claim.wait_max
    tries_left = WAITS

    while True:
        # A busy job could outdate each new snapshot, so in the end an older one has to do.
        is_early = time.monotonic() < fresh_until
        wants_fresh_snapshot = can_retry and is_early and not is_empty
        try:
            async with contextlib.AsyncExitStack() as stack:
                await stack.enter_async_context(driver.transaction())
                await claim.lock(driver, can_retry=can_retry)
                await claim.check(driver, wants_fresh_snapshot=wants_fresh_snapshot)
                return stack.pop_all()
        except Exception as error:
            code = sqlstate(error)
            if code == TIMED_OUT or not is_early:
                tries_left -= 1
            if not can_retry or not tries_left or code not in (TIMED_OUT, _NOT_SERIALIZABLE):
                raise


@contextlib.asynccontextmanager
async def _join(driver: Driver, claim: Claim, use: _Use) -> AsyncIterator[None]:
    is_outermost = not use.open_blocks
    if is_outermost:
        driver.refuse_savepoint()

    async with _failing_transaction(driver, use):
        await claim.lock(driver, can_retry=False)
        await claim.check(driver)
    if is_outermost:
        await driver.verify_no_savepoint(claim.resource)

    async with explaining_disconnects(driver, claim):
        try:
            async with _body(driver, State.EXPLICIT, use):
                yield
        except BaseException as error:
            is_ordinary = isinstance(error, Exception) and not isinstance(error, FenceRefused)
            if is_ordinary and await _undo(driver, claim, use):
                raise
            async with _failing_transaction(driver, use):
                raise

        async with _failing_transaction(driver, use):
            await _verify(driver, claim, use)


@contextlib.asynccontextmanager
async def _failing_transaction(driver: Driver, use: _Use) -> AsyncIterator[None]:
    """On an error, keeps the caller's transaction from committing, even if the error is caught."""
    try:
        yield
    except BaseException as error:
        if use.open_blocks:
            use.failure = error
        else:
            # PostgreSQL raises to fail a transaction, and a lost connection commits nothing either.
            with contextlib.suppress(Exception):
                await driver.fail_transaction()
        raise


@contextlib.asynccontextmanager
async def _body(driver: Driver, state: State, use: _Use) -> AsyncIterator[None]:
    await driver.execute(sql.MARK)
    use.open_blocks += 1
    try:
        async with driver.guard(state):
            yield
    finally:
        use.open_blocks -= 1


async def _undo(driver: Driver, claim: Claim, use: _Use) -> bool:
    """Rolls back the block's own writes. Returns whether the rest is still fit to commit."""
    with contextlib.suppress(Exception):
        await driver.execute(sql.UNDO)
        await _verify(driver, claim, use)
        return True
    return False


async def _verify(driver: Driver, claim: Claim, use: _Use) -> None:
    """Raises unless the fence has held throughout the block, and the transaction can commit."""
    if use.failure is not None:
        raise use.failure if isinstance(use.failure, Exception) else broken_error()

    try:
        await driver.execute(sql.RELEASE)
    except Exception as error:
        if sqlstate(error) in _MARK_IS_GONE or "no such savepoint" in str(error):
            raise broken_error() from error
        raise
    claim.refuse_ended_attempt()


@contextlib.contextmanager
def _using(driver: Driver) -> Iterator[_Use]:
    """Keeps a concurrent job from joining this one's transaction, and sharing its rollback."""
    new = _Use(_current_task_or_thread())
    use = _uses.setdefault(id(driver.db), new)
    if use.owner is not new.owner:
        raise HustingsError(
            "a fenced transaction of another task or thread is already open on this connection. "
            "Give each its own connection or session"
        )

    try:
        yield use
    finally:
        if not use.open_blocks:
            use.failure = None
        if use is new:
            del _uses[id(driver.db)]


def _current_task_or_thread() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return threading.current_thread()
