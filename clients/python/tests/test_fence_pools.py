"""Pools, bare and wrapped, where the fence expects a connection."""

import contextlib

import pytest
from databases import Database, Store, each_driver, entered, in_loop, leader, result
from support import PATIENCE

from hustings import fence
from hustings.fence import FenceRefused

pytestmark = pytest.mark.xdist_group("postgres")


class Forwarder:
    def __init__(self, real):
        vars(self)["real"] = real

    def __getattr__(self, name):
        return getattr(self.real, name)

    def __setattr__(self, name, value):
        setattr(self.real, name, value)

    def __call__(self):
        return self.real()


class Proxy(Forwarder):
    """Passes `isinstance` for its target, as werkzeug's `LocalProxy` does."""

    @property
    def __class__(self):
        return type(self.real)


class Facade:
    """Has the methods of a connection, as a hand-made wrapper of a pool does."""

    def __init__(self, real):
        for name in ("execute", "fetchrow", "cursor", "transaction", "commit", "rollback"):
            setattr(self, name, lambda *values, name=name: getattr(real, name)(*values))


def lazy(real):
    from django.utils.functional import SimpleLazyObject

    return SimpleLazyObject(lambda: real)


@contextlib.asynccontextmanager
async def pools_of(store):
    """Yields all that hands out connections of the store's driver."""
    import asyncpg
    import psycopg2.pool
    from django.db import connections
    from psycopg_pool import AsyncConnectionPool, ConnectionPool
    from sqlalchemy.ext.asyncio import async_sessionmaker
    from sqlalchemy.orm import sessionmaker

    engine = store.engine()
    others = [engine, engine.pool, (async_sessionmaker if store.is_async else sessionmaker)(engine)]
    if store.driver == "psycopg2":
        pool = psycopg2.pool.ThreadedConnectionPool(0, 2, store.place)
        yield [pool, connections, *others]
    else:
        create = {
            "psycopg": ConnectionPool,
            "psycopg_async": AsyncConnectionPool,
            "asyncpg": asyncpg.create_pool,
        }[store.driver]
        async with entered(create(store.place, min_size=1)) as pool:
            yield [pool, *others]


@pytest.mark.parametrize("driver", ["psycopg", "psycopg_async", "psycopg2", "asyncpg"])
@in_loop
async def test_a_pool_is_refused_in_any_wrapper(driver, request):
    store = Store(driver, request)
    calls = [fence.enter, fence.enter_async, fence.transaction, fence.transaction_async]

    async def use(call, db):
        outcome = await result(call(db, "orders", leader(1)))
        async with entered(outcome or contextlib.nullcontext()):
            pass

    async with pools_of(store) as pools:
        for pool in pools:
            for db in [pool, Forwarder(pool), Proxy(pool), lazy(pool), Facade(pool)]:
                for call in calls:
                    with pytest.raises(TypeError, match="no engine or pool"):
                        await use(call, db)

    assert store.committed("SELECT to_regclass('raft_fence')") == [None]


@each_driver
async def test_a_connection_behind_a_proxy_is_fenced(store, db):
    db.own = Proxy(db.own)
    await db.write(leader(1))
    store.enter(leader(2))
    with pytest.raises(FenceRefused):
        await db.write(leader(1))

    assert store.committed() == [1]


@in_loop
async def test_asyncpgs_connection_without_a_pool_is_fenced_behind_a_proxy(request):
    import asyncpg

    store = Store("asyncpg", request)
    async with contextlib.AsyncExitStack() as stack:
        connection = await asyncpg.connect(store.place)
        stack.push_async_callback(connection.close)
        db = Database(Proxy(connection), is_async=True)

        await db.enter(leader(1))
        await db.write(leader(1))
        store.enter(leader(2))
        with pytest.raises(FenceRefused):
            await db.write(leader(1))

    assert store.committed() == [1]


@pytest.mark.parametrize("wrap", [Proxy, lazy])
def test_a_saver_fences_a_pool_behind_a_proxy(wrap, request):
    from psycopg_pool import ConnectionPool

    from hustings.langgraph import FencedPostgresSaver

    store = Store("psycopg", request)
    with ConnectionPool(store.place, min_size=2, kwargs={"autocommit": True}) as pool:
        old, new = (
            FencedPostgresSaver(wrap(pool), "chat", leader(token), wait_max=PATIENCE)
            for token in (1, 2)
        )
        old.setup()
        new.delete_thread("customer")

        with pytest.raises(FenceRefused):
            old.delete_thread("customer")
