"""Fenced blocks among the caller's own transactions, savepoints and isolation levels."""

import asyncio
import contextlib
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import pytest
from databases import Store, each_driver, each_postgres_driver, leader, result, with_drivers
from support import PATIENCE, wait_for

from hustings import HustingsError, Leadership, fence
from hustings._lease import Attempt

pytestmark = pytest.mark.xdist_group("postgres")
WAITERS = "SELECT pid FROM pg_locks WHERE NOT granted"


@each_driver
async def test_a_block_after_a_read_commits(store, db):
    await db.run("SELECT count(*) FROM orders")
    await db.write(leader(1))
    assert store.committed() == [1]


@each_driver
async def test_a_joined_block_commits_with_the_caller(store, db):
    async with db.begin():
        await db.add(0)
        await db.write(leader(1))
        with pytest.raises(ZeroDivisionError):
            async with db.fenced(leader(1)):
                await db.add(9)
                raise ZeroDivisionError
        async with db.fenced(leader(1)), db.fenced(leader(1), "100% of ':p1' $1"):
            await db.add(2)

        with pytest.raises(HustingsError, match="`enter` cannot commit"):
            await db.enter(leader(1))
        assert store.committed() == []

    assert store.committed() == [0, 1, 2]


@each_postgres_driver
async def test_a_joined_fence_holds_until_the_callers_commit(store, db):
    with ThreadPoolExecutor() as threads:
        async with db.begin():
            await db.write(leader(1))
            successor = threads.submit(store.enter, leader(2))
            wait_for("the successor to wait", lambda: store.committed(WAITERS))
        successor.result()


@each_driver
async def test_a_swallowed_refusal_commits_nothing(store, db):
    store.enter(leader(2))

    for outer in (db.begin, lambda: db.fenced(leader(1), "other")):
        # The libraries differ in whether the later write or the commit raises.
        with contextlib.suppress(Exception):
            async with outer():
                await db.add(0)
                with contextlib.suppress(fence.FenceRefused):
                    await db.write(leader(1))
                with contextlib.suppress(Exception):
                    await db.add(9)

    await db.write(leader(2))
    assert store.committed() == [2]


@each_driver
async def test_an_attempt_that_ends_in_the_block_commits_nothing(store, db):
    for is_joined in (False, True):
        attempt = Attempt(leader(1)._lease, {"id": 1, "job": "order", "attempt": 1})
        async with db.begin() if is_joined else contextlib.AsyncExitStack():
            with pytest.raises(fence.FenceRefused, match="was cancelled or has ended"):
                async with db.fenced(Leadership(attempt)):
                    await db.add(1)
                    attempt.lose()

    assert store.committed() == []


@each_driver
async def test_a_leadership_that_has_ended_commits_nothing_whatever_the_tables_say(store, db):
    with pytest.raises(fence.FenceRefused, match="leadership with fence 1 .* has ended"):
        async with db.fenced(leader(1)):
            await db.add(1)
            leader(1)._lease.lose()

    with pytest.raises(fence.FenceRefused):
        async with db.fenced(leader(1)):
            pytest.fail("the block has begun")
    with pytest.raises(fence.FenceRefused):
        await db.enter(leader(1))

    assert store.committed() == []


@with_drivers(lambda driver: driver != "sqlite3")
async def test_a_savepoint_works_inside_the_block_and_is_refused_around_it(store, db):
    with pytest.raises(HustingsError, match="inside a savepoint"):
        async with db.begin(), db.savepoint():
            await db.write(leader(1))

    async with db.fenced(leader(1)):
        with pytest.raises(ZeroDivisionError):
            async with db.savepoint():
                await db.write(leader(1))
                raise ZeroDivisionError
        async with db.savepoint():
            await db.add(2)

    assert store.committed() == [2]


@with_drivers(lambda driver: driver not in ("sqlite3", "asyncpg"))
async def test_no_write_escapes_by_a_commit_or_rollback_in_the_block(store, db):
    for end in (db.own.commit, db.own.rollback):
        for has_read in (False, True):
            if has_read:
                await db.run("SELECT 1")
            with pytest.raises(Exception, match="Do not commit|forbidden"):
                async with db.fenced(leader(1)):
                    await db.add(8)
                    await result(end())
                    await db.add(9)
                    await result(db.own.commit())

    await db.write(leader(1))
    assert store.committed() == [1]


@each_driver
async def test_a_block_whose_transaction_has_ended_or_failed_raises(store, db):
    endings = [["ROLLBACK"], ["COMMIT"]]
    if not store.is_sqlite:
        endings += [["SELECT 1 / 0"], ["SAVEPOINT own", "SELECT 1 / 0"]]
        endings += [["COMMIT AND CHAIN"], ["ROLLBACK", "BEGIN"]]

    for statements in endings:
        with pytest.raises(HustingsError, match="ended or has failed"):
            async with db.fenced(leader(1)):
                for statement in statements:
                    with contextlib.suppress(Exception):
                        await db.run(statement)

        await db.write(leader(1))
    assert len(store.committed()) == len(endings)


@with_drivers(lambda driver: "async" in driver)
async def test_a_block_that_has_swallowed_a_cancelled_statement_raises(store, db):
    with pytest.raises(Exception, match="ended or has failed|invalid transaction"):
        async with db.fenced(leader(1)):
            await db.run("INSERT INTO orders VALUES (1)")
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(db.run("SELECT pg_sleep(10)"), 0.1)

    assert store.committed() == []


@with_drivers(lambda driver: "async" in driver)
async def test_repeated_cancellations_leave_no_transaction_open(store, db):
    async def write_slowly():
        async with db.fenced(leader(1), shared=True):
            await db.run("SELECT pg_sleep(1)")

    sleepers = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
    task = asyncio.create_task(write_slowly())
    await asyncio.to_thread(wait_for, "the block to sleep", lambda: store.committed(sleepers))
    while task.cancel():
        await asyncio.sleep(0)

    # A connection that is still in the transaction would take every later block with it.
    unfinished = "SELECT pid FROM pg_stat_activity WHERE state LIKE 'idle in transaction%'"
    await asyncio.to_thread(wait_for, "the sleep to end", lambda: not store.committed(sleepers))
    await asyncio.to_thread(wait_for, "the rollback", lambda: not store.committed(unfinished))


@each_postgres_driver
async def test_a_block_leaves_its_connection_as_it_was(store, db):
    for _ in range(2):
        await db.write(leader(1))

    settings = "'default_transaction_read_only', 'statement_timeout', 'lock_timeout'"
    async with db.begin():
        await db.run(
            f"INSERT INTO orders SELECT 9 FROM pg_settings WHERE name IN ({settings}) AND setting = reset_val"
        )
    assert store.committed() == [1, 1, 9, 9, 9]


def test_a_block_keeps_the_isolation_level_and_the_mode_of_psycopg(request):
    import psycopg

    store = Store("psycopg", request)
    store.enter(leader(1))

    with psycopg.connect(store.place, options="-cdefault_transaction_read_only=on") as db:
        db.isolation_level, db.read_only = psycopg.IsolationLevel.SERIALIZABLE, False
        with fence.transaction(db, "orders", leader(1)):
            assert db.execute("SHOW transaction_isolation").fetchone() == ("serializable",)
        assert not db.autocommit

        # The server reports no change of this default, so the fence must ask for its mark.
        broken = pytest.raises(HustingsError, match="ended or has failed")
        with broken, fence.transaction(db, "orders", leader(1)):
            db.execute("COMMIT AND CHAIN")


@pytest.mark.parametrize("factory", ["scalar_row", "namedtuple_row", "dict_row"])
@pytest.mark.parametrize("is_pipeline", [False, True])
def test_the_fence_ignores_the_row_factory_of_psycopg(request, factory, is_pipeline):
    import psycopg

    store = Store("psycopg", request)
    row_factory = getattr(psycopg.rows, factory)

    with (
        psycopg.connect(store.place, row_factory=row_factory) as db,
        db.pipeline() if is_pipeline else contextlib.nullcontext(),
    ):
        fence.enter(db, "orders", leader(1))
        for scope in (contextlib.nullcontext, db.transaction):
            for shared in (False, True):
                with scope(), fence.transaction(db, "orders", leader(1), shared=shared):
                    db.execute("INSERT INTO orders VALUES (1)")
        assert db.row_factory is row_factory

    assert store.committed() == [1] * 4


def test_the_fence_ignores_the_row_factory_of_sqlite(request):
    store = Store("sqlite3", request)

    with store.plain() as db:
        db.row_factory = lambda _, row: {"first": row[0]}
        fence.enter(db, "orders", leader(1))
        with fence.transaction(db, "orders", leader(1)):
            db.execute("INSERT INTO orders VALUES (1)")
        assert db.execute("SELECT 1").fetchone() == {"first": 1}

    assert store.committed() == [1]


@with_drivers(lambda driver: driver.startswith(("psycopg", "session", "connection")))
async def test_enter_commits_pending_writes_only_under_the_fence(store, db):
    await db.add(2)
    await db.enter(leader(2))

    await db.add(1)
    with pytest.raises(fence.FenceRefused):
        await db.enter(leader(1))
    await result(db.own.commit())

    assert store.committed() == [2]


def test_sqlites_implicit_transaction_is_committed(request):
    store = Store("sqlite3", request)
    modes = [{}, {"autocommit": False}]

    for mode in modes:
        with contextlib.closing(sqlite3.connect(store.place, **mode)) as db:
            fence.enter(db, "orders", leader(1))
            db.execute("INSERT INTO orders VALUES (1)")
            with fence.transaction(db, "orders", leader(1)):
                db.execute("INSERT INTO orders VALUES (1)")

    assert len(store.committed()) == 2 * len(modes)


@with_drivers(lambda driver: driver in ("asyncpg", "session+asyncpg"))
async def test_another_task_cannot_join_the_block(store, db):
    async with db.fenced(leader(1)):
        with pytest.raises(HustingsError, match="Give each its own connection"):
            await asyncio.create_task(db.write(leader(1)))


@each_postgres_driver
async def test_the_fence_keeps_each_isolation_level_and_holds_there(store, _):
    for token, level in enumerate(["read committed", "repeatable read", "serializable"], 1):
        store.set_isolation(level)
        async with store.connect() as db:
            async with db.fenced(leader(token)):
                is_kept = f"current_setting('transaction_isolation') = '{level}'"
                await db.run(f"INSERT INTO orders SELECT {token} WHERE {is_kept}")

            with pytest.raises(Exception, match="was refused|could not serialize"):
                async with db.begin():
                    await db.run("SELECT count(*) FROM orders")
                    store.enter(leader(token + 1))
                    await db.write(leader(token))

    assert store.committed() == [1, 2, 3]


@each_postgres_driver
async def test_another_job_does_not_fail_an_open_serializable_transaction(store, _):
    store.set_isolation("serializable")

    async with store.connect() as db, db.begin():
        await db.run("SELECT 1")
        store.enter(leader(1))
        with store.plain() as other, fence.transaction(other, "orders", leader(1)):
            other.execute("INSERT INTO orders VALUES (0)")
        await db.write(leader(1))

    assert store.committed() == [0, 1]


@each_postgres_driver
async def test_a_serializable_block_sees_the_job_that_it_waited_for(store, _):
    store.set_isolation("serializable")
    store.run("INSERT INTO orders VALUES (0)")
    increment = "UPDATE orders SET number = number + 1"

    def other_job():
        with store.plain() as db, fence.transaction(db, "orders", leader(1), wait_max=PATIENCE):
            db.execute(increment)
            wait_for("the block to wait", lambda: store.committed(WAITERS))

    with ThreadPoolExecutor() as threads:
        other = threads.submit(other_job)
        holders = "SELECT pid FROM pg_locks WHERE locktype = 'advisory'"
        wait_for("the other job", lambda: store.committed(holders))
        async with store.connect() as db, db.fenced(leader(1), shared=False):
            await db.run(increment)
        other.result()

    assert store.committed() == [2]
