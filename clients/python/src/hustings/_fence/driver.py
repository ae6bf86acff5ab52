"""The interface between the fence and a database library.

The fence is written once, as coroutines. On a blocking library they never suspend, so `finish`
runs them without an event loop.
"""

import abc
import contextlib
import enum
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import AbstractAsyncContextManager
from typing import Any, cast

from .._errors import HustingsError

# No transaction, a failed transaction, no such savepoint, and no such cursor.
_MARK_IS_GONE = ("25P01", "25P02", "3B001", "34000")


class State(enum.Enum):
    """The transaction that a call finds on its connection."""

    IDLE = enum.auto()
    # The library began it for an earlier statement. Nobody may mean to commit it, so the block does.
    IMPLICIT = enum.auto()
    # The caller began it, and will commit it.
    EXPLICIT = enum.auto()


class Driver(abc.ABC):
    is_postgres = True
    is_async = False
    knows_savepoints = True
    # Whether a new transaction gets a new connection after the loss of the last.
    reconnects = False
    # Whether `guard` may roll back to the block's savepoint.
    undoes_blocks = False
    # Whether it has `execute_joined`.
    joins_statements = True

    def __init__(self, db: Any) -> None:
        self.db = db

    @abc.abstractmethod
    async def state(self) -> State: ...

    @abc.abstractmethod
    async def execute(self, statement: str, *parameters: object) -> int:
        """Returns the number of rows that were changed or, in PostgreSQL, selected."""

    @abc.abstractmethod
    async def fetch(self, statement: str) -> str | None:
        """Returns the first column of the first row."""

    @abc.abstractmethod
    def transaction(self) -> AbstractAsyncContextManager[object]:
        """Begins a transaction or adopts the implicit one, and commits it or rolls it back."""

    @abc.abstractmethod
    async def fail_transaction(self) -> None:
        """Keeps the earlier and later writes of the caller's transaction from committing."""

    @contextlib.asynccontextmanager
    async def guard(self, state: State) -> AsyncIterator[None]:
        """Surrounds the user's statements, to forbid commits and keep an ORM's state in step."""
        yield

    def timing(self, record: Callable[[float], None]) -> AbstractAsyncContextManager[None] | None:
        """Calls `record` with the seconds of each statement at its end, if the library can."""
        return None

    def refuse_savepoint(self) -> None:
        """Raises if the library knows of an open savepoint."""
        return

    async def commit_at_once(self, query: str, statement: str) -> str | None:
        """Runs both in a transaction, and fetches the query's result.

        If the library can send the transaction whole, no pause can leave it idle.
        """
        async with self.transaction():
            result = await self.fetch(query)
            await self.execute(statement)
        return result

    def lazy_transaction(self) -> AbstractAsyncContextManager[object]:
        """A new `transaction` that may leave its BEGIN to `execute_joined`, which must come first."""
        return self.transaction()

    async def execute_joined(self, statements: str) -> int:
        """Runs statements of PostgreSQL in one round trip, and returns the last one's rows."""
        return await self.execute(statements)

    def reported_mark(self) -> str | None:
        """Returns the value of `sql.REPORTED_SETTING`, or None if a statement may have failed."""
        return None

    def check_at_commit(self, statement: str) -> bool:
        """Has `transaction` send the statement with its commit. Returns whether it can."""
        return False

    def has_advisory_locks(self) -> bool:
        # In a test case, the limits would outlast the block, and end the connection of a slow test.
        return self.is_postgres and not self.is_in_test_case()

    def has_unsent_writes(self) -> bool:
        return False

    def forget_reads(self) -> None:
        return

    def is_in_test_case(self) -> bool:
        """Whether a test framework holds a transaction open, and will roll it back."""
        return False


def first_text(row: Any) -> str | None:
    if row is None:
        return None
    # psycopg does not decode the text of a database in SQL_ASCII.
    return row[0].decode(errors="replace") if isinstance(row[0], bytes) else str(row[0])


def savepoint_error() -> HustingsError:
    return HustingsError(
        "the fenced block is inside a savepoint, whose rollback would drop the fence. Open the "
        "block outside the nested atomic(), begin_nested() or transaction()"
    )


def broken_error() -> HustingsError:
    return HustingsError(
        "the fenced transaction was ended or has failed inside the block. Do not commit or roll "
        "back there, and catch a database error only around a savepoint"
    )


@contextlib.contextmanager
def checking_mark() -> Iterator[None]:
    """Converts the error of a statement that finds the fenced transaction ended or failed."""
    try:
        yield
    except Exception as error:
        if sqlstate(error) in _MARK_IS_GONE or "no such savepoint" in str(error):
            raise broken_error() from error
        raise


def sqlstate(error: BaseException) -> object:
    """Django and SQLAlchemy wrap the driver's error, and psycopg2 has its own name for the code."""
    for source in (error, error.__cause__):
        if code := getattr(source, "sqlstate", None) or getattr(source, "pgcode", None):
            return code
    return None


def finish[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast("T", end.value)
    raise AssertionError("a blocking driver has suspended")


class Blocking:
    """Adapts an async context manager that never suspends to `with`."""

    def __init__(self, scope: AbstractAsyncContextManager[None]) -> None:
        self._scope = scope

    def __enter__(self) -> None:
        finish(self._scope.__aenter__())

    def __exit__(self, *error: Any) -> bool | None:  # noqa: PYI036 - passed on as they are
        return finish(self._scope.__aexit__(*error))
