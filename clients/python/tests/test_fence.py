"""`hustings.fence` with each driver.

examples/agents/tests compares its statements with the Rust library's, and freezes its writers.
"""

import asyncio
import contextlib
import runpy
import sqlite3
import subprocess
import sys
import threading
import uuid
from datetime import datetime, timezone

import pytest
from support import PATIENCE, ROOT, copy_blocks

import hustings
from hustings import fence
from hustings._leadership import Lease
from hustings.testing import FakeMember

POSTGRES = ["psycopg", "psycopg-async", "asyncpg"]
# `Fence::group_key` of the cluster "planner" and the group "main".
GROUP_KEY = 4_287_676_800_676_651_889
# One worker runs this module, so that one server is enough.
pytestmark = pytest.mark.xdist_group("postgres")


def leader(token, group="main"):
    return hustings.Leadership(Lease({"fence": token, "cluster": "planner", "group": group}))


class Database:
    """Gives a connection of any driver the same async methods."""

    def __init__(self, db, is_async):
        self.db, self._is_async = db, is_async

    async def enter(self, lead):
        if self._is_async:
            await fence.enter_async(self.db, "orders", lead)
        else:
            fence.enter(self.db, "orders", lead)

    @contextlib.asynccontextmanager
    async def transaction(self, lead, **options):
        if self._is_async:
            async with fence.transaction_async(self.db, "orders", lead, **options):
                yield
        else:
            with fence.transaction(self.db, "orders", lead, **options):
                yield

    async def run(self, statement):
        await self.db.execute(statement) if self._is_async else self.db.execute(statement)

    async def write(self, lead, **options):
        async with self.transaction(lead, **options):
            await self.run(f"INSERT INTO orders VALUES ({lead.fence})")


@pytest.fixture
def url(postgres):
    """An empty database, apart from the table `orders`."""
    import psycopg

    name = f"test_{uuid.uuid4().hex}"
    with psycopg.connect(postgres, autocommit=True) as db:
        db.execute(f"CREATE DATABASE {name}")
    url = postgres.replace("/postgres?", f"/{name}?")
    with psycopg.connect(url) as db:
        db.execute("CREATE TABLE orders (number BIGINT)")
    return url


class Store:
    def __init__(self, driver, request):
        self._driver = driver
        if driver == "sqlite3":
            self._place = request.getfixturevalue("folder") / "orders.db"
            self.committed("CREATE TABLE orders (number BIGINT)")
        else:
            self._place = request.getfixturevalue("url")

    def _connect_sync(self):
        if self._driver == "sqlite3":
            return sqlite3.connect(self._place)
        import psycopg

        return psycopg.connect(self._place)

    @contextlib.asynccontextmanager
    async def connect(self):
        """With the driver's defaults."""
        import asyncpg
        import psycopg

        if self._driver in ("sqlite3", "psycopg"):
            with contextlib.closing(self._connect_sync()) as db:
                yield Database(db, is_async=False)
        elif self._driver == "asyncpg":
            pool = asyncpg.create_pool(self._place, min_size=1)
            async with pool, pool.acquire() as db:
                yield Database(db, is_async=True)
        else:
            db = await psycopg.AsyncConnection.connect(self._place)
            yield Database(db, is_async=True)
            await db.close()

    def committed(self, query="SELECT number FROM orders"):
        with contextlib.closing(self._connect_sync()) as db:
            return [row[0] for row in db.execute(query)]


@pytest.mark.parametrize("driver", ["sqlite3", *POSTGRES])
def test_only_the_newest_leader_of_the_group_writes(driver, request):
    store = Store(driver, request)

    async def main():
        async with store.connect() as old, store.connect() as new:
            await old.enter(leader(1))
            await old.write(leader(1))
            await new.enter(leader(2))
            for lead, cause in [
                (leader(1), "fence 1 was refused for 'orders': a newer leader"),
                (leader(2**38 + 3), "implausible"),
                (leader(3, "search"), "another cluster or group"),
            ]:
                with pytest.raises(fence.FenceRefused, match=cause):
                    await old.write(lead)
            with pytest.raises(ZeroDivisionError):
                async with new.transaction(leader(2)):
                    await new.run("INSERT INTO orders VALUES (0)")
                    raise ZeroDivisionError
            async with new.transaction(leader(2)):
                with pytest.raises(hustings.HustingsError, match="already open"):
                    await new.write(leader(2))
            await new.write(leader(2))
            assert store.committed() == [1, 2]

    asyncio.run(main())
    assert store.committed("SELECT group_key FROM raft_fence_group") == [GROUP_KEY]


@pytest.mark.parametrize("driver", POSTGRES)
def test_a_successor_ends_the_stalled_transaction_of_a_former_leader(driver, request):
    import psycopg

    store = Store(driver, request)

    async def main():
        async with store.connect() as new:
            with contextlib.closing(psycopg.connect(request.getfixturevalue("url"))) as old:
                fence.enter(old, "orders", leader(1))
                with (
                    pytest.raises(psycopg.OperationalError),
                    fence.transaction(old, "orders", leader(1), wait_max=PATIENCE),
                ):
                    old.execute("INSERT INTO orders VALUES (1)")
                    # Its first attempt times out, because that transaction is still young.
                    await new.write(leader(2), wait_max=0.6)

    asyncio.run(main())
    assert store.committed() == [2]


@pytest.mark.parametrize("driver", POSTGRES)
def test_a_timeout_in_the_block_is_not_retried(driver, request):
    store = Store(driver, request)

    async def main():
        async with store.connect() as db:
            await db.enter(leader(1))
            async with db.transaction(leader(1), wait_max=0.6):
                await db.run("SELECT pg_sleep(60)")

    with pytest.raises(Exception, match="statement timeout"):
        asyncio.run(main())


def test_all_members_can_create_the_tables_at_once(url):
    import psycopg

    start, entered = threading.Barrier(4), []

    def enter(resource):
        with psycopg.connect(url) as db:
            start.wait()
            fence.enter(db, resource, leader(1))
            entered.append(resource)

    threads = [threading.Thread(target=enter, args=[name]) for name in "abcd"]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert sorted(entered) == list("abcd")


def test_the_documented_work_writes_until_its_fence_is_refused(url, folder, monkeypatch, request):
    copy_blocks("docs/python.md", folder)
    monkeypatch.setenv("DATABASE_URL", url)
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

    with FakeMember(timeout=PATIENCE, start=datetime.fromtimestamp(0, timezone.utc)) as member:
        asyncio.run(main(member))
    assert Store("psycopg", request).committed() == [1, 2, 3]
    (failure,) = member.failures
    assert failure.startswith("order: FenceRefused: fence 6 was refused")


@pytest.mark.parametrize(
    ("group", "keys"), [({"HUSTINGS_GROUP": "main"}, [(GROUP_KEY,)]), ({}, [])]
)
def test_without_lead_the_environment_has_the_token_and_the_group(monkeypatch, group, keys):
    for name, value in {"HUSTINGS_FENCE": "5", "HUSTINGS_CLUSTER": "planner", **group}.items():
        monkeypatch.setenv(name, value)
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        fence.enter(db, "orders")
        assert db.execute("SELECT newest FROM raft_fence").fetchall() == [(5,)]
        assert db.execute("SELECT group_key FROM raft_fence_group").fetchall() == keys


def test_a_program_under_plain_run_enters_its_fence(start_member, folder):
    script = """import os, sqlite3, hustings
hustings.fence.enter(sqlite3.connect("orders.db"), "orders")
print(f"entered {os.environ['HUSTINGS_FENCE']}.")"""
    member = start_member("--", sys.executable, "-c", script)
    token = int(member.wait_for(r"entered (\d+)\.")[1])
    with contextlib.closing(sqlite3.connect(folder / "orders.db")) as db:
        assert db.execute("SELECT newest FROM raft_fence").fetchall() == [(token,)]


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
