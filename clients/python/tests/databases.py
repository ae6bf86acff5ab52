"""One interface to each library that `hustings.fence` takes, on a table `orders`.

FENCE_DRIVERS=all runs every pairing of library and driver. FENCE_DJANGO=psycopg2 changes the driver
of Django, which has one for each process. FENCE_SHARED=1 makes the blocks shared.

A name in `DRIVERS` is a plain driver, or `library+driver`. The libraries "session", "scoped" and
"connection" are SQLAlchemy's. A `Store` is the database itself, and a `Database` is one connection
to it, with async methods whether or not its library is async.
"""

import asyncio
import contextlib
import functools
import importlib
import inspect
import math
import os
import sqlite3
import sys

import pytest
from support import PATIENCE

import hustings
from hustings import fence
from hustings._lease import Lease

SHARED = bool(os.environ.get("FENCE_SHARED"))
DRIVERS = ["sqlite3", "psycopg", "asyncpg", "session+asyncpg", "django+postgresql"]
if os.environ.get("FENCE_DRIVERS") == "all":
    DRIVERS = ["sqlite3", "psycopg", "psycopg_async", "asyncpg"]
    DRIVERS += ["django+postgresql", "django+sqlite3", "scoped+psycopg", "scoped+asyncpg"]
    DRIVERS += [
        f"{library}+{driver}"
        for library in ("session", "connection")
        for driver in ("psycopg", "psycopg_async", "psycopg2", "asyncpg", "pysqlite", "aiosqlite")
    ]


# A leadership remembers that it has entered.
@functools.cache
def leader(token, group="main", bootstrap=None):
    grant = {"fence": token, "cluster": "planner", "group": group, "bootstrap": bootstrap}
    lease = Lease(grant)
    lease.extend(math.inf)
    return hustings.Leadership(lease)


def in_loop(test):
    @functools.wraps(test)
    def run(**arguments):
        asyncio.run(test(**arguments))

    return run


def with_drivers(is_wanted):
    """Calls an async test with a store, and a connection on which leader 1 has entered."""

    def decorate(test):
        @pytest.mark.parametrize("driver", list(filter(is_wanted, DRIVERS)))
        @in_loop
        async def run(driver, request):
            store = Store(driver, request)
            async with store.connect() as db:
                await db.enter(leader(1))
                await test(store, db)

        return run

    return decorate


each_driver = with_drivers(lambda driver: True)
each_postgres_driver = with_drivers(lambda driver: "sqlite" not in driver)


async def result(value):
    return await value if inspect.isawaitable(value) else value


@contextlib.asynccontextmanager
async def entered(scope):
    if hasattr(scope, "__aenter__"):
        async with scope as value:
            yield value
    else:
        with scope as value:
            yield value


class Store:
    """An empty database, apart from the table `orders`."""

    def __init__(self, driver, request):
        leader.cache_clear()
        self.library, _, self.driver = driver.rpartition("+")
        self.is_sqlite = "sqlite" in driver
        self.is_async = "async" in driver or "aio" in driver
        self._monkeypatch = request.getfixturevalue("monkeypatch")

        if self.is_sqlite:
            self.place = request.getfixturevalue("folder") / "orders.db"
        else:
            self.place = request.getfixturevalue("postgres")
            self.run("DROP SCHEMA IF EXISTS app, other, public CASCADE; CREATE SCHEMA public")
            self.set_isolation("read committed")
        self.run("CREATE TABLE orders (number BIGINT)")

    def plain(self):
        """Returns a blocking connection with autocommit."""
        if self.is_sqlite:
            return contextlib.closing(sqlite3.connect(self.place, isolation_level=None))
        import psycopg

        return contextlib.closing(psycopg.connect(self.place, autocommit=True))

    def run(self, statement):
        with self.plain() as db:
            db.execute(statement)

    def set_isolation(self, level):
        self.run(f"ALTER ROLE test SET default_transaction_isolation = '{level}'")

    def enter(self, lead):
        with self.plain() as db:
            fence.enter(db, "orders", lead, wait_max=PATIENCE)

    def committed(self, query="SELECT number FROM orders ORDER BY 1"):
        with self.plain() as db:
            return [row[0] for row in db.execute(query)]

    def engine(self, **options):
        from sqlalchemy import NullPool, create_engine
        from sqlalchemy.ext.asyncio import create_async_engine

        url = f"sqlite:///{self.place}" if self.is_sqlite else self.place
        create = create_async_engine if self.is_async else create_engine
        return create(url.replace(":", f"+{self.driver}:", 1), poolclass=NullPool, **options)

    @contextlib.contextmanager
    def django(self):
        import psycopg
        from django.db import ConnectionHandler, connection, connections

        django_order()
        settings = {"ENGINE": f"django.db.backends.{self.driver}", "NAME": self.place}
        if not self.is_sqlite:
            host = psycopg.conninfo.conninfo_to_dict(self.place)["host"]
            settings.update(NAME="postgres", USER="test", HOST=host, PORT=5432)

        connections["default"] = ConnectionHandler({"default": settings})["default"]
        with contextlib.closing(connections["default"]):
            yield connection

    @contextlib.asynccontextmanager
    async def connect(self):
        if self.library == "django":
            self._monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "true")
            with self.django() as db:
                yield Django(db, is_async=False)
        elif self.library == "connection":
            async with entered(self.engine().connect()) as db:
                yield SqlAlchemy(db, self.is_async)
        elif self.library:
            db = self._session()
            try:
                yield Session(db, self.is_async)
            finally:
                await result(db.close())
        elif self.is_sqlite:
            with self.plain() as db:
                yield Sqlite(db, is_async=False)
        elif self.driver == "asyncpg":
            import asyncpg

            async with asyncpg.create_pool(self.place, min_size=1) as pool, pool.acquire() as db:
                yield Database(db, is_async=True)
        else:
            import psycopg

            kind = psycopg.AsyncConnection if self.is_async else psycopg.Connection
            async with entered(await result(kind.connect(self.place))) as db:
                yield Database(db, self.is_async)

    def _session(self):
        from sqlalchemy.ext.asyncio import async_scoped_session, async_sessionmaker
        from sqlalchemy.orm import scoped_session, sessionmaker

        maker = async_sessionmaker if self.is_async else sessionmaker
        scoped = async_scoped_session if self.is_async else scoped_session
        create = maker(self.engine(), expire_on_commit=False)
        return scoped(create, asyncio.current_task) if self.library == "scoped" else create()


class Database:
    def __init__(self, db, is_async):
        self.own = db
        self._enter = fence.enter_async if is_async else fence.enter
        self._transaction = fence.transaction_async if is_async else fence.transaction

    async def enter(self, lead, wait_max=PATIENCE):
        await result(self._enter(self.own, "orders", lead, wait_max=wait_max))

    def fenced(self, lead, resource="orders", wait_max=PATIENCE, shared=SHARED):
        return entered(
            self._transaction(self.own, resource, lead, wait_max=wait_max, shared=shared)
        )

    async def write(self, lead):
        async with self.fenced(lead):
            await self.add(lead.fence)

    async def add(self, number):
        await self.run(f"INSERT INTO orders VALUES ({number})")

    async def run(self, statement):
        await result(self.own.execute(statement))

    def begin(self):
        return entered(self.own.transaction())

    def savepoint(self):
        return self.begin()


class Sqlite(Database):
    @contextlib.asynccontextmanager
    async def begin(self):
        with self.own:
            self.own.execute("BEGIN")
            yield


class SqlAlchemy(Database):
    async def run(self, statement):
        from sqlalchemy import text

        await super().run(text(statement))

    def begin(self):
        return entered(self.own.begin())

    def savepoint(self):
        return entered(self.own.begin_nested())


class Session(SqlAlchemy):
    async def add(self, number):
        self.own.add(sqlalchemy_order()(number=number))


class Django(Database):
    async def add(self, number):
        django_order().objects.create(number=number)

    async def run(self, statement):
        with self.own.cursor() as cursor:
            cursor.execute(statement)

    def begin(self):
        from django.db.transaction import atomic

        return entered(atomic())


@functools.cache
def sqlalchemy_order():
    from sqlalchemy import BigInteger, Column, orm

    class Order(orm.declarative_base()):
        __tablename__ = "orders"
        number = Column(BigInteger, primary_key=True)

    return Order


@functools.cache
def django_order():
    import django
    from django.conf import settings
    from django.db import models

    settings.configure()
    django.setup()
    if os.environ.get("FENCE_DJANGO") == "psycopg2":
        with pytest.MonkeyPatch.context() as patch:
            patch.setitem(sys.modules, "psycopg", None)
            assert not importlib.import_module("django.db.backends.postgresql.base").is_psycopg3

    class Order(models.Model):
        number = models.BigIntegerField(primary_key=True)

        class Meta:
            app_label = "shop"
            db_table = "orders"

    return Order
