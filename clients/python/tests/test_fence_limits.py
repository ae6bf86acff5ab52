"""An error names `wait_max` if that has caused it, and only then."""

import asyncio
import time

import pytest
from databases import each_postgres_driver, leader, with_drivers
from support import wait_for

from hustings import HustingsError
from hustings._errors import describe
from hustings._protocol import ERROR_CHARS_MAX

pytestmark = pytest.mark.xdist_group("postgres")
WAIT_MAX = 0.6
HOLDERS = "SELECT DISTINCT pid FROM pg_locks WHERE locktype = 'advisory'"


def wait_for_disconnect(store):
    # The server's idle time begins before the client's, which alone can explain the error.
    time.sleep(WAIT_MAX / 2)
    wait_for("the session's end", lambda: not store.committed(HOLDERS))


def assert_names_the_limit(error, cause):
    reported = describe(error)[:ERROR_CHARS_MAX]
    assert "the fence of 'orders' has wait_max=0.6" in reported
    assert cause in reported and "raise wait_max" in reported
    assert not isinstance(error, HustingsError)


@each_postgres_driver
async def test_a_block_that_computes_too_long(store, db):
    with pytest.raises(Exception, match="wait_max") as raised:
        async with db.fenced(leader(1), wait_max=WAIT_MAX):
            await db.add(1)
            wait_for_disconnect(store)

    assert_names_the_limit(raised.value, "idle for over 0.3 s")
    assert store.committed() == []


@each_postgres_driver
async def test_a_joined_block_that_awaits_too_long(store, db):
    with pytest.raises(Exception) as raised:
        async with db.begin(), db.fenced(leader(1), wait_max=WAIT_MAX):
            await asyncio.to_thread(wait_for_disconnect, store)
            await db.run("SELECT 1")

    assert_names_the_limit(raised.value, "idle for over 0.3 s")


@each_postgres_driver
async def test_a_long_wait_for_a_lock(store, db):
    with store.plain() as other, pytest.raises(Exception, match="lock timeout") as raised:
        other.execute("BEGIN; LOCK orders")
        async with db.fenced(leader(1), wait_max=WAIT_MAX):
            await db.run("DELETE FROM orders")

    assert_names_the_limit(raised.value, "waited too long for a lock")


@each_postgres_driver
async def test_a_slow_statement_has_the_sessions_limit_also_after_a_nested_block(store, db):
    async with db.fenced(leader(1), wait_max=1.2):
        await db.run("SELECT pg_sleep(1.3)")
        await db.run("SET LOCAL statement_timeout = 300")
        with pytest.raises(Exception, match="statement timeout") as raised:
            async with db.fenced(leader(1), "other"):
                await db.run("SELECT pg_sleep(5)")

    assert "wait_max" not in describe(raised.value)


@each_postgres_driver
async def test_an_outage_in_a_long_and_busy_block_is_not_blamed_on_the_fence(store, db):
    with store.plain() as admin, pytest.raises(Exception, match="connection") as raised:
        async with db.fenced(leader(1), wait_max=1.2):
            await db.run("SELECT pg_sleep(0.65)")
            admin.execute(f"SELECT pg_terminate_backend(pid, 60000) FROM ({HOLDERS}) AS holders")

    assert "wait_max" not in describe(raised.value)


@each_postgres_driver
async def test_an_outage_in_a_long_statement_is_not_blamed_on_the_fence(store, db):
    with pytest.raises(Exception, match="connection") as raised:
        async with db.fenced(leader(1), wait_max=1.2):
            await db.run("SELECT pg_sleep(0.65), pg_terminate_backend(pg_backend_pid())")

    assert "wait_max" not in describe(raised.value)


@with_drivers(lambda driver: "async" in driver)
async def test_another_task_blocks_the_event_loop_during_a_statement(store, db):
    with pytest.raises(Exception, match="wait_max") as raised:
        async with db.fenced(leader(1), wait_max=WAIT_MAX):
            asyncio.get_running_loop().call_later(0.02, wait_for_disconnect, store)
            await db.run("SELECT pg_sleep(0.05)")

    assert_names_the_limit(raised.value, "idle for over 0.3 s")
