"""Tests the PostgreSQL fence for every language and driver, directly and through PgBouncer.

`start(driver, token)` starts a process that writes under that fencing token: see writer.py and the
fixtures in conftest.py. A *block* is the code inside one fenced transaction. Each `write` inserts
its token into the table `writes`, and then runs its steps: SQL, a sleep in seconds, or "hold",
which keeps the transaction open until `go()`. `inside()` waits until it has passed the fence.
"""

import re
import time

import pytest
from database import wait_until
from writer import HERE, RECIPE, RELEASE, RUST

each_mode = pytest.mark.parametrize("shared", [False, True], ids=["exclusive", "shared"])
TOKENS = "SELECT token FROM writes ORDER BY 1"
SESSIONS = "SELECT pid FROM pg_stat_activity"
WAITERS = "SELECT pid FROM pg_locks WHERE NOT granted"
INCREMENT = "UPDATE counter SET number = number + 1"
# At the default tolerance, a successor starts 2.7 s after a freeze, and must write within 5 s.
TAKEOVER_MAX = 5 - 2.7
# With this option, no timeout ends a session during a test.
PATIENT = {"wait_max": 600}


def entered(writer):
    """Commits the empty fenced transaction that precedes an attempt's first read."""
    assert writer.enter().result() == "done"
    return writer


def results(calls):
    return {call.result() for call in list(calls)}


def test_only_the_newest_leader_of_the_group_writes(db, start, driver):
    def write():
        return {writer.write(resource=name, shared=shared).result() for shared in (True, False)}

    # The name has characters that would break careless SQL quoting or templating.
    name = "o'r\\d$$e%s:p1 $1 {token} é; --"
    writer = start(driver, 5)
    assert write() == {"done"}
    assert db.query("SELECT resource FROM raft_fence") == [name]

    # Each change makes token 5 invalid: a newer token is stored, 5 is implausibly far (over 2^38)
    # above the stored one, or the resource belongs to another group.
    for change in [
        "UPDATE raft_fence SET newest = 6",
        f"UPDATE raft_fence SET newest = {-(2**38)}",
        "UPDATE raft_fence SET newest = 5; UPDATE raft_fence_group SET group_key = 1",
    ]:
        db.query(change)
        assert write() == {"refused"}, change
    assert db.query(TOKENS) == [5, 5]


@each_mode
def test_a_retry_waits_for_the_writers_of_an_ended_attempt(db, start, driver, shared):
    writer = entered(start(driver, 1))
    late = writer.write("hold", shared=shared, **PATIENT).inside()
    writer.retry()

    # Without a call of `enter`, the first shared block is the entry.
    retry = writer.write(shared=True, **PATIENT)
    wait_until("the retry waits", lambda: db.query(WAITERS))
    writer.go()

    # Rust has no end of a block at which to check again. Its commit precedes the retry's entry.
    assert late.result() == ("done" if driver in RUST else "refused")
    assert retry.result() == "done"
    assert writer.write(attempt=0, shared=shared).result() == "refused"


def test_an_attempt_that_ends_while_it_waits_for_the_lock_is_refused(db, start, driver):
    writer = entered(start(driver, 1))
    writer.write("hold", **PATIENT).inside()
    queued = [writer.write(shared=shared, **PATIENT) for shared in (True, False)]
    wait_until("both wait", lambda: len(db.query(WAITERS)) == 2)

    writer.retry()
    writer.go()

    assert results(queued) == {"refused"}


def test_shared_writers_overlap_and_an_exclusive_one_waits_for_them(db, start, driver):
    writer = entered(start(driver, 1))
    shared = [writer.write("hold", shared=True, **PATIENT).inside() for _ in range(3)]
    exclusive = writer.write(**PATIENT)

    wait_until("it waits", lambda: db.query(WAITERS))
    writer.go()

    assert results([*shared, exclusive]) == {"done"}


def test_of_many_first_shared_writers_one_is_exclusive(db, start, driver):
    count_exclusive = f"""{INCREMENT} WHERE EXISTS (SELECT FROM pg_locks
        WHERE pid = pg_backend_pid() AND locktype = 'advisory' AND mode = 'ExclusiveLock')"""
    entered(start(driver, 1))
    writer = start(driver, 2)

    assert results(writer.write(count_exclusive, shared=True) for _ in range(10)) == {"done"}
    assert db.query("SELECT number FROM counter") == [1]


def test_the_default_limits_bear_a_pause_and_a_batch_and_an_explicit_one_wins(db, start, driver):
    db.query("ALTER ROLE app SET statement_timeout = '1s'")
    writer = entered(start(driver, 1))
    # By default a block may idle for 3 s. An explicit `wait_max` of 2 s allows only 1 s, so
    # `strict` fails. Nothing limits the total, so the 5 s of `batch` pass.
    paused = writer.write(2.0).inside()
    queued = [writer.write(shared=shared) for shared in (True, False)]
    batch = writer.write(*["SELECT pg_sleep(0.2)"] * 25, resource="batch", wait_max=2)
    strict = writer.write(2.0, "SELECT 1", resource="strict", wait_max=2)

    assert results([paused, *queued, batch]) == {"done"}
    assert strict.result() != "done"
    assert len(db.query(TOKENS)) == 4


@each_mode
def test_a_successor_ends_frozen_writers_and_those_in_the_queue(db, start, driver, shared):
    old, new = entered(start(driver, 1)), start(driver, 2)
    calls = [old.write(INCREMENT, "hold", shared=shared, **PATIENT) for _ in range(10)]
    wait_until("all but one wait", lambda: len(db.query(WAITERS)) == 9)
    old.freeze()

    began = time.monotonic()
    assert entered(new).write(INCREMENT).result() == "done"
    assert time.monotonic() - began < TAKEOVER_MAX

    old.resume()
    old.go()
    assert "done" not in results(calls)
    assert db.query(TOKENS) == [2]


def test_a_successor_gets_past_a_stream_of_short_blocks_of_a_former_leader(db, start, driver):
    old, new = entered(start(driver, 1)), start(driver, 2)
    calls = [old.write(1.0, shared=True).inside()]

    # The blocks overlap, and none lasts for the grace period of 2 s.
    entry = new.enter(wait_max=4)
    while entry.states.empty():
        calls.append(old.write(1.0, shared=True))
        time.sleep(0.2)

    assert entry.result() == "done"
    at_entry = db.query(TOKENS)
    assert [call.result() for call in calls].count("done") <= len(at_entry)
    assert db.query(TOKENS) == at_entry


def test_a_released_client_and_this_one_end_each_others_frozen_sessions(db, start, driver):
    for token, name in enumerate([RELEASE, driver, RELEASE], 1):
        writer = entered(start(name, token))
        writer.write("hold", **PATIENT).inside()
        writer.freeze()

    assert db.query("SELECT newest FROM raft_fence") == [3]


def test_a_successor_with_the_recipe_gets_past_forty_frozen_shared_writers(db, start, driver):
    old, new = entered(start(driver, 1)), start(RECIPE, 2)
    # Only Rust's writers hold a lock that it waits for, until their idle limit.
    limits = {} if driver in RUST else PATIENT
    stall = ["stall"] if driver == "asyncpg" else []
    calls = [old.write(*stall, "hold", shared=True, **limits) for _ in range(40)]
    for call in calls:
        call.inside()
    old.freeze()

    assert entered(new).write().result() == "done"

    old.resume()
    old.go()
    assert "done" not in results(calls)
    assert db.query(TOKENS) == [2]


def test_the_recipe_and_the_built_in_fence_refuse_each_other_s_former_leaders(db, start, driver):
    writers = [entered(start(name, token)) for token, name in enumerate([driver, RECIPE], 1)]
    assert [writer.write().result() for writer in writers] == ["refused", "done"]

    entered(start(driver, 3))
    assert "refused by the fence: a newer leader has written" in writers[1].write().result()
    assert db.query(TOKENS) == [2]


@pytest.mark.parametrize("driver", RUST)
def test_a_fence_in_a_savepoint_holds_until_the_outer_commit(db, start, driver):
    old, new = entered(start(driver, 1)), start(driver, 2)
    write = old.write("RELEASE own", "hold", before="SAVEPOINT own", **PATIENT).inside()
    wait_until("it is released", lambda: db.query(f"{SESSIONS} WHERE query = 'RELEASE own'"))

    entry = new.enter(**PATIENT)
    wait_until("the successor waits", lambda: db.query(WAITERS))
    old.go()

    assert results([write, entry]) == {"done"}
    assert old.write("RELEASE own", before="SAVEPOINT own").result() == "refused"


def test_a_writer_of_the_same_token_is_named_and_not_ended(db, start, driver):
    writer = entered(start(driver, 1))
    holder = writer.write("hold", shared=True, **PATIENT).inside()
    (pid,) = db.query("SELECT DISTINCT pid FROM pg_locks WHERE locktype = 'advisory'")

    assert f"pg_terminate_backend({pid})" in writer.enter(wait_max=0.6).result()

    writer.go()
    assert holder.result() == "done"


def test_an_unfenced_row_lock_is_named_and_not_ended(db, start, driver):
    writer = start(driver, 2)
    with db.connect() as request, request.transaction():
        request.execute(INCREMENT)
        request.execute("SELECT pg_sleep(1)")

        error = writer.write(INCREMENT, wait_max=1, fails_attempt=True).result()

        assert f"pg_terminate_backend({request.info.backend_pid})" in error
        assert "may block writes to counter" in error
    assert db.query("SELECT number FROM counter") == [1]


def test_a_row_lock_on_another_table_is_not_blamed(db, start, driver):
    writer = start(driver, 2)
    with db.connect() as request, db.connect() as migration:
        migration.execute("BEGIN; LOCK counter")
        request.execute("BEGIN; INSERT INTO writes SELECT 0, 0 FROM pg_sleep(1)")

        error = writer.write(INCREMENT, wait_max=1, fails_attempt=True).result()

    assert "lock timeout" in error and "pg_terminate_backend" not in error


def test_row_locks_before_the_fence_are_warned_of(start, driver):
    writer = entered(start(driver, 1))
    for before, warnings in [("", 0), ("FOR UPDATE", 1), ("FOR UPDATE", 1)]:
        assert writer.write(before=f"SELECT FROM counter {before}", shared=True).result() == "done"
        assert writer.log().count("already holds row locks") == warnings


def test_the_manual_shows_the_rust_functions_that_run_here():
    manual = (HERE.parents[2] / "docs/fences.md").read_text()
    source = (HERE.parents[1] / "support/rust_service/src/bin/fence_writer.rs").read_text()

    functions = re.findall(r"async fn fetch.*?\n}", manual, re.DOTALL)
    assert len(functions) == len(RUST)
    for function in functions:
        assert function.replace("\n", "\n    ") in source


def test_a_successor_with_the_recipe_gets_past_a_frozen_queue(db, start, driver):
    old, new = entered(start(driver, 1)), start(RECIPE, 2)
    for _ in range(10):
        old.write("hold")
    wait_until("all but one wait", lambda: len(db.query(WAITERS)) == 9)
    old.freeze()

    assert entered(new).write().result() == "done"


def test_a_successor_with_the_recipe_gets_past_joined_blocks_that_freeze_at_their_end(db, start):
    old, new = entered(start("asyncpg", 1)), start(RECIPE, 2)
    calls = [old.write(number / 500, shared=True, before="SELECT 1") for number in range(40)]
    calls[15].result()
    old.freeze()

    assert entered(new).write().result() == "done"
