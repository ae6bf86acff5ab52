"""`hustings.fence` with each driver.

tests/fence/sql compares its group keys with the Rust library's, and freezes its writers.
"""

import asyncio
import contextlib
import runpy
import sqlite3
import subprocess
import sys
import threading
from datetime import UTC, datetime

import pytest
from databases import Store, each_driver, each_postgres_driver, in_loop, leader, with_drivers
from support import PATIENCE, ROOT, copy_blocks

import hustings
from hustings import fence
from hustings.testing import FakeMember

# `Fence::group_key` of the cluster "planner" and the group "main".
GROUP_KEY = 4_287_676_800_676_651_889
# One worker runs the fence's tests, so that one server is enough.
pytestmark = pytest.mark.xdist_group("postgres")


@each_driver
async def test_only_the_newest_leader_of_the_group_writes(store, db):
    await db.write(leader(1))
    store.enter(leader(2))

    for lead, cause in [
        (leader(1), "fence 1 was refused for 'orders': a newer leader"),
        (leader(2**38 + 3), "implausible"),
        (leader(3, "search"), "another cluster or group"),
    ]:
        with pytest.raises(fence.FenceRefused, match=cause):
            await db.write(lead)

    with pytest.raises(ZeroDivisionError):
        async with db.fenced(leader(2)):
            await db.add(0)
            raise ZeroDivisionError

    await db.write(leader(2))
    assert store.committed() == [1, 2]
    assert store.committed("SELECT group_key FROM raft_fence_group") == [GROUP_KEY]


@each_driver
async def test_only_enter_creates_tables_that_were_dropped(store, db):
    store.run("DROP TABLE raft_fence")

    with pytest.raises(Exception, match="missing.*migrations"):
        await db.write(leader(1))
    assert store.committed() == []

    await db.enter(leader(2))
    await db.write(leader(2))
    assert store.committed() == [2]


@each_driver
async def test_two_clusters_do_not_write_with_one_token(store, db):
    blue, green = (leader(2, bootstrap=16 * digit) for digit in "ab")
    await db.enter(blue)

    with pytest.raises(fence.FenceRefused, match="cluster of the same name"):
        await db.write(green)

    for lead in (blue, leader(2), leader(3, bootstrap=16 * "b")):
        await db.write(lead)
    assert store.committed() == [2, 2, 3]


@each_postgres_driver
async def test_a_block_commits_under_another_search_path(store, db):
    for shared in (False, True):
        async with db.fenced(leader(1), shared=shared):
            await db.run("INSERT INTO orders VALUES (1)")
            await db.run("SET LOCAL search_path = ''")

    assert store.committed() == [1, 1]


# The sessions of these tests get a new connection for each transaction.
@with_drivers(lambda driver: not any(it in driver for it in ("sqlite", "session", "scoped")))
async def test_a_path_without_a_fence_falls_back_to_the_one_that_was_entered(store, db):
    store.run("CREATE SCHEMA app; CREATE TABLE app.orders (number BIGINT)")
    store.run("DROP TABLE raft_fence, raft_fence_group; CREATE SCHEMA other")
    lead = leader(2)

    async def select(tenant):
        async with db.begin():
            await db.run(f"SET search_path = {tenant}")

    # A pooled connection has kept the path of the last request.
    await select("other")
    await db.enter(lead)

    await select("app")
    for number, shared in enumerate([False, True, True]):
        async with db.fenced(lead, shared=shared):
            await db.add(number)

    assert store.committed("SELECT number FROM app.orders ORDER BY 1") == [0, 1, 2]
    assert store.committed("SELECT newest FROM other.raft_fence") == [2]


def load_tables(store, fixture):
    dump = ROOT / "tests/storage/formats" / fixture / "tables.sql"
    for statement in dump.read_text().split(";"):
        if "raft_fence" in statement:
            store.run(statement)


@pytest.mark.parametrize("driver", ["sqlite3", "psycopg"])
def test_the_tables_of_a_release_keep_the_cluster_of_their_token(driver, request):
    store = Store(driver, request)
    load_tables(store, "fence-tables-bootstrap")

    with pytest.raises(fence.FenceRefused, match="cluster of the same name"):
        store.enter(leader(1, bootstrap="0123456789abcdef"))

    # The row keeps the lower half of the hash.
    store.enter(leader(1, bootstrap="00000000883bf3f2"))
    assert store.committed("SELECT newest FROM raft_fence") == [1]


@pytest.mark.parametrize("driver", ["sqlite3", "psycopg"])
def test_the_tables_of_a_release_keep_their_token_and_group(driver, request):
    store = Store(driver, request)
    load_tables(store, "fence-tables")

    for lead, cause in [(leader(4), "a newer leader"), (leader(6, "search"), "another cluster")]:
        with pytest.raises(fence.FenceRefused, match=cause):
            store.enter(lead)

    store.enter(leader(6))
    assert store.committed("SELECT newest FROM raft_fence") == [6]


@each_postgres_driver
async def test_a_successor_ends_the_stalled_transaction_of_a_former_leader(store, db):
    import psycopg

    with (
        store.plain() as old,
        pytest.raises(psycopg.OperationalError),
        fence.transaction(old, "orders", leader(1), wait_max=PATIENCE),
    ):
        old.execute("INSERT INTO orders VALUES (1)")
        await db.run("SELECT 1")
        # Its first attempt times out, because that transaction is still young.
        await db.enter(leader(2), wait_max=0.6)

    await db.write(leader(2))
    assert store.committed() == [2]


@in_loop
async def test_a_timeout_in_the_block_is_not_retried(request):
    async with Store("asyncpg", request).connect() as db:
        await db.enter(leader(1))
        with pytest.raises(Exception, match="statement timeout"):
            async with db.fenced(leader(1)):
                await db.run("SET LOCAL statement_timeout = 100; SELECT pg_sleep(60)")


@pytest.mark.parametrize("missing", ["neither", "raft_fence", "raft_fence_group"])
def test_a_new_schema_does_not_split_the_fence(request, missing):
    store = Store("psycopg", request)
    store.enter(leader(1))

    with store.plain() as new:
        new.execute(f"DROP TABLE IF EXISTS {missing}")
        new.execute("CREATE SCHEMA app; SET search_path = app, public")
        fence.enter(new, "orders", leader(2))

    assert store.committed("SELECT tablename FROM pg_tables WHERE schemaname = 'app'") == []
    with pytest.raises(fence.FenceRefused):
        store.enter(leader(1))


def test_all_members_can_create_the_tables_at_once(request):
    store = Store("psycopg", request)
    start, entered = threading.Barrier(4), []

    def enter(resource):
        with store.plain() as db:
            start.wait()
            fence.enter(db, resource, leader(1))
            entered.append(resource)

    threads = [threading.Thread(target=enter, args=[name]) for name in "abcd"]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert sorted(entered) == list("abcd")


def test_the_documented_work_writes_until_its_fence_is_refused(folder, monkeypatch, request):
    store = Store("psycopg", request)
    copy_blocks("docs/fences.md", folder)
    monkeypatch.setenv("DATABASE_URL", store.place)
    jobs = runpy.run_path(str(folder / "orders.py"))["jobs"]

    async def main(member):
        async with hustings.leading(jobs):
            await asyncio.to_thread(member.grant, 7)
            await asyncio.to_thread(member.advance, 120)
            await asyncio.to_thread(member.revoke)
            await asyncio.to_thread(member.grant, 6)
            await asyncio.to_thread(member.advance, 60)
            await asyncio.to_thread(member.revoke)
            await asyncio.to_thread(member.grant, 8)
            await asyncio.to_thread(member.advance, 30)

    with FakeMember(timeout=PATIENCE, start=datetime.fromtimestamp(0, UTC)) as member:
        asyncio.run(main(member))
    assert store.committed() == [1, 2, 3]
    (failure,) = member.failures
    assert failure.startswith("order: FenceRefused: fence 6 was refused")


@pytest.mark.parametrize(
    ("group", "keys"), [({"HUSTINGS_GROUP": "main"}, [(GROUP_KEY,)]), ({}, [])]
)
def test_a_token_that_is_passed_by_hand_needs_no_group(monkeypatch, group, keys):
    for name, value in {"HUSTINGS_FENCE": "5", "HUSTINGS_CLUSTER": "planner", **group}.items():
        monkeypatch.setenv(name, value)
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        fence.enter(db, "orders")
        assert db.execute("SELECT newest FROM raft_fence").fetchall() == [(5,)]
        assert db.execute("SELECT group_key FROM raft_fence_group").fetchall() == keys


def test_plain_run_binds_the_resource_to_its_group(start_member, folder):
    script = """import os, sqlite3, hustings
hustings.fence.enter(sqlite3.connect("orders.db"), "orders")
print(f"entered {os.environ['HUSTINGS_FENCE']}.")"""
    member = start_member("--", sys.executable, "-c", script)
    token = int(member.wait_for(r"entered (\d+)\.")[1])

    with contextlib.closing(sqlite3.connect(folder / "orders.db")) as db:
        assert db.execute("SELECT newest FROM raft_fence").fetchall() == [(token,)]
        keys = dict(db.execute("SELECT resource, group_key FROM raft_fence_group"))
    assert keys.pop("hustings.bootstrap/orders") >> 32 == token
    assert keys == {"orders": GROUP_KEY}


def test_a_resource_bound_to_the_users_own_group_name_stays_writable(start_member, request):
    store = Store("sqlite3", request)
    store.enter(leader(1, "by-hand"))

    script = """import sqlite3, hustings
for resource in "orders", "new":
    hustings.fence.enter(sqlite3.connect("orders.db"), resource)
print("entered".upper())"""
    member = start_member("--", "env", "HUSTINGS_GROUP=by-hand", sys.executable, "-c", script)
    member.wait_for("ENTERED")

    bound = store.committed(f"SELECT resource FROM raft_fence_group WHERE group_key = {GROUP_KEY}")
    assert bound == ["new"]


def test_mistakes_get_an_error_that_names_the_remedy(monkeypatch):
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        with pytest.raises(hustings.HustingsError, match="HUSTINGS_FENCE is not set. Pass"):
            fence.enter(db, "orders")
        monkeypatch.setenv("HUSTINGS_FENCE", "-1")
        with pytest.raises(hustings.HustingsError, match="'-1', which is no fencing token"):
            fence.enter(db, "orders")
        with pytest.raises(TypeError, match="pass the work's argument itself"):
            fence.enter(db, "orders", leader(1).fence)
        with pytest.raises(TypeError, match="sqlite3.Cursor: pass a Connection"):
            fence.enter(db.cursor(), "orders", leader(1))
        with pytest.raises(TypeError, match="use enter and transaction"):
            asyncio.run(fence.enter_async(db, "orders", leader(1)))


def test_the_package_needs_only_the_standard_library():
    script = "import hustings, hustings.testing"
    subprocess.run(
        [sys.executable, "-S", "-c", script], check=True, cwd=ROOT / "clients/python/src"
    )
