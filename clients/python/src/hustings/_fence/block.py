"""Runs a fenced block, the body of `with transaction(...)`, in a new transaction or the caller's.

This module decides who commits it, what is retried, and what a failure undoes.

The *mark* is a savepoint that is set together with the fence. If it is gone when the block ends,
the block has ended or failed the transaction, and the fence no longer holds.
"""

import asyncio
import contextlib
import dataclasses
import threading
import time
from collections.abc import AsyncIterator

from .._errors import HustingsError, log
from . import sql
from .claim import TIMED_OUT, WAITS, Claim, FenceRefused, Restart
from .driver import Driver, State, broken_error, checking_mark, sqlstate
from .limits import explaining_disconnects, explaining_timeouts, is_disconnect

# A failure to serialize, and a deadlock.
_CONFLICTS = ("40001", "40P01")


@dataclasses.dataclass
class _Use:
    """The fenced calls in progress on one connection."""

    owner: object
    claim: Claim
    open_blocks: int = 0
    has_nested: bool = False
    # The failure of a nested block's fence. The outer block raises it, even if it was caught.
    failure: BaseException | None = None


# By the connection's id, because some connections allow no weak reference.
_uses: dict[int, _Use] = {}


async def enter(driver: Driver, claim: Claim) -> None:
    async with _using(driver, claim) as use, explaining_timeouts(driver, claim):
        state = await driver.state()
        if use.open_blocks or state is State.EXPLICIT:
            raise HustingsError(
                "a transaction is already open on this connection, so `enter` cannot commit. "
                "Call it before you begin the transaction"
            )

        if not driver.has_advisory_locks():
            async with driver.transaction():
                await claim.create_tables(driver)
                await claim.open(driver, is_new=False)
        elif state is State.IDLE or not await _commit_implicit(driver, claim):
            await _enter_with_retries(driver, claim)
        claim.record_entry()
        driver.forget_reads()


@contextlib.asynccontextmanager
async def transaction(driver: Driver, claim: Claim) -> AsyncIterator[None]:
    async with _using(driver, claim) as use, explaining_timeouts(driver, claim):
        state = State.EXPLICIT if use.open_blocks else await driver.state()
        if state is State.EXPLICIT:
            async with _join(driver, claim, use):
                yield
            return

        # A shared block's last statement notices a lost fence without a savepoint.
        has_mark = state is not State.IDLE or not _is_deferred(driver, claim)
        async with await _begin(driver, claim, state), explaining_disconnects(driver, claim):
            short = claim.taken_by
            is_marked = short is not None and short.has_mark
            began = time.monotonic()
            async with _body(driver, state, use, has_mark and not is_marked):
                yield

            # Only a round trip of its own tells the mark from a nested block's, and the idle limit
            # from a failed commit.
            is_simple = not use.has_nested and time.monotonic() - began < claim.idle_max
            if short is not None and is_marked and has_mark and is_simple:
                has_mark = not (short.sees_mark(driver) or driver.check_at_commit(sql.RELEASE))
            await _verify(driver, claim, use, has_mark)
        claim.record_key()


def open_claim(driver: Driver) -> Claim:
    """Returns the claim of the outermost call that is in progress on the connection."""
    return _uses[id(driver.db)].claim


def is_in_block(driver: Driver) -> bool:
    use = _uses.get(id(driver.db))
    return use is not None and use.open_blocks > 0


def _is_deferred(driver: Driver, claim: Claim) -> bool:
    """Whether the token is checked again after the block, as for a shared one on PostgreSQL."""
    return claim.is_shared and driver.has_advisory_locks()


async def _commit_implicit(driver: Driver, claim: Claim) -> bool:
    """Commits the open transaction. Returns whether it had writes, and so was fenced."""
    async with driver.transaction():
        has_written = driver.has_unsent_writes() or await driver.execute(sql.HAS_WRITTEN) == 1
        if has_written:
            await claim.open(driver, is_new=False)
    return has_written


async def _enter_with_retries(driver: Driver, claim: Claim) -> None:
    retries = _Retries(claim, after_disconnect=driver.reconnects)
    while True:
        try:
            return await claim.enter(driver)
        except Exception as error:
            if not retries.allows(error):
                raise


async def _begin(driver: Driver, claim: Claim, state: State) -> contextlib.AsyncExitStack:
    """Returns a fenced transaction, which commits when the result is exited."""
    # A retry would drop the earlier reads and writes of an implicit transaction.
    is_new = state is State.IDLE and not driver.is_in_test_case()
    retries = _Retries(claim, after_disconnect=False)

    while True:
        try:
            async with contextlib.AsyncExitStack() as stack:
                short = claim.short_path(driver, is_new=is_new)
                is_lazy = short is not None and short.is_at_once
                scope = driver.lazy_transaction() if is_lazy else driver.transaction()
                await stack.enter_async_context(scope)

                # Early tries fail if their snapshot misses a block that they have waited for. A
                # busy job could outdate each new snapshot, so later tries accept an older one.
                rewrites = is_new and retries.is_early()
                if short is None or not await claim.take(driver, short, rewrites):
                    await claim.open(driver, is_new=is_new, rewrites=rewrites)
                return stack.pop_all()
        except Exception as error:
            if not is_new or not retries.allows(error):
                raise


class _Retries:
    """Decides whether to take the fence again, in a transaction without the user's statements."""

    def __init__(self, claim: Claim, *, after_disconnect: bool) -> None:
        self._deadline = time.monotonic() + WAITS * claim.lock_max
        self._after_disconnect = after_disconnect
        self._tries_left = WAITS

    def is_early(self) -> bool:
        return time.monotonic() < self._deadline

    def allows(self, error: Exception) -> bool:
        if isinstance(error, Restart):
            return True

        # An early timeout is the session's own.
        code = sqlstate(error)
        if self.is_early() and code in (TIMED_OUT, *_CONFLICTS):
            return True

        self._tries_left -= 1
        may_reconnect = self._after_disconnect and is_disconnect(error)
        return (code in _CONFLICTS or may_reconnect) and self._tries_left > 0


@contextlib.asynccontextmanager
async def _join(driver: Driver, claim: Claim, use: _Use) -> AsyncIterator[None]:
    is_outermost = not use.open_blocks
    if is_outermost:
        driver.refuse_savepoint()
    else:
        use.has_nested = True

    async with _failing_transaction(driver, use):
        # The check for a savepoint around a shared block needs what only the long path records.
        may_be_short = is_outermost and not claim.is_shared
        short = claim.short_path(driver, is_new=False) if may_be_short else None
        if short is None or not await claim.take(driver, short):
            await claim.open(driver, is_new=False)
    if is_outermost and not claim.is_shared:
        await claim.verify_no_savepoint(driver)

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
    if is_outermost and claim.is_shared:
        await claim.verify_no_savepoint(driver)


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
async def _body(
    driver: Driver, state: State, use: _Use, has_mark: bool = True
) -> AsyncIterator[None]:
    if has_mark:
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


async def _verify(driver: Driver, claim: Claim, use: _Use, has_mark: bool = True) -> None:
    """Raises unless the fence has held throughout the block, and the transaction can commit."""
    if use.failure is not None:
        raise use.failure if isinstance(use.failure, Exception) else broken_error()

    with checking_mark():
        if has_mark:
            await driver.execute(sql.RELEASE)
        if _is_deferred(driver, claim):
            await claim.close(driver)
    claim.confirm_lease()


@contextlib.asynccontextmanager
async def _using(driver: Driver, claim: Claim) -> AsyncIterator[_Use]:
    """Keeps a concurrent job from joining this one's transaction, and sharing its rollback."""
    new = _Use(_current_task_or_thread(), claim)
    if id(driver.db) not in _uses:
        _warn_if_nested(new)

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


def _warn_if_nested(inner: _Use) -> None:
    """Refusing it would be wrong if the connections lead to different databases."""
    for outer in _uses.copy().values():
        if outer.owner is inner.owner and outer.claim.resource == inner.claim.resource:
            log.warning(
                "a block inside the fenced block of %r uses another connection, and can wait for "
                "it in vain. Pass the outer block's connection or session",
                inner.claim.resource,
            )


def _current_task_or_thread() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return threading.current_thread()
