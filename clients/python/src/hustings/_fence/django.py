"""The driver for Django's connections."""

import contextlib
import functools
import re
import time
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

from django.db import connections  # type: ignore[import-untyped]
from django.db.transaction import atomic  # type: ignore[import-untyped]
from django.utils.connection import ConnectionProxy  # type: ignore[import-untyped]

from .._errors import HustingsError
from . import libpq, sql
from .block import is_in_block, open_claim
from .driver import Driver, State, broken_error, first_text, savepoint_error

# A former leader may still read, and end a savepoint.
_NO_WRITE = re.compile(r"[\s(]*(SELECT|SAVEPOINT|RELEASE|ROLLBACK)\b", re.IGNORECASE)


class Django(Driver):
    reconnects = True
    undoes_blocks = True

    def __init__(self, db: Any) -> None:
        super().__init__(connections[db.alias])
        if not isinstance(db, ConnectionProxy) and db is not self.db:
            raise HustingsError(
                "Django's models do not use this connection in this thread. "
                f"Look up connections[{db.alias!r}] inside the work"
            )
        if db.vendor not in ("postgresql", "sqlite"):
            raise TypeError(f"db uses {db.vendor}: the fence needs PostgreSQL or SQLite")
        self.is_postgres = db.vendor == "postgresql"

    async def state(self) -> State:
        if self._callers_blocks():
            return State.EXPLICIT
        if self.is_in_test_case() or self.db.get_autocommit():
            return State.IDLE
        return State.IMPLICIT

    async def execute(self, statement: str, *parameters: object) -> int:
        with self.db.cursor() as cursor:
            cursor.execute(re.sub(r"\$\d", "(%s)", statement), parameters or None)
            return int(cursor.rowcount)

    async def execute_joined(self, statements: str) -> int:
        with self.db.wrap_database_errors:
            return await libpq.execute_joined(self.db.connection, statements)

    def reported_mark(self) -> str | None:
        return self.db.connection and libpq.reported_mark(self.db.connection)

    async def fetch(self, statement: str) -> str | None:
        with self.db.cursor() as cursor:
            cursor.execute(statement)
            return first_text(cursor.fetchone())

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        if await self.state() is State.IDLE:
            with atomic(self.db.alias):
                yield
            return

        # Without autocommit, `atomic` commits nothing.
        try:
            with atomic(self.db.alias, savepoint=False):
                yield
            self.db.commit()
        except BaseException:
            with contextlib.suppress(Exception):
                self.db.rollback()
            raise

    async def fail_transaction(self) -> None:
        self.db.set_rollback(True)

    @contextlib.asynccontextmanager
    async def guard(self, state: State) -> AsyncIterator[None]:
        # Django's own savepoint also drops the `on_commit` callbacks of a failed block.
        with atomic(self.db.alias, savepoint=state is State.EXPLICIT):
            callbacks_before = list(self.db.run_on_commit)
            with self._noting_set_rollback() as requests:
                yield

            if requests and requests[-1]:
                # The fence's last statement needs a usable transaction.
                if state is not State.EXPLICIT:
                    self.db.set_rollback(False)
                    await self.execute(sql.UNDO)
                    self.db.run_on_commit = callbacks_before
            elif self.db.needs_rollback:
                # `atomic` would roll back in silence.
                raise broken_error()

            for index in range(len(callbacks_before), len(self.db.run_on_commit)):
                savepoints, callback, *options = self.db.run_on_commit[index]
                self.db.run_on_commit[index] = (savepoints, self._watched(callback), *options)

    def _watched(self, callback: Callable[[], object]) -> Callable[[], object]:
        """Confirms the lease before each write that an `on_commit` callback makes outside a block."""
        # A test may compare the callbacks that it has captured.
        if self.is_in_test_case():
            return callback

        claim = open_claim(self)

        def check(execute: Callable[..., object], statement: object, *rest: object) -> object:
            if not _NO_WRITE.match(str(statement)) and not is_in_block(self):
                claim.confirm_lease()
            return execute(statement, *rest)

        @functools.wraps(callback)
        def watched() -> object:
            with self.db.execute_wrapper(check):
                return callback()

        return watched

    @contextlib.asynccontextmanager
    async def timing(self, record: Callable[[float], None]) -> AsyncIterator[None]:
        def timed(execute: Callable[..., object], *arguments: object) -> object:
            started = time.monotonic()
            try:
                return execute(*arguments)
            finally:
                record(time.monotonic() - started)

        with self.db.execute_wrapper(timed):
            yield

    def refuse_savepoint(self) -> None:
        # Without autocommit, the outermost block is a savepoint too.
        nested = self._callers_blocks()[1 if self.db.commit_on_exit else 0 :]
        if any(block.savepoint for block in nested):
            raise savepoint_error()

    def is_in_test_case(self) -> bool:
        return any(block._from_testcase for block in self.db.atomic_blocks)

    @contextlib.contextmanager
    def _noting_set_rollback(self) -> Iterator[list[bool]]:
        """Django has one flag for a rollback that was asked for, and for a swallowed error."""
        requests: list[bool] = []
        depth = len(self.db.savepoint_ids)
        original = self.db.set_rollback

        def set_rollback(rollback: bool) -> None:
            original(rollback)
            # A nested savepoint handles its own.
            if not any(self.db.savepoint_ids[depth:]):
                requests.append(rollback)

        is_replaced = "set_rollback" in vars(self.db)
        self.db.set_rollback = set_rollback
        try:
            yield requests
        finally:
            if is_replaced:
                self.db.set_rollback = original
            else:
                del self.db.set_rollback

    def _callers_blocks(self) -> list[Any]:
        return [block for block in self.db.atomic_blocks if not block._from_testcase]
