"""The shared mode and the default limits, with each library. tests/fence/cases has the rest."""

import re
import sys
from unittest import mock

import pytest
from databases import Store, each_postgres_driver, leader, with_drivers

from hustings import HustingsError, Leadership, fence
from hustings._fence import claim
from hustings._lease import Attempt

pytestmark = pytest.mark.xdist_group("postgres")

PRINT_LIMITS = """import os, sys, psycopg, hustings
def work(lead):
    with psycopg.connect(sys.argv[1]) as db, hustings.fence.transaction(db, "orders", lead):
        names = ["lock_timeout", "idle_in_transaction_session_timeout"]
        print(f"limits {[db.execute('SHOW ' + name).fetchone()[0] for name in names]}")
work(None) if "HUSTINGS_FENCE" in os.environ else hustings.blocking.while_leader(work)"""


@each_postgres_driver
async def test_a_shared_block_is_refused_at_its_end_if_a_successor_did_not_wait(store, db):
    with pytest.raises(fence.FenceRefused):
        async with db.fenced(leader(1), shared=True):
            await db.add(1)
            store.run("UPDATE raft_fence SET newest = 2")

    assert store.committed() == []


@each_postgres_driver
async def test_a_shared_transaction_cannot_become_exclusive(store, db):
    async with db.fenced(leader(1), shared=False), db.fenced(leader(1), shared=True):
        await db.add(1)

    with pytest.raises(HustingsError, match="cannot become exclusive"):
        async with db.fenced(leader(1), shared=True), db.fenced(leader(1), shared=False):
            await db.add(2)

    assert store.committed() == [1]


@each_postgres_driver
async def test_a_first_block_without_enter_creates_the_tables(store, db):
    store.run("DROP TABLE raft_fence, raft_fence_group")
    leader.cache_clear()

    async with db.fenced(leader(1), shared=True):
        await db.add(1)

    assert store.committed() == store.committed("SELECT newest FROM raft_fence") == [1]


@each_postgres_driver
async def test_a_timeout_names_the_session_that_holds_the_row(store, db):
    store.run("INSERT INTO orders VALUES (1)")

    with store.plain() as other:
        other.execute("BEGIN; DELETE FROM orders")
        with pytest.raises(Exception, match=f"session {other.info.backend_pid} .* may block"):
            async with db.fenced(leader(1), wait_max=0.6):
                await db.run("DELETE FROM orders")


@each_postgres_driver
async def test_a_slow_transaction_of_the_same_leader_is_not_named_as_a_blocker(store, db):
    store.run("INSERT INTO orders VALUES (1)")

    with store.plain() as other, fence.transaction(other, "other", leader(1)):
        other.execute("DELETE FROM orders")
        with pytest.raises(Exception, match="lock timeout") as raised:
            async with db.fenced(leader(1), wait_max=0.6):
                await db.run("DELETE FROM orders")

    assert "may block" not in f"{raised.value} {getattr(raised.value, '__notes__', '')}"


@with_drivers(lambda driver: "+" in driver and "sqlite" not in driver)
async def test_enter_tries_again_after_it_has_lost_its_connection(store, db):
    store.run("""CREATE SEQUENCE tries;
        CREATE FUNCTION end_first() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
          PERFORM pg_terminate_backend(pg_backend_pid()) WHERE nextval('tries') = 1;
          RETURN new;
        END $$;
        CREATE TRIGGER end_first BEFORE UPDATE ON raft_fence FOR EACH ROW EXECUTE FUNCTION end_first()""")

    await db.enter(leader(2))

    assert store.committed("SELECT newest FROM raft_fence, tries WHERE last_value = 2") == [2]


def test_only_row_locks_before_the_first_fence_are_warned_of(request, caplog):
    claim._warn_of_row_locks.cache_clear()
    with Store("psycopg", request).plain() as db:
        for first, warnings in [("SELECT FROM orders", 0), ("INSERT INTO orders VALUES (0)", 1)]:
            with db.transaction():
                db.execute(first)
                for resource in ("orders", "other"):
                    with fence.transaction(db, resource, leader(1)):
                        db.execute("INSERT INTO orders VALUES (1)")

            assert caplog.text.count("already holds row locks") == warnings

    assert "in test_only_row_locks_before_the_first_fence_are_warned_of" in caplog.text


@each_postgres_driver
async def test_row_locks_are_warned_of_once_for_each_job(store, db):
    claim._warn_of_row_locks.cache_clear()

    with mock.patch.object(claim.log, "warning") as warning:
        for job in ("bill", "bill", "ship", "bill"):
            attempt = Attempt(leader(1)._lease, {"id": 1, "job": job, "attempt": 1})
            async with db.begin():
                await db.run("INSERT INTO orders VALUES (0)")
                await db.write(Leadership(attempt))

    texts = [call.args[0] % call.args[1:] for call in warning.call_args_list]
    assert re.findall(r"'orders' in job (\w+) joins", "".join(texts)) == ["bill", "ship"]


@pytest.mark.parametrize("mode", [[], ["--standby"]])
def test_the_default_limits_follow_the_members_tolerance(start_member, request, mode):
    command = [sys.executable, "-c", PRINT_LIMITS, Store("psycopg", request).place]

    member = start_member("--tolerate-pauses=7s", *mode, "--", *command)

    # The tolerance of 7 s is added to the default `wait_max` of 2 s, and to half of that.
    assert member.wait_for(r"limits (\[.*\])")[1] == "['9s', '8s']"
