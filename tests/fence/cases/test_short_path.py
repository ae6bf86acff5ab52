"""The short path, which a write takes once its attempt has stored the token. See test_cases.py."""

import contextlib
import time

import pytest
from database import PROXIED, Proxy, wait_until
from test_cases import (
    INCREMENT,
    PATIENT,
    TAKEOVER_MAX,
    TOKENS,
    WAITERS,
    each_mode,
    entered,
    results,
)
from writer import RELEASE, RUST, Writer

# What the recipe holds between its lock statement and its check, for token 1 of the writers' group.
RECIPE_LOCKS = """SELECT pg_advisory_xact_lock(key), pg_advisory_xact_lock(key # 1)
FROM raft_fence_group, hashtextextended(resource, group_key # 'raft_fence'::regclass::bigint) AS key
WHERE resource = 'orders'"""


def settled(writer, **options):
    """A Rust writer must see committed tables once before it takes the short path."""
    for _ in range(2):
        assert writer.enter(**options).result() == "done"
    return writer


@contextlib.contextmanager
def server_log(db):
    """Yields a function that returns what the server has logged since."""
    log = db.folder / "postgres.log"
    start = log.stat().st_size
    yield lambda: log.read_bytes()[start:].decode()


@each_mode
@pytest.mark.parametrize("name", ["orders", "o'r\\d$$e%s:p1 $1 {token}; --", "café"])
def test_the_usual_write_compiles_no_block_and_searches_no_sessions(
    db, start, driver, shared, name
):
    db.query("ALTER ROLE app SET log_statement = 'all'", "admin")
    writer = settled(start(driver, 1, is_volatile=False), resource=name)

    with server_log(db) as logged:
        assert writer.write(resource=name, shared=shared).result() == "done"

    assert "INSERT INTO writes" in logged()
    assert "DO $$" not in logged() and "pg_stat_activity" not in logged()


def test_writers_that_queue_stay_on_the_short_path(db, start, driver):
    db.query("ALTER ROLE app SET log_statement = 'all'", "admin")
    writer = start(driver, 1)

    # The order in which a commit releases its locks depends on the resource's name.
    for name in "abcdef":
        settled(writer, resource=name)
        with server_log(db) as logged:
            assert results([writer.write(resource=name, times=25) for _ in range(4)]) == {"done"}
        assert logged().count("DO $$") <= 10, name


@each_mode
def test_a_write_at_read_committed_leaves_no_dead_row(db, start, driver, shared):
    versions = "SELECT ctid FROM raft_fence UNION ALL SELECT ctid FROM raft_fence_group"
    writer = settled(start(driver, 1, is_volatile=False))
    before = db.query(versions)

    # A new attempt's first write takes the long path.
    writer.retry()
    for options in [{}, {"times": 3}, {"before": "SELECT 1"}]:
        assert writer.write(shared=shared, **options).result() == "done"
        assert db.query(versions) == before, options


@pytest.mark.parametrize("level", ["repeatable read", "serializable"])
@pytest.mark.parametrize(
    "drivers", [("asyncpg", "pg"), ("pg", RELEASE), (RELEASE, "psycopg")], ids="-".join
)
@pytest.mark.parametrize("is_short", [False, True], ids=["long", "short"])
def test_a_stricter_block_sees_the_one_that_it_waited_for(db, start, level, drivers, is_short):
    db.query(f"ALTER ROLE app SET default_transaction_isolation = '{level}'")
    first, second = [start(name, 1, is_volatile=True) for name in drivers]
    if is_short:
        entered(first)
        entered(second)
    else:
        entered(start(drivers[0], 1, is_volatile=True))
    holder = first.write(INCREMENT, "hold", **PATIENT).inside()
    queued = second.write(INCREMENT, **PATIENT)
    wait_until("it waits", lambda: db.query(WAITERS))

    first.go()

    assert results([holder, queued]) == {"done"}
    assert db.query("SELECT number FROM counter") == [2]


@pytest.mark.parametrize("driver", ["psycopg", "asyncpg", "pg"])
def test_the_rewrite_follows_a_change_of_the_isolation_level(db, driver):
    version = "SELECT xmin::text FROM raft_fence_group WHERE resource = 'orders'"
    db.query("ALTER ROLE app SET log_statement = 'all'", "admin")

    with contextlib.closing(Writer(driver, db.url(), 1)) as writer:
        entered(writer)
        for level, rewrites in [("serializable", True), ("read committed", False)]:
            db.query(f"ALTER ROLE app SET default_transaction_isolation = '{level}'")
            for is_short in (False, True):
                before = db.query(version)
                with server_log(db) as logged:
                    assert writer.write().result() == "done"

                assert (db.query(version) != before) == rewrites, (level, is_short)
                assert ("DO $$" not in logged()) == is_short, level


def test_a_transaction_adds_few_round_trips(db, driver):
    def count(**options):
        before = proxy.round_trips
        assert writer.write(**options).result() == "done"
        return proxy.round_trips - before

    with (
        contextlib.closing(Proxy(db, delay=0.02)) as proxy,
        contextlib.closing(Writer(driver, db.url(PROXIED), 1)) as writer,
    ):
        settled(writer)
        unfenced = count(resource=None)
        added = [count(shared=shared) - unfenced for shared in (False, True)]

    assert added == ([2, 2] if driver in RUST else [0, 0] if driver == "pg" else [0, 1])


@each_mode
def test_a_write_waits_for_the_resource_longer_than_for_another_lock(db, start, driver, shared):
    writer = settled(start(driver, 1))
    holder = writer.write("hold", **PATIENT).inside()

    with server_log(db) as logged:
        queued = writer.write(shared=shared, wait_max=2)
        wait_until("its first wait has timed out", lambda: "lock timeout" in logged())
    writer.go()

    assert results([holder, queued]) == {"done"}


@each_mode
def test_a_wait_in_vain_ends_at_its_limit_and_names_the_holder(db, start, driver, shared):
    writer = settled(start(driver, 1))
    holder = writer.write("hold", **PATIENT).inside()
    (pid,) = db.query("SELECT DISTINCT pid FROM pg_locks WHERE locktype = 'advisory'")

    began = time.monotonic()
    assert f"pg_terminate_backend({pid})" in writer.write(shared=shared, wait_max=1).result()
    assert 2.9 < time.monotonic() - began < 3.9

    writer.go()
    assert holder.result() == "done"


def test_a_leader_that_has_entered_still_ends_a_former_one_s_frozen_session(db, start, driver):
    new = settled(start(driver, 2))

    with db.connect() as former:
        former.execute(f"BEGIN; {RECIPE_LOCKS}")
        began = time.monotonic()
        assert new.write().result() == "done"
        assert time.monotonic() - began < TAKEOVER_MAX

        with pytest.raises(Exception, match="terminating connection|closed the connection"):
            former.execute("COMMIT")


def test_a_write_that_queues_while_the_token_is_replaced_is_refused(db, start, driver):
    writer = settled(start(driver, 1))
    holder = writer.write("UPDATE raft_fence SET newest = 2", "hold", **PATIENT).inside()
    queued = [writer.write(shared=shared, **PATIENT) for shared in (False, True)]
    wait_until("both wait", lambda: len(db.query(WAITERS)) == 2)

    writer.go()

    assert (holder.result(), results(queued)) == ("done", {"refused"})
    assert db.query(TOKENS) == [1]


def test_a_role_that_may_create_nothing_still_writes(db, start, driver):
    entered(start(driver, 1))
    db.query("REVOKE CREATE ON SCHEMA public FROM app", "admin")
    try:
        assert settled(start(driver, 2)).write().result() == "done"
    finally:
        db.query("GRANT CREATE ON SCHEMA public TO app", "admin")
