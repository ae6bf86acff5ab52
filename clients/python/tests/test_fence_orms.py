"""The parts of the fence that only SQLAlchemy or Django has."""

import asyncio
import contextlib
import runpy
import select
import sys
import unittest
from types import SimpleNamespace

import psycopg
import pytest
from databases import Store, django_order, entered, leader, result, sqlalchemy_order, with_drivers
from support import copy_blocks

from hustings import HustingsError, fence

pytestmark = pytest.mark.xdist_group("postgres")
each_session = with_drivers(lambda driver: driver.startswith("session"))


@pytest.fixture(params=["postgresql", "sqlite3"])
def django_store(request):
    store = Store(f"django+{request.param}", request)
    with store.django() as connection:
        fence.enter(connection, "orders", leader(1))
        yield store


@pytest.fixture
def documented(folder, monkeypatch):
    def load(name, **models):
        copy_blocks("docs/fences.md", folder)
        monkeypatch.setitem(sys.modules, "models", SimpleNamespace(**models))
        return runpy.run_path(str(folder / name))["order"]

    return load


def test_the_documented_sqlalchemy_work(request, documented):
    from sqlalchemy.ext.asyncio import async_sessionmaker

    store = Store("psycopg_async", request)
    sessions = async_sessionmaker(store.engine())
    work = documented("with_sqlalchemy.py", Order=sqlalchemy_order(), Session=sessions)

    asyncio.run(work(leader(1)))
    assert store.committed() == [1]


@each_session
async def test_enter_forgets_what_the_session_has_read(store, db):
    await db.write(leader(1))
    kept = await result(db.own.get(sqlalchemy_order(), 1))
    store.run("DELETE FROM orders")

    await db.enter(leader(2))
    assert kept is not None
    assert await result(db.own.get(sqlalchemy_order(), 1)) is None


@each_session
async def test_a_refusal_after_a_bare_begin_fails_the_commit(store, db):
    store.enter(leader(2))
    await result(db.own.begin())
    with pytest.raises(fence.FenceRefused):
        await db.write(leader(1))

    await db.add(9)
    with pytest.raises(HustingsError, match="roll it back"):
        await result(db.own.commit())

    await result(db.own.rollback())
    await db.write(leader(2))
    assert store.committed() == [2]


@each_session
async def test_autocommit_engines_and_several_binds_are_refused(store, db):
    session_class = type(db.own)
    binds = {sqlalchemy_order(): store.engine()}
    for session, cause in [
        (session_class(store.engine(isolation_level="AUTOCOMMIT")), "AUTOCOMMIT"),
        (session_class(store.engine(), binds=binds), "several binds"),
        (session_class(binds=binds), "no default"),
    ]:
        async with entered(session):
            db.own = session
            with pytest.raises(HustingsError, match=cause):
                await db.write(leader(1))

    db.own = store.engine()
    with pytest.raises(TypeError, match="no engine or pool"):
        await db.write(leader(1))
    assert store.committed() == []


def test_a_session_that_routes_its_writes_elsewhere_is_refused(request):
    from sqlalchemy import create_mock_engine, orm

    store = Store("psycopg2", request)
    default = store.engine()
    other = store.engine(isolation_level="AUTOCOMMIT")

    class Routing(orm.Session):
        def get_bind(self, mapper=None, **_):
            return other if mapper else default

    with Routing() as session:
        fence.enter(session, "orders", leader(1))
        with (
            pytest.raises(HustingsError, match="several binds"),
            fence.transaction(session, "orders", leader(1)),
        ):
            session.add(sqlalchemy_order()(number=1))
    assert store.committed() == []

    with pytest.raises(TypeError, match="db uses mysql"):
        fence.enter(orm.Session(create_mock_engine("mysql://", None)), "orders", leader(1))


def test_a_session_in_the_transaction_of_its_connection(request):
    from sqlalchemy.orm import Session

    store = Store("psycopg2", request)
    store.enter(leader(1))

    def write(session, number):
        with session, fence.transaction(session, "orders", leader(1)):
            session.add(sqlalchemy_order()(number=number))

    with store.engine().connect() as connection:
        write(Session(connection), 1)
        with connection.begin():
            write(Session(connection), 2)

        connection.begin()
        with pytest.raises(HustingsError, match="cannot commit"):
            write(Session(connection), 3)
        write(Session(connection, join_transaction_mode="create_savepoint"), 4)

    assert store.committed() == [1, 2]


def test_ordinary_django_calls_work_in_the_block(django_store, documented):
    from django.db import connections, transaction

    work = documented("with_django.py", Order=django_order())
    orders = django_order().objects

    with fence.transaction(connections["default"], "orders", leader(1)):
        transaction.on_commit(lambda: work(leader(1)))
        orders.update_or_create(number=2)
        orders.bulk_create([orders.model(number=3), orders.model(number=4)])
        orders.select_for_update().get(number=3).delete()
        assert django_store.committed() == []

    assert django_store.committed() == [1, 2, 4]


def test_an_on_commit_callback_writes_only_while_the_lease_holds(django_store):
    from django.db import connection, transaction

    orders = django_order().objects
    counts = []

    def follow_up(number):
        counts.append(orders.count())
        with transaction.atomic():
            orders.create(number=number)

    with fence.transaction(connection, "orders", leader(1)):
        transaction.on_commit(lambda: follow_up(1))

    with pytest.raises(fence.FenceRefused), fence.transaction(connection, "orders", leader(1)):
        transaction.on_commit(leader(1)._lease.lose)
        transaction.on_commit(lambda: follow_up(2))

    assert (counts, django_store.committed()) == ([0, 1], [1])


def test_django_does_not_roll_back_in_silence(django_store):
    from django.db import connection

    with (
        pytest.raises(HustingsError, match="has failed"),
        fence.transaction(connection, "orders", leader(1)),
        contextlib.suppress(ValueError),
    ):
        django_order().objects.create(number="no number")


@pytest.mark.parametrize("is_joined", [False, True])
def test_djangos_set_rollback_undoes_only_the_block(django_store, is_joined):
    from django.db import connection, transaction

    orders = django_order().objects
    with transaction.atomic() if is_joined else contextlib.nullcontext():
        orders.create(number=1)
        with fence.transaction(connection, "orders", leader(1)):
            orders.create(number=8)
            transaction.on_commit(lambda: orders.create(number=9))
            transaction.set_rollback(True)
        orders.create(number=2)

    assert django_store.committed() == [1, 2]


def test_a_nested_set_rollback_does_not_excuse_a_swallowed_error(django_store):
    from django.db import connection, transaction

    with (
        pytest.raises(HustingsError, match="has failed"),
        fence.transaction(connection, "orders", leader(1)),
    ):
        with transaction.atomic():
            transaction.set_rollback(True)
        with contextlib.suppress(ValueError):
            django_order().objects.create(number="no number")


def test_async_django_is_told_to_use_sync_to_async():
    from django.db import connection

    with pytest.raises(TypeError, match="sync_to_async"):
        asyncio.run(fence.enter_async(connection, "orders", leader(1)))


def test_django_without_autocommit_commits_the_block(django_store):
    from django.db import connection

    connection.set_autocommit(False)
    django_order().objects.create(number=1)
    with fence.transaction(connection, "orders", leader(1)):
        django_order().objects.create(number=2)

    assert django_store.committed() == [1, 2]


def test_fenced_work_runs_in_a_django_test_case(django_store, documented):
    from django.test import TestCase

    work = documented("with_django.py", Order=django_order())

    class Case(TestCase):
        def test_work(self):
            work(leader(2))
            with self.assertRaises(fence.FenceRefused):
                work(leader(1))
            assert django_order().objects.count() == 1

    outcome = unittest.TestSuite([Case("test_work")]).run(unittest.TestResult())
    assert outcome.errors + outcome.failures == []
    assert django_store.committed() == []


def test_a_scoped_session_cannot_commit_in_another_scope(request):
    from sqlalchemy.orm import scoped_session, sessionmaker

    store = Store("psycopg", request)
    scopes = ["job"]
    db = scoped_session(sessionmaker(store.engine()), scopefunc=lambda: scopes[-1])
    fence.enter(db, "orders", leader(1))

    with fence.transaction(db, "orders", leader(1), wait_max=60):
        db.add(sqlalchemy_order()(number=1))
        scopes.append("helper")
        db.add(sqlalchemy_order()(number=2))
        with pytest.raises(HustingsError, match="would not be fenced"):
            db.commit()
        db.remove()
        scopes.pop()

    assert store.committed() == [1]


def test_an_async_scoped_session_cannot_commit_in_another_task(request):
    from sqlalchemy.ext.asyncio import async_scoped_session, async_sessionmaker

    store = Store("psycopg_async", request)
    db = async_scoped_session(async_sessionmaker(store.engine()), asyncio.current_task)

    async def save():
        async with db():
            db.add(sqlalchemy_order()(number=1))
            await db.commit()

    async def work():
        await fence.enter_async(db, "orders", leader(1))
        async with fence.transaction_async(db, "orders", leader(1), wait_max=60):
            await asyncio.create_task(save())

    with pytest.raises(HustingsError, match="would not be fenced"):
        asyncio.run(work())
    assert store.committed() == []


@pytest.mark.parametrize("shared", [False, True])
def test_a_session_writes_repeatedly_inside_the_outer_transaction_of_a_test(request, shared):
    from sqlalchemy.orm import Session

    store = Store("psycopg", request)
    store.enter(leader(1))

    with store.engine().connect() as connection:
        outer = connection.begin()
        session = Session(connection, join_transaction_mode="create_savepoint")
        for number in range(3):
            with fence.transaction(session, "orders", leader(1), shared=shared):
                session.add(sqlalchemy_order()(number=number))

        assert session.query(sqlalchemy_order()).count() == 3
        session.close()
        outer.rollback()

    assert store.committed() == []


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("is_error_early", [False, True])
def test_a_pipeline_is_refused_after_the_tables_were_dropped(
    request, monkeypatch, shared, is_error_early
):
    execute = psycopg.RawCursor.execute

    def execute_after_errors(cursor, *arguments, **options):
        # In a pipeline, the server sends only an error before it is asked for the results.
        select.select([cursor.connection], [], [], 0.2)
        return execute(cursor, *arguments, **options)

    store = Store("psycopg", request)
    store.enter(leader(1))

    with store.plain() as db, db.pipeline():
        with fence.transaction(db, "orders", leader(1), shared=shared):
            db.execute("INSERT INTO orders VALUES (1)")

        store.run("DROP TABLE raft_fence, raft_fence_group")
        if is_error_early:
            monkeypatch.setattr(psycopg.RawCursor, "execute", execute_after_errors)
        with (
            pytest.raises(fence.FenceRefused),
            fence.transaction(db, "orders", leader(1), shared=shared),
        ):
            db.execute("INSERT INTO orders VALUES (2)")

    assert store.committed() == [1]
