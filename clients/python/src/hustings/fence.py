"""Keeps former leaders from writing to SQLite or PostgreSQL.

For example:

    hustings.fence.enter(db, "orders", lead)  # before the first read
    orders = plan(db)  # slow work comes between transactions
    with hustings.fence.transaction(db, "orders", lead):
        save(db, orders)

`enter` and `transaction` take a connection of sqlite3, psycopg, SQLAlchemy or Django, or a
SQLAlchemy session. `enter_async` and `transaction_async` take their async forms, or a connection of
asyncpg. Under plain `hustings run`, leave out `lead`: the token then comes from `HUSTINGS_FENCE`.

The tables are those of the Rust library and the Node package, so all can write to one resource.

With SQLAlchemy:

- The drivers are psycopg, psycopg2, asyncpg, sqlite3 and aiosqlite.
- An `Engine`, the isolation level `AUTOCOMMIT` and a session with several engines are refused,
  because no single transaction would hold both the fence and the writes.
- The block flushes the session, including objects that were added before the block.
- A scoped session stands for another session in another task or app context. During the block,
  a commit of that other session raises.
- In tests that roll back an outer transaction, give the session
  `join_transaction_mode="create_savepoint"`. Nothing commits there, not even `enter`.

With Django:

- The block is an `atomic` block. `set_rollback(True)` undoes its writes without an error.
- An `on_commit` callback runs after the fence has ended. Its writes are refused once the lease has
  ended. Give it a block of its own if a pause just after that check must be harmless too. A
  `SELECT` counts as a read there.
- Both calls work in a `TestCase`.
"""

import contextlib
from collections.abc import AsyncIterator, Iterator
from typing import Any

from ._fence import block, lookup
from ._fence.claim import DEFAULT_WAIT_MAX, Claim, FenceRefused
from ._fence.driver import Blocking, finish
from ._leadership import BaseLeadership

__all__ = ["FenceRefused", "enter", "enter_async", "transaction", "transaction_async"]

# A union would name optional libraries, and one that is not installed makes it accept anything.
_Connection = Any
_AsyncConnection = Any


def enter(
    db: _Connection,
    resource: str,
    lead: BaseLeadership | None = None,
    *,
    wait_max: float = DEFAULT_WAIT_MAX,
) -> None:
    """Creates the fence's tables if they are missing, and commits an empty `transaction`.

    Call it before the work's first read. Until then a former leader can still write, and so
    complete a job that you have just read as open. It expires the objects of a session.

    Afterwards this attempt's transactions never create the tables in this database. If a migration
    drops them, those transactions are refused.

    Call it once for each attempt and resource. A tenant that has fence tables of its own needs its
    own call, with its search path.

    Raises:
        FenceRefused: Nothing was written, and the work must end.
        HustingsError: You have begun a transaction, so this call could not commit.
    """
    finish(block.enter(lookup.blocking_driver(db), Claim(resource, lead, wait_max, is_enter=True)))


@contextlib.contextmanager
def transaction(
    db: _Connection,
    resource: str,
    lead: BaseLeadership | None = None,
    *,
    wait_max: float = DEFAULT_WAIT_MAX,
    shared: bool = False,
) -> Iterator[None]:
    """Runs the block in a transaction, unless a newer leader has written to the resource.

    It commits at the end of the block, and rolls back on an exception. That includes a transaction
    which an earlier statement began implicitly. If you began one yourself, the block joins it, and
    the fence holds until you commit. Do not commit or roll back in the block.

    - Two spellings look implicit, so the block commits them: `begin()` without `with` on a
      SQLAlchemy `Connection`, and `BEGIN` without autocommit (in sqlite3, set
      `isolation_level=None`).
    - An exception in a joined block rolls back only that block, but a refusal fails the whole
      transaction. SQLite has no failed state, so a refusal makes a joined sqlite3 connection
      read-only until its next fenced call, or until `PRAGMA query_only = OFF`.
    - A transaction's first block raises inside a savepoint, such as a second `atomic()`, whose
      rollback would drop the fence. In SQLite, your own `SAVEPOINT` statement is not detected.
    - The block raises if you commit or roll back in it, or catch an error that has aborted the
      transaction. A `COMMIT` or `ROLLBACK` statement and sqlite3's methods are noticed only at the
      block's end, so with autocommit the writes in between are not fenced.

    Args:
        db: The connection or session through which the block writes.
        resource: A name that you choose for the data to protect.
        lead: The work's argument. Leave it out under plain `hustings run`.
        wait_max: In PostgreSQL, the seconds that a statement may wait for a lock, unless the
            session has a `lock_timeout`. The transaction may be idle for half of that. If you leave
            it out, the member's `tolerate_pauses` is added to both. The wait for the resource is
            three times that for a lock. SQLite waits for the `timeout` of the connection instead.
        shared: Lets the block run beside other shared ones. Use it for writes that do not depend on
            what the block reads. SQLite always has one writer.

    Raises:
        FenceRefused: Nothing of the transaction commits, and the work must end. A leadership or
            an attempt that has ended is refused whatever the tables say, also at the block's end.
    """
    fenced = block.transaction(lookup.blocking_driver(db), Claim(resource, lead, wait_max, shared))
    with lookup.scope_guard(db), Blocking(fenced):
        yield


async def enter_async(
    db: _AsyncConnection,
    resource: str,
    lead: BaseLeadership | None = None,
    *,
    wait_max: float = DEFAULT_WAIT_MAX,
) -> None:
    """`enter` for asyncpg, and for the async classes of psycopg and SQLAlchemy."""
    if (proxy := lookup.async_sqlalchemy(db)) is not None:
        await proxy.run_sync(enter, resource, lead, wait_max=wait_max)
    else:
        await block.enter(lookup.async_driver(db), Claim(resource, lead, wait_max, is_enter=True))


@contextlib.asynccontextmanager
async def transaction_async(
    db: _AsyncConnection,
    resource: str,
    lead: BaseLeadership | None = None,
    *,
    wait_max: float = DEFAULT_WAIT_MAX,
    shared: bool = False,
) -> AsyncIterator[None]:
    """`transaction` for asyncpg, and for the async classes of psycopg and SQLAlchemy."""
    claim = Claim(resource, lead, wait_max, shared)
    if (proxy := lookup.async_sqlalchemy(db)) is not None:
        from ._fence.sqlalchemy import InGreenlet

        driver = await proxy.run_sync(lookup.blocking_driver)
        with lookup.scope_guard(db):
            async with InGreenlet(proxy, block.transaction(driver, claim)):
                yield
    else:
        async with block.transaction(lookup.async_driver(db), claim):
            yield
