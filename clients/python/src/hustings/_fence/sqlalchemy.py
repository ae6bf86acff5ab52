"""The drivers for SQLAlchemy's connections and sessions."""

import contextlib
import re
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager
from typing import Any

from sqlalchemy import Connection, event, text
from sqlalchemy.exc import UnboundExecutionError
from sqlalchemy.orm import SessionTransactionOrigin

from .._errors import HustingsError
from . import libpq, sql
from .driver import Driver, State, broken_error, finish, first_text, savepoint_error
from .raw import Asyncpg

_ONE_ENGINE = (
    "a fence protects one database, and this session has several binds or no default one. "
    "Use a Session(engine) for the fenced writes"
)


class ConnectionDriver(Driver):
    reconnects = True

    def __init__(self, db: Any) -> None:
        super().__init__(db)
        dialect = self._bind().dialect.name
        if dialect not in ("postgresql", "sqlite"):
            raise TypeError(f"db uses {dialect}: the fence needs PostgreSQL or SQLite")
        self.is_postgres = dialect == "postgresql"
        self.is_async = self._bind().dialect.is_async
        self._is_asyncpg = self._bind().dialect.driver == "asyncpg"
        self.joins_statements = self._is_asyncpg or "psycopg" in self._bind().dialect.driver
        self._unfinished_statements = 0

    async def state(self) -> State:
        if not self.db.in_transaction():
            return State.IDLE
        # A connection does not record whether `begin` was called by the user or by autobegin.
        if _is_in_with(self.db) or self.db.in_nested_transaction():
            return State.EXPLICIT
        return State.IMPLICIT

    async def execute(self, statement: str, *parameters: object) -> int:
        result = self._send(statement, parameters)
        return len(result.all()) if result.returns_rows else int(result.rowcount)

    async def fetch(self, statement: str) -> str | None:
        return first_text(self._send(statement, ()).first())

    async def execute_joined(self, statements: str) -> int:
        """SQLAlchemy would prepare the text, or return its first result, so this goes around it."""
        connection = self._connection()
        self._require_transaction(connection)
        adapter = connection.connection.dbapi_connection

        try:
            if self._is_asyncpg:
                return int(adapter.run_async(lambda _: _execute_with_asyncpg(adapter, statements)))
            if self.is_async:
                return int(adapter.run_async(lambda db: libpq.execute_joined(db, statements)))
            return await libpq.execute_joined(adapter, statements)
        except BaseException as error:
            # This wraps the error, and discards the connection after a loss or a cancellation.
            connection._handle_dbapi_exception(error, statements, None, None, None)
            raise

    def reported_mark(self) -> str | None:
        connection = self._connection()
        if connection.invalidated:
            return None

        db = connection.connection.driver_connection
        if not self._is_asyncpg:
            return libpq.reported_mark(db)

        # asyncpg does not show whether a transaction has failed, so `timing` counts the statements.
        if self._unfinished_statements or db.is_closed() or db._protocol._is_cancelling():
            return None
        return getattr(db.get_settings(), sql.REPORTED_SETTING, None)

    def _send(self, statement: str, parameters: tuple[object, ...]) -> Any:
        connection = self._connection()
        self._require_transaction(connection)

        named = {f"p{number}": value for number, value in enumerate(parameters, 1)}
        return connection.execute(
            text(re.sub(r"\$(\d)", r"(:p\1)", statement)),
            named,
            execution_options={"stream_results": False, "yield_per": None},
        )

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        if not self.db.in_transaction():
            self.db.begin()

        try:
            yield
            self.db.commit()
        except BaseException:
            with contextlib.suppress(Exception):
                self.db.rollback()
            raise

    async def fail_transaction(self) -> None:
        # SQLAlchemy refuses further statements until the caller's `with` has ended.
        self.db.rollback()

    @contextlib.asynccontextmanager
    async def guard(self, state: State) -> AsyncIterator[None]:
        transaction = self.db.get_transaction()
        with _listening(self._connection(), "commit", _refuse_commit):
            yield
        if self.db.get_transaction() is not transaction:
            raise broken_error()

    @contextlib.asynccontextmanager
    async def timing(self, record: Callable[[float], None]) -> AsyncIterator[None]:
        started: float | None = None

        def start(*_: object) -> None:
            nonlocal started
            # A statement that has failed gets no event for its end.
            end()
            started = time.monotonic()
            self._unfinished_statements += 1

        def succeed(*_: object) -> None:
            self._unfinished_statements -= 1
            end()

        def end(*_: object) -> None:
            nonlocal started
            if started is not None:
                record(time.monotonic() - started)
            started = None

        connection = self._connection()
        try:
            with (
                _listening(connection, "before_cursor_execute", start),
                _listening(connection, "after_cursor_execute", succeed),
            ):
                yield
        finally:
            end()

    def refuse_savepoint(self) -> None:
        if self.db.in_nested_transaction():
            raise savepoint_error()

    def _bind(self) -> Any:
        return self.db

    def _connection(self) -> Any:
        return self.db

    def _require_transaction(self, connection: Any) -> None:
        """SQLAlchemy's `begin` sends nothing, and relies on the driver to begin."""
        pooled = connection.connection
        autocommits = getattr(pooled.dbapi_connection, "autocommit", None) is True
        needs_begin = not self.is_postgres and not pooled.driver_connection.in_transaction
        if autocommits or (needs_begin and pooled.dbapi_connection.isolation_level is None):
            raise HustingsError(
                "this connection is in AUTOCOMMIT mode, where a fence would protect nothing. "
                "Use an engine with another isolation_level for the fenced writes"
            )

        if needs_begin:
            connection.exec_driver_sql("BEGIN IMMEDIATE")


class SessionDriver(ConnectionDriver):
    async def state(self) -> State:
        if self._is_in_connections_transaction():
            if _is_in_with(self._bind()):
                return State.EXPLICIT
            raise HustingsError(
                "this session cannot commit, because its connection began the transaction. Use "
                '`with connection.begin()`, or in tests join_transaction_mode="create_savepoint"'
            )

        transaction = self.db.get_transaction()
        if transaction is None:
            return State.IDLE
        is_autobegun = transaction.origin is SessionTransactionOrigin.AUTOBEGIN
        if is_autobegun and not self.db.in_nested_transaction():
            return State.IMPLICIT
        return State.EXPLICIT

    async def fail_transaction(self) -> None:
        self.db.rollback()
        if _is_in_with(self.db) or _is_in_with(self._bind()):
            return

        # After a bare `begin()`, later writes would begin anew, and the caller would commit them.
        failed = self.db.begin()

        def refuse_commit(session: Any) -> None:
            if session.get_transaction() is failed:
                raise HustingsError("the fence of this transaction has failed: roll it back")

        event.listen(self.db, "before_commit", refuse_commit)

    @contextlib.asynccontextmanager
    async def guard(self, state: State) -> AsyncIterator[None]:
        with (
            _listening(self.db, "before_commit", _refuse_session_commit),
            _listening(self.db, "after_begin", self._refuse_other_engines),
        ):
            async with super().guard(state):
                # The session's own savepoint also drops the objects of a failed block.
                is_joined = state is State.EXPLICIT
                with self.db.begin_nested() if is_joined else contextlib.nullcontext():
                    yield
                    if not self.db.is_active:
                        raise broken_error()
                    self.db.flush()
        self._refuse_other_engines()

    def has_unsent_writes(self) -> bool:
        return bool(self.db.new or self.db.dirty or self.db.deleted)

    def forget_reads(self) -> None:
        self.db.expire_all()

    def _bind(self) -> Any:
        try:
            return self.db.get_bind()
        except UnboundExecutionError as error:
            raise HustingsError(_ONE_ENGINE) from error

    def _connection(self) -> Any:
        connection = self.db.connection()
        self._refuse_other_engines()
        return connection

    def _refuse_other_engines(self, *_: object) -> None:
        # A custom `get_bind` shows its engines only by using them.
        binds = [*getattr(self.db, "binds", {}).values(), *self._connections()]
        if len({bind.engine for bind in binds}) > 1:
            raise HustingsError(_ONE_ENGINE)

    def _is_in_connections_transaction(self) -> bool:
        """Whether the session is bound to a connection whose transaction it would not commit."""
        bind = self._bind()
        if not isinstance(bind, Connection) or not bind.in_transaction():
            return False

        self.db.connection()
        _, _, should_commit, _ = self._connections()[bind]
        return not should_commit

    def _connections(self) -> Any:
        transaction = self.db.get_transaction()
        return {} if transaction is None else transaction._connections


class InGreenlet:
    """Enters a scope of the drivers above for an `AsyncSession` or an `AsyncConnection`."""

    def __init__(self, db: Any, scope: AbstractAsyncContextManager[None]) -> None:
        self._db = db
        self._scope = scope

    async def __aenter__(self) -> None:
        await self._db.run_sync(lambda _: finish(self._scope.__aenter__()))

    async def __aexit__(self, *error: Any) -> Any:  # noqa: PYI036 - passed on as they are
        return await self._db.run_sync(lambda _: finish(self._scope.__aexit__(*error)))


async def _execute_with_asyncpg(adapter: Any, statements: str) -> int:
    """The adapter begins its transaction only before a statement of its own."""
    if not adapter.driver_connection.is_in_transaction():
        await adapter._start_transaction()

    try:
        return await Asyncpg(adapter.driver_connection).execute(statements)
    except Exception as error:
        adapter._handle_exception(error)
        raise


def _is_in_with(db: Any) -> bool:
    return getattr(db, "_trans_context_manager", None) is not None


def _refuse_commit(connection: Any) -> None:
    # After a failed commit, SQLAlchemy assumes that the database has rolled back.
    connection.connection.rollback()
    raise broken_error()


def _refuse_session_commit(session: Any) -> None:
    if not session.in_nested_transaction():
        raise broken_error()


@contextlib.contextmanager
def _listening(target: object, name: str, action: Callable[..., None]) -> Iterator[None]:
    # A nested block needs a function of its own, or it would remove the outer block's.
    def listener(*arguments: object) -> None:
        action(*arguments)

    event.listen(target, name, listener)
    try:
        yield
    finally:
        event.remove(target, name, listener)
