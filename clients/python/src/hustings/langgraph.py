"""LangGraph checkpointers for PostgreSQL that refuse the writes of former leaders.

For example, in the work:

    with FencedPostgresSaver.from_conn_string(url, "chat", lead) as saver:
        saver.setup()
        builder.compile(checkpointer=saver).invoke(question, config)

This module needs the package `langgraph-checkpoint-postgres`.

Every write is fenced, except for the migrations of `setup`. Checkpoints use the fence's shared
mode. Other processes read with LangGraph's own saver.

If you pass your own connection or pool, `setup` needs `autocommit=True`. It builds indexes without
`CONCURRENTLY`, which would wait for the job's own open read.
"""

import contextlib
import copy
import dataclasses
import enum
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Iterator
from typing import Any

from ._fence.block import enter, transaction
from ._fence.claim import DEFAULT_WAIT_MAX, Claim
from ._fence.driver import Blocking, Driver, finish
from ._fence.lookup import async_driver, blocking_driver
from ._leadership import BaseLeadership

try:
    from langgraph.checkpoint.base import CheckpointTuple
    from langgraph.checkpoint.postgres import Conn, PostgresSaver
    from langgraph.checkpoint.postgres.aio import AsyncPostgresSaver
    from langgraph.checkpoint.postgres.aio import Conn as AsyncConn
    from langgraph.checkpoint.serde.base import SerializerProtocol
    from psycopg import AsyncPipeline, IsolationLevel, Pipeline
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        f"{error}: for hustings.langgraph, install langgraph-checkpoint-postgres", name=error.name
    ) from error

__all__ = ["AsyncFencedPostgresSaver", "FencedPostgresSaver"]

# Every statement of LangGraph's savers goes through this method. Without it, nothing is fenced.
if not (hasattr(PostgresSaver, "_cursor") and hasattr(AsyncPostgresSaver, "_cursor")):
    raise ImportError("hustings cannot fence this langgraph-checkpoint-postgres: install version 3")


class _Access(enum.Enum):
    # The default, so that a method which LangGraph adds later is fenced.
    WRITE = enum.auto()
    # Adds a checkpoint or its writes, and reads nothing.
    APPEND = enum.auto()
    # LangGraph prunes under REPEATABLE READ, which must be set before the fence's first statement.
    PRUNE = enum.auto()
    # Reads, and migrations, which may wait for locks for longer than `wait_max`.
    UNFENCED = enum.auto()


@dataclasses.dataclass
class _Fence:
    """The state that a saver shares with its copies."""

    resource: str
    lead: BaseLeadership | None
    wait_max: float
    has_entered: bool = False

    async def enter(self, driver: Driver) -> None:
        """Unlike `fence.enter`, this is exclusive only for the attempt's first saver."""
        await enter(
            driver, Claim(self.resource, self.lead, self.wait_max, shared=True, is_enter=True)
        )
        self.has_entered = True

    def block(
        self, driver: Driver, access: _Access
    ) -> contextlib.AbstractAsyncContextManager[None]:
        shared = access is _Access.APPEND
        claim = Claim(self.resource, self.lead, self.wait_max, shared)
        return transaction(driver, claim)


class FencedPostgresSaver(PostgresSaver):
    """A `PostgresSaver` for one leadership, or one attempt of a job.

    It enters the fence at its first use. Once a newer leader has done so, each write raises
    `FenceRefused`. `conn` is a connection or a pool of psycopg. `resource`, `lead` and `wait_max`
    are those of `hustings.fence.transaction`.
    """

    _access = _Access.WRITE

    def __init__(
        self,
        conn: Conn,
        resource: str,
        lead: BaseLeadership | None = None,
        *,
        pipe: Pipeline | None = None,
        serde: SerializerProtocol | None = None,
        wait_max: float = DEFAULT_WAIT_MAX,
    ) -> None:
        super().__init__(conn, pipe, serde)
        self._fence = _Fence(resource, lead, wait_max)

    @classmethod
    @contextlib.contextmanager
    def from_conn_string(  # type: ignore[override]
        cls,
        conn_string: str,
        resource: str,
        lead: BaseLeadership | None = None,
        *,
        pipeline: bool = False,
        serde: SerializerProtocol | None = None,
        wait_max: float = DEFAULT_WAIT_MAX,
    ) -> Iterator[FencedPostgresSaver]:
        """Returns a saver on a new connection, which is closed at the end of the block."""
        with PostgresSaver.from_conn_string(conn_string, pipeline=pipeline) as plain:
            # Prepared statements fail behind an older PgBouncer.
            plain.conn.prepare_threshold = None  # type: ignore[union-attr]
            yield cls(plain.conn, resource, lead, pipe=plain.pipe, serde=serde, wait_max=wait_max)

    def setup(self) -> None:
        PostgresSaver.setup(_for_migrations(self))

    def get_tuple(self, *args: Any, **kwargs: Any) -> CheckpointTuple | None:
        return PostgresSaver.get_tuple(_with(self, _Access.UNFENCED), *args, **kwargs)

    def list(self, *args: Any, **kwargs: Any) -> Iterator[CheckpointTuple]:
        return PostgresSaver.list(_with(self, _Access.UNFENCED), *args, **kwargs)

    def get_delta_channel_history(self, **kwargs: Any) -> Any:
        reader = _with(self, _Access.UNFENCED)
        return PostgresSaver.get_delta_channel_history(reader, **kwargs)

    def put(self, *args: Any, **kwargs: Any) -> Any:
        return PostgresSaver.put(_with(self, _Access.APPEND), *args, **kwargs)

    # LangGraph passes `task_path` only if the signature names it.
    def put_writes(self, config: Any, writes: Any, task_id: str, task_path: str = "") -> None:
        PostgresSaver.put_writes(_with(self, _Access.APPEND), config, writes, task_id, task_path)

    def prune(self, *args: Any, **kwargs: Any) -> None:
        PostgresSaver.prune(_with(self, _Access.PRUNE), *args, **kwargs)

    @contextlib.contextmanager
    def _cursor(self, *, pipeline: bool = False) -> Generator[Any]:
        own = self._fence
        with super()._cursor() as cursor, contextlib.ExitStack() as stack:
            db = cursor.connection
            if not own.has_entered:
                finish(own.enter(blocking_driver(db)))

            if self._access is _Access.PRUNE:
                if self.pipe:
                    self.pipe.sync()
                stack.callback(db.set_isolation_level, db.isolation_level)
                db.set_isolation_level(IsolationLevel.REPEATABLE_READ)

            if self._access is not _Access.UNFENCED:
                block = Blocking(own.block(blocking_driver(db), self._access))
                stack.enter_context(block)
            yield cursor


class AsyncFencedPostgresSaver(AsyncPostgresSaver):
    """An `AsyncPostgresSaver` for one leadership, or one attempt of a job.

    It enters the fence at its first use. Once a newer leader has done so, each write raises
    `FenceRefused`. `conn` is a connection or a pool of psycopg. `resource`, `lead` and `wait_max`
    are those of `hustings.fence.transaction`.
    """

    _access = _Access.WRITE

    def __init__(
        self,
        conn: AsyncConn,
        resource: str,
        lead: BaseLeadership | None = None,
        *,
        pipe: AsyncPipeline | None = None,
        serde: SerializerProtocol | None = None,
        wait_max: float = DEFAULT_WAIT_MAX,
    ) -> None:
        super().__init__(conn, pipe, serde)
        self._fence = _Fence(resource, lead, wait_max)

    @classmethod
    @contextlib.asynccontextmanager
    async def from_conn_string(  # type: ignore[override]
        cls,
        conn_string: str,
        resource: str,
        lead: BaseLeadership | None = None,
        *,
        pipeline: bool = False,
        serde: SerializerProtocol | None = None,
        wait_max: float = DEFAULT_WAIT_MAX,
    ) -> AsyncIterator[AsyncFencedPostgresSaver]:
        """Returns a saver on a new connection, which is closed at the end of the block."""
        async with AsyncPostgresSaver.from_conn_string(conn_string, pipeline=pipeline) as plain:
            # Prepared statements fail behind an older PgBouncer.
            plain.conn.prepare_threshold = None  # type: ignore[union-attr]
            yield cls(plain.conn, resource, lead, pipe=plain.pipe, serde=serde, wait_max=wait_max)

    async def setup(self) -> None:
        await AsyncPostgresSaver.setup(_for_migrations(self))

    async def aget_tuple(self, *args: Any, **kwargs: Any) -> CheckpointTuple | None:
        return await AsyncPostgresSaver.aget_tuple(_with(self, _Access.UNFENCED), *args, **kwargs)

    def alist(self, *args: Any, **kwargs: Any) -> AsyncIterator[CheckpointTuple]:
        return AsyncPostgresSaver.alist(_with(self, _Access.UNFENCED), *args, **kwargs)

    async def aget_delta_channel_history(self, **kwargs: Any) -> Any:
        reader = _with(self, _Access.UNFENCED)
        return await AsyncPostgresSaver.aget_delta_channel_history(reader, **kwargs)

    async def aput(self, *args: Any, **kwargs: Any) -> Any:
        return await AsyncPostgresSaver.aput(_with(self, _Access.APPEND), *args, **kwargs)

    async def aput_writes(
        self, config: Any, writes: Any, task_id: str, task_path: str = ""
    ) -> None:
        writer = _with(self, _Access.APPEND)
        await AsyncPostgresSaver.aput_writes(writer, config, writes, task_id, task_path)

    async def aprune(self, *args: Any, **kwargs: Any) -> None:
        await AsyncPostgresSaver.aprune(_with(self, _Access.PRUNE), *args, **kwargs)

    @contextlib.asynccontextmanager
    async def _cursor(self, *, pipeline: bool = False) -> AsyncGenerator[Any]:
        own = self._fence
        async with super()._cursor() as cursor, contextlib.AsyncExitStack() as stack:
            db = cursor.connection
            if not own.has_entered:
                await own.enter(async_driver(db))

            if self._access is _Access.PRUNE:
                if self.pipe:
                    await self.pipe.sync()
                stack.push_async_callback(db.set_isolation_level, db.isolation_level)
                await db.set_isolation_level(IsolationLevel.REPEATABLE_READ)

            if self._access is not _Access.UNFENCED:
                block = own.block(async_driver(db), self._access)
                await stack.enter_async_context(block)
            yield cursor


def _for_migrations[Saver: (FencedPostgresSaver, AsyncFencedPostgresSaver)](
    saver: Saver,
) -> Saver:
    view = _with(saver, _Access.UNFENCED)
    # CREATE INDEX CONCURRENTLY waits for every older snapshot in the database, also that of the
    # job's own session, which cannot end meanwhile. A pipeline refuses it altogether.
    view.MIGRATIONS = [step.replace(" CONCURRENTLY", "") for step in view.MIGRATIONS]
    return view


def _with[Saver: (FencedPostgresSaver, AsyncFencedPostgresSaver)](
    saver: Saver, access: _Access
) -> Saver:
    """Returns a copy for one call, because parallel nodes use the saver at the same time."""
    view = copy.copy(saver)
    view._access = access
    return view
