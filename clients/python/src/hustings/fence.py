"""Keeps former leaders from writing to SQLite or PostgreSQL.

For example:

    hustings.fence.enter(db, "orders", lead)  # before the first read
    orders = plan(db)  # slow work comes between transactions
    with hustings.fence.transaction(db, "orders", lead):
        save(db, orders)

`enter` and `transaction` take a connection of sqlite3 or psycopg. `enter_async` and
`transaction_async` take one of asyncpg, or psycopg's `AsyncConnection`. Under plain `hustings run`,
leave out `lead`: the token then comes from `HUSTINGS_FENCE`.

The tables and statements are those of the Rust library, so both can write to one resource.
"""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import TYPE_CHECKING, Any, NamedTuple, Union

from ._errors import HustingsError
from ._leadership import Attempt, BaseLeadership

if TYPE_CHECKING:
    import sqlite3

    import asyncpg
    import psycopg

    _Connection = Union[sqlite3.Connection, psycopg.Connection[Any]]
    _AsyncConnection = Union[
        psycopg.AsyncConnection[Any], asyncpg.Connection[Any], asyncpg.pool.PoolConnectionProxy[Any]
    ]

__all__ = ["FenceRefused", "enter", "enter_async", "transaction", "transaction_async"]

_TABLE = "CREATE TABLE IF NOT EXISTS raft_fence (resource TEXT PRIMARY KEY, newest BIGINT NOT NULL)"
_GROUP_TABLE = """CREATE TABLE IF NOT EXISTS raft_fence_group
(resource TEXT PRIMARY KEY, group_key BIGINT NOT NULL)"""
_POSTGRES_TABLES = f"""DO $$ BEGIN
  IF (SELECT count(*) FROM pg_tables WHERE schemaname = current_schema()
      AND tablename IN ('raft_fence', 'raft_fence_group')) < 2 THEN
    PERFORM pg_advisory_xact_lock(7527049296041895795); {_TABLE}; {_GROUP_TABLE};
  END IF;
END $$"""
_LIMITS = """SELECT set_config('statement_timeout', '{whole}ms', true),
set_config('idle_in_transaction_session_timeout', '{half}ms', true)"""
_LOCK = """SELECT
  CASE WHEN current_setting('transaction_timeout', true) IS NOT NULL
    THEN set_config('transaction_timeout', '{double}ms', true) END,
  CASE WHEN NOT pg_try_advisory_xact_lock(key) THEN (
    SELECT pg_terminate_backend(pid) FROM pg_locks JOIN pg_stat_activity USING (pid),
      LATERAL (SELECT (classid::bigint << 32 | objid::bigint) # key AS held) AS decoded
    WHERE locktype = 'advisory' AND objsubid = 1 AND granted
      AND datname = current_database() AND xact_start < now() - interval '{half}ms'
    GROUP BY pid HAVING bool_or(held = 0)
      AND bool_or(held BETWEEN greatest(1, token - 274877906944) AND token - 1)
  ) END,
  pg_advisory_xact_lock(key), pg_advisory_xact_lock(key # token)
FROM (SELECT hashtextextended($1::text, $2::bigint # 'raft_fence'::regclass::bigint) AS key,
  $3::bigint AS token) AS given"""
_BIND = """INSERT INTO raft_fence_group (resource, group_key) VALUES ($1, $2)
ON CONFLICT (resource) DO UPDATE SET group_key = excluded.group_key
WHERE raft_fence_group.group_key = excluded.group_key"""
_ENTER = """INSERT INTO raft_fence (resource, newest) SELECT resource, fence
FROM (SELECT CAST($1 AS TEXT) AS resource, CAST($2 AS BIGINT) AS fence) AS given
WHERE fence - COALESCE((SELECT newest FROM raft_fence WHERE resource = given.resource), 0)
  <= 274877906944
ON CONFLICT (resource) DO UPDATE SET newest = excluded.newest
WHERE raft_fence.newest <= excluded.newest"""
# The SQLSTATE of a statement timeout. The next attempt may end the session that held the lock.
_TIMED_OUT = "57014"
_RETRIES_LEFT = (2, 1, 0)


class FenceRefused(HustingsError):
    """A newer leader or another group has the resource. Let it propagate out of the work."""


def enter(
    db: _Connection, resource: str, lead: BaseLeadership | None = None, *, wait_max: float = 2.0
) -> None:
    """Creates the fence's tables if they are missing, and commits an empty `transaction`.

    Call it before the work's first read. Until then a former leader can still write, and so
    complete a job that you have just read as open.
    """
    begin = _driver(db)
    with begin(db, _table_steps(begin, wait_max)):
        pass
    with transaction(db, resource, lead, wait_max=wait_max):
        pass


@contextlib.contextmanager
def transaction(
    db: _Connection, resource: str, lead: BaseLeadership | None = None, *, wait_max: float = 2.0
) -> Iterator[None]:
    """Runs the block in a transaction, unless a newer leader has written to the resource.

    It commits at the end of the block, and rolls back on an exception. Do not commit in the block.

    Args:
        db: A connection on which no transaction is open.
        resource: A name that you choose for the data to protect.
        lead: The work's argument. Leave it out under plain `hustings run`.
        wait_max: In PostgreSQL, the seconds that a statement may take. The transaction may be idle
            for half of that. SQLite waits for the `timeout` of the connection instead.

    Raises:
        FenceRefused: Nothing was written, and the work must end. A job's attempt that was cancelled
            or has ended is refused too, also at the end of the block.
    """
    begin = _driver(db)
    steps = _fence_steps(begin, resource, lead, wait_max)
    for retries_left in _RETRIES_LEFT:
        has_entered = False
        try:
            with begin(db, steps):
                has_entered = True
                _refuse_ended_attempt(resource, lead)
                yield
                _refuse_ended_attempt(resource, lead)
            return
        except Exception as error:
            if has_entered or not retries_left or getattr(error, "sqlstate", "") != _TIMED_OUT:
                raise


async def enter_async(
    db: _AsyncConnection,
    resource: str,
    lead: BaseLeadership | None = None,
    *,
    wait_max: float = 2.0,
) -> None:
    """`enter` for asyncpg, and for psycopg's `AsyncConnection`."""
    begin = _async_driver(db)
    async with begin(db, _table_steps(begin, wait_max)):
        pass
    async with transaction_async(db, resource, lead, wait_max=wait_max):
        pass


@contextlib.asynccontextmanager
async def transaction_async(
    db: _AsyncConnection,
    resource: str,
    lead: BaseLeadership | None = None,
    *,
    wait_max: float = 2.0,
) -> AsyncIterator[None]:
    """`transaction` for asyncpg, and for psycopg's `AsyncConnection`."""
    begin = _async_driver(db)
    steps = _fence_steps(begin, resource, lead, wait_max)
    for retries_left in _RETRIES_LEFT:
        has_entered = False
        try:
            async with begin(db, steps):
                has_entered = True
                _refuse_ended_attempt(resource, lead)
                yield
                _refuse_ended_attempt(resource, lead)
            return
        except Exception as error:
            if has_entered or not retries_left or getattr(error, "sqlstate", "") != _TIMED_OUT:
                raise


class _Step(NamedTuple):
    sql: str
    parameters: tuple[object, ...] = ()
    # The meaning of no changed row.
    refusal: str | None = None

    def check(self, rows: int) -> None:
        if self.refusal is not None and rows != 1:
            raise FenceRefused(self.refusal)


def _table_steps(begin: object, wait_max: float) -> list[_Step]:
    if begin is _begin_sqlite3:
        return [_Step(_TABLE), _Step(_GROUP_TABLE)]
    return [_Step(_timed(_LIMITS, wait_max)), _Step(_POSTGRES_TABLES)]


def _fence_steps(
    begin: object, resource: str, lead: BaseLeadership | None, wait_max: float
) -> list[_Step]:
    token, group_key = _identity(lead)
    steps = []
    if begin is not _begin_sqlite3:
        steps += [
            _Step("SET TRANSACTION ISOLATION LEVEL READ COMMITTED"),
            _Step(_timed(_LIMITS, wait_max)),
            _Step(_timed(_LOCK, wait_max), (resource, group_key or 0, token)),
        ]
    refused = f"fence {token} was refused for {resource!r}"
    if group_key is not None:
        cause = "it belongs to another cluster or group. Use another resource name"
        steps.append(_Step(_BIND, (resource, group_key), f"{refused}: {cause}"))
    cause = "a newer leader has written, or the token is implausible. See the table raft_fence"
    return [*steps, _Step(_ENTER, (resource, token), f"{refused}: {cause}")]


def _refuse_ended_attempt(resource: str, lead: BaseLeadership | None) -> None:
    """The attempts of one leadership share its token, so the database cannot tell them apart."""
    if lead is not None and isinstance(lead._lease, Attempt) and lead._lease.is_lost:
        cause = f"{lead._lease} was cancelled or has ended"
        raise FenceRefused(f"fence {lead.fence} was refused for {resource!r}: {cause}")


def _timed(sql: str, wait_max: float) -> str:
    if not 0.002 <= wait_max <= 86_400:
        raise ValueError(f"wait_max is {wait_max!r}: pass seconds, from 0.002 to 86400")
    ms = round(wait_max * 1000)
    return sql.format(half=ms // 2, whole=ms, double=2 * ms)


def _identity(lead: BaseLeadership | None) -> tuple[int, int | None]:
    """Returns the token, and the group key if the group is known."""
    if isinstance(lead, BaseLeadership):
        return lead.fence, _group_key(lead._lease.grant["cluster"], lead._lease.grant["group"])
    if lead is not None:
        raise TypeError(f"lead is {lead!r}: pass the work's argument itself")
    token = os.environ.get("HUSTINGS_FENCE", "")
    if not token.isdecimal() or int(token) >= 2**63:
        cause = f"{token!r}, which is no fencing token" if token else "not set"
        remedy = "Pass the work's argument as `lead`, or start this program with `hustings run`"
        raise HustingsError(f"HUSTINGS_FENCE is {cause}. {remedy}")
    cluster, group = os.environ.get("HUSTINGS_CLUSTER"), os.environ.get("HUSTINGS_GROUP")
    return int(token), _group_key(cluster, group) if cluster and group else None


def _group_key(cluster: str, group: str) -> int:
    """The Rust library's `Fence::group_key`: FNV-1a, as a signed number."""
    key = 0xCBF29CE484222325
    for byte in cluster.encode() + b"\xff" + group.encode():
        key = (key ^ byte) * 0x100000001B3 % 2**64
    return key - 2**64 if key >= 2**63 else key


def _driver(db: Any) -> Callable[[Any, list[_Step]], AbstractContextManager[None]]:
    """Returns the function that begins a transaction on `db`, and runs the steps in it."""
    if _is(db, "sqlite3", "Connection"):
        return _begin_sqlite3
    if _is(db, "psycopg", "Connection"):
        return _begin_psycopg
    raise TypeError(
        f"db is a {type(db).__module__}.{type(db).__name__}: pass a Connection of sqlite3 or "
        "psycopg 3, or use enter_async and transaction_async"
    )


def _async_driver(db: Any) -> Callable[[Any, list[_Step]], AbstractAsyncContextManager[None]]:
    if _is(db, "asyncpg", "Connection"):
        return _begin_asyncpg
    if _is(db, "psycopg", "AsyncConnection"):
        return _begin_psycopg_async
    raise TypeError(
        f"db is a {type(db).__module__}.{type(db).__name__}: pass an asyncpg.Connection or a "
        "psycopg.AsyncConnection, or use enter and transaction"
    )


def _is(db: object, module: str, name: str) -> bool:
    """Imports nothing: the driver of a connection has been imported."""
    return isinstance(db, getattr(sys.modules.get(module), name, ()))


def _refuse_nesting(is_in_transaction: bool) -> None:
    """A nested transaction would neither commit at its end nor release its locks."""
    if is_in_transaction:
        raise HustingsError(
            "a transaction is already open on this connection. End it first, or connect with "
            "autocommit=True (sqlite3: isolation_level=None)"
        )


def _raw_cursor(db: Any, name: str) -> Any:
    """Unlike psycopg's default cursor, a raw one accepts $1."""
    _refuse_nesting(db.info.transaction_status.name in ("INTRANS", "INERROR"))
    if (cursor := getattr(sys.modules["psycopg"], name, None)) is None:
        raise HustingsError("this psycopg is too old: install version 3.2 or later")
    return cursor(db)


@contextlib.contextmanager
def _begin_sqlite3(db: Any, steps: list[_Step]) -> Iterator[None]:
    _refuse_nesting(db.in_transaction)
    # `commit` and `rollback` do nothing on a connection with `autocommit=True`.
    db.execute("BEGIN IMMEDIATE")
    try:
        for step in steps:
            named = {str(n): value for n, value in enumerate(step.parameters, 1)}
            step.check(db.execute(step.sql, named).rowcount)
        yield
        db.execute("COMMIT")
    finally:
        if db.in_transaction:
            db.execute("ROLLBACK")


@contextlib.contextmanager
def _begin_psycopg(db: Any, steps: list[_Step]) -> Iterator[None]:
    with _raw_cursor(db, "RawCursor") as cursor, db.transaction():
        for step in steps:
            step.check(cursor.execute(step.sql, step.parameters).rowcount)
        yield


@contextlib.asynccontextmanager
async def _begin_psycopg_async(db: Any, steps: list[_Step]) -> AsyncIterator[None]:
    async with _raw_cursor(db, "AsyncRawCursor") as cursor, db.transaction():
        for step in steps:
            step.check((await cursor.execute(step.sql, step.parameters)).rowcount)
        yield


@contextlib.asynccontextmanager
async def _begin_asyncpg(db: Any, steps: list[_Step]) -> AsyncIterator[None]:
    _refuse_nesting(db.is_in_transaction())
    async with db.transaction():
        for step in steps:
            step.check(int(await db.execute(step.sql, *step.parameters) == "INSERT 0 1"))
        yield
