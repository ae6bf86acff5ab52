"""The drivers for plain connections of sqlite3, psycopg and asyncpg."""

import contextlib
import functools
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any

from .._errors import HustingsError
from . import libpq, sql
from .driver import Driver, State, checking_mark, first_text
from .libpq import result_of

# The ids of the sqlite3 connections that a failed fence has made read-only.
_read_only: set[int] = set()


class Sqlite(Driver):
    is_postgres = False

    def __init__(self, db: Any) -> None:
        super().__init__(db)
        # Unless it is a bool, `isolation_level` decides.
        self._autocommit = db.autocommit

        if id(db) in _read_only:
            self._allow_writes()

    async def state(self) -> State:
        if not self.db.in_transaction:
            return State.IDLE
        if isinstance(self._autocommit, bool):
            return State.EXPLICIT if self._autocommit else State.IMPLICIT
        return State.EXPLICIT if self.db.isolation_level is None else State.IMPLICIT

    async def execute(self, statement: str, *parameters: object) -> int:
        named = {str(number): value for number, value in enumerate(parameters, 1)}
        return int(self.db.execute(statement, named).rowcount)

    async def fetch(self, statement: str) -> str | None:
        cursor = self.db.cursor()
        cursor.row_factory = None
        return first_text(cursor.execute(statement).fetchone())

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        if not self.db.in_transaction:
            self.db.execute("BEGIN IMMEDIATE")

        # `commit` and `rollback` do nothing on a connection with `autocommit=True`.
        try:
            yield
            self.db.execute("COMMIT")
        finally:
            if self.db.in_transaction:
                self.db.execute("ROLLBACK")
            if self._autocommit is False:
                self.db.execute("BEGIN")

    async def fail_transaction(self) -> None:
        # SQLite has no failed state. The caller gets an empty transaction that cannot write.
        if self.db.in_transaction:
            self.db.execute("ROLLBACK")
        self.db.execute("PRAGMA query_only = ON")
        _read_only.add(id(self.db))
        self.db.execute("BEGIN")
        self.db.execute("SAVEPOINT hustings_failed")

    def _allow_writes(self) -> None:
        """Undoes `fail_transaction`, once the caller has ended that transaction."""
        try:
            self.db.execute("ROLLBACK TO hustings_failed")
        except self.db.OperationalError:
            self.db.execute("PRAGMA query_only = OFF")
            _read_only.discard(id(self.db))


class _Postgres(Driver):
    knows_savepoints = False

    async def fail_transaction(self) -> None:
        # A new transaction has no savepoint through which the caller could recover.
        for statement in ("ROLLBACK", "BEGIN", sql.FAIL):
            await self.execute(statement)


class Asyncpg(_Postgres):
    is_async = True
    _check: str | None = None

    async def state(self) -> State:
        if self.db.is_in_transaction():
            # After a cancelled COMMIT, the status is outdated until the next answer.
            await self.db.execute("SHOW transaction_isolation")
        return State.EXPLICIT if self.db.is_in_transaction() else State.IDLE

    async def execute(self, statement: str, *parameters: object) -> int:
        tag = await self.db.execute(statement, *parameters)
        rows = tag.rpartition(" ")[2]
        return int(rows) if rows.isdecimal() else 0

    async def fetch(self, statement: str) -> str | None:
        return first_text(await self.db.fetchrow(statement))

    async def commit_at_once(self, query: str, statement: str) -> str | None:
        # asyncpg returns no rows from a text with several statements.
        result = await self.fetch(query)
        await self.execute(f"{query}; {statement}")
        return result

    async def execute_joined(self, statements: str) -> int:
        begin = "" if self.db.is_in_transaction() else "BEGIN; "
        return await self.execute(begin + statements)

    def lazy_transaction(self) -> AbstractAsyncContextManager[object]:
        # This is all that `start` does, apart from its round trip.
        transaction = self.db.transaction()
        transaction._state = type(transaction._state).STARTED
        transaction._connection._top_xact = transaction
        return self._ending(transaction)

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        transaction = self.db.transaction()
        try:
            await transaction.start()
        except BaseException:
            # A cancelled BEGIN still takes effect, and asyncpg still counts it. The next block
            # would join a transaction that nobody commits.
            with contextlib.suppress(Exception):
                self.db.terminate()
            raise

        async with self._ending(transaction):
            yield

    @contextlib.asynccontextmanager
    async def _ending(self, transaction: Any) -> AsyncIterator[None]:
        try:
            yield
            if self._check is not None:
                with checking_mark():
                    await self.db.execute(f"{self._check}; COMMIT")
        except BaseException:
            await self._roll_back(transaction)
            raise

        if self._check is None:
            await transaction.commit()
        else:
            # This is all that `commit` does, apart from its round trip.
            transaction._connection._top_xact = None

    async def _roll_back(self, transaction: Any) -> None:
        try:
            await transaction.rollback()
        except BaseException as error:
            # After a second cancellation, the next block would join a transaction that nobody commits.
            with contextlib.suppress(Exception):
                self.db.terminate()
            if not isinstance(error, Exception):
                raise

    def check_at_commit(self, statement: str) -> bool:
        # asyncpg does not show whether a transaction has failed, so it has no `reported_mark`.
        self._check = statement
        return True

    @contextlib.asynccontextmanager
    async def timing(self, record: Callable[[float], None]) -> AsyncIterator[None]:
        def logger(query: Any) -> None:
            record(query.elapsed)

        self.db.add_query_logger(logger)
        try:
            yield
        finally:
            # A pool takes a closed connection back, and refuses further calls.
            with contextlib.suppress(Exception):
                self.db.remove_query_logger(logger)


class Psycopg(_Postgres):
    """Serves both `Connection` and `AsyncConnection`."""

    def __init__(self, db: Any, cursor_class: str) -> None:
        super().__init__(db)
        self.is_async = cursor_class.startswith("Async")
        # Unlike psycopg's default cursor, a raw one accepts $1.
        self._cursor: Any = getattr(sys.modules["psycopg"], cursor_class, None)
        if self._cursor is None:
            raise HustingsError("this psycopg is too old: install version 3.2 or later")

    async def state(self) -> State:
        await self._sync_pipeline()
        if self.db.info.transaction_status.name not in ("INTRANS", "INERROR"):
            return State.IDLE
        if self.db.autocommit or self.db._num_transactions:
            return State.EXPLICIT
        return State.IMPLICIT

    async def execute(self, statement: str, *parameters: object) -> int:
        return int((await self._send(statement, parameters)).rowcount)

    async def fetch(self, statement: str) -> str | None:
        cursor = await self._send(statement, ())
        return first_text(await result_of(cursor.fetchone()))

    async def commit_at_once(self, query: str, statement: str) -> str | None:
        if self.db.autocommit and not self.db.pgconn.pipeline_status:
            return await self.fetch(f"{query}; {statement}")
        return await super().commit_at_once(query, statement)

    async def execute_joined(self, statements: str) -> int:
        if not self.db.pgconn.pipeline_status:
            return await libpq.execute_joined(self.db, statements)

        # A pipeline takes one statement at a time, and sends them together.
        *earlier, last = statements.split(";")
        return int((await self._send(last, (), earlier)).rowcount)

    def lazy_transaction(self) -> AbstractAsyncContextManager[object]:
        if self.db.pgconn.pipeline_status:
            return self.transaction()

        psycopg = sys.modules["psycopg"]
        transaction = (psycopg.AsyncTransaction if self.is_async else psycopg.Transaction)(self.db)
        transaction._get_enter_commands = tuple
        return _entered(transaction)

    def reported_mark(self) -> str | None:
        return None if self.db.pgconn.pipeline_status else libpq.reported_mark(self.db)

    async def _send(
        self, statement: str, parameters: tuple[object, ...], earlier: Sequence[str] = ()
    ) -> Any:
        psycopg = sys.modules["psycopg"]
        new_cursor = functools.partial(self._cursor, self.db, row_factory=psycopg.rows.tuple_row)
        cursor = new_cursor()
        try:
            # Preparing takes a round trip, and the text changes with each token and resource.
            for other in earlier:
                await result_of(new_cursor().execute(other, prepare=False))
            await result_of(cursor.execute(statement, parameters, prepare=False))
        except BaseException:
            # An error may arrive while a pipeline still sends. It aborts the later statements.
            with contextlib.suppress(psycopg.errors.PipelineAborted):
                await self._sync_pipeline()
            raise

        await self._sync_pipeline()
        return cursor

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        if await self.state() is State.IDLE:
            async with contextlib.AsyncExitStack() as stack:
                try:
                    await stack.enter_async_context(_entered(self.db.transaction()))
                except BaseException:
                    # As in asyncpg, a cancelled BEGIN leaves a transaction that nobody commits.
                    await result_of(self.db.close())
                    raise
                yield
            return

        try:
            yield
        except BaseException:
            try:
                await result_of(self.db.rollback())
            except BaseException as error:
                # The next block would commit this one's writes. The first error is the one to report.
                await result_of(self.db.close())
                if not isinstance(error, Exception):
                    raise
            raise
        await result_of(self.db.commit())

    @contextlib.asynccontextmanager
    async def guard(self, state: State) -> AsyncIterator[None]:
        # psycopg forbids `commit` and `rollback` in a transaction block. An idle connection got one.
        scope = contextlib.nullcontext() if state is State.IDLE else self.db.transaction()
        async with _entered(scope):
            yield

    async def _sync_pipeline(self) -> None:
        """In pipeline mode, results and errors arrive at the end of a nested pipeline."""
        if not self.db.closed and self.db.pgconn.pipeline_status:
            async with _entered(self.db.pipeline()):
                pass


@contextlib.asynccontextmanager
async def _entered(scope: Any) -> AsyncIterator[Any]:
    if hasattr(scope, "__aenter__"):
        async with scope as value:
            yield value
    else:
        with scope as value:
            yield value
