"""The session's own time limits, and a successor beside a long statement. See test_cases.py."""

import contextlib
import time

import pytest
from database import wait_until
from test_cases import (
    INCREMENT,
    PATIENT,
    SESSIONS,
    TAKEOVER_MAX,
    TOKENS,
    WAITERS,
    each_mode,
    entered,
    results,
)
from test_short_path import settled
from writer import RELEASE, Writer

SLOW = "SELECT pg_sleep(600)"
SLEEPERS = f"{SESSIONS} WHERE wait_event = 'PgSleep'"
CREATE_SEEN = "CREATE TABLE seen (id serial, limits text)"
RECORD = """INSERT INTO seen (limits)
SELECT current_setting('statement_timeout') || ' ' || current_setting('lock_timeout')"""
SEEN = "SELECT limits FROM seen ORDER BY id"
RIGHTS = ["pg_read_all_stats", "pg_signal_backend"]


@pytest.fixture
def connect(db):
    """Starts a writer of a role, without PgBouncer. The role `other` may use the tables of `app`."""
    db.query("CREATE ROLE other LOGIN; GRANT pg_read_all_data, pg_write_all_data TO other", "admin")
    with contextlib.ExitStack() as stack:

        def connect(driver, token, role="app"):
            writer = Writer(driver, db.url(role=role), token)
            return stack.enter_context(contextlib.closing(writer))

        yield connect

    db.query(f"SELECT pg_terminate_backend(pid) FROM ({SLEEPERS}) AS it; DROP ROLE other", "admin")


def freeze_in_a_slow_statement(db, writer, **options):
    """Returns the call, and the id of its session."""
    call = writer.write(SLOW, **options)
    wait_until("it runs", lambda: db.query(SLEEPERS, "admin"))
    writer.freeze()
    return call, *db.query(SLEEPERS, "admin")


@each_mode
def test_a_statement_may_take_longer_than_any_limit_of_the_fence(db, start, driver, shared):
    writer = settled(start(driver, 1))
    slow = "SELECT pg_sleep(2.5)"

    # The other resource takes the long path.
    calls = [writer.write(slow, resource=it, shared=shared, wait_max=2) for it in ("orders", "new")]

    assert results(calls) == {"done"}


def test_the_role_s_own_limit_ends_a_statement_and_the_fence_is_not_blamed(db, start, driver):
    db.query("ALTER ROLE app SET statement_timeout = '2500ms'")
    writer = settled(start(driver, 1))

    calls = [writer.write(SLOW, resource="new", **PATIENT), writer.write(SLOW, wait_max=2)]

    for error in results(calls):
        assert "statement timeout" in error and "the fence" not in error


@each_mode
def test_each_path_keeps_the_limits_that_the_session_has_set(db, connect, driver, shared):
    db.query(f"{CREATE_SEEN}; ALTER ROLE app SET statement_timeout = '10min'")
    own = "SET statement_timeout = '37s'; SET lock_timeout = '36s'"
    writer = settled(connect(driver, 1))

    # The second of two transactions finds what the first has set.
    for options in [{"times": 2}, {"before": own}, {"resource": "a"}]:
        assert writer.write(RECORD, own, shared=shared, **options).result() == "done"
    assert writer.write(RECORD, shared=shared, resource="b", before=own).result() == "done"

    assert db.query(SEEN) == ["10min 4s", "37s 36s", "37s 36s", "10min 4s", "37s 36s"]


@each_mode
def test_a_writer_that_has_waited_keeps_its_own_limits(db, start, driver, shared):
    db.query(f"{CREATE_SEEN}; ALTER ROLE app SET lock_timeout = '36s'")
    writer = settled(start(driver, 1))
    holder = writer.write("hold", **PATIENT).inside()
    queued = writer.write(RECORD, shared=shared)
    wait_until("it waits", lambda: db.query(WAITERS))

    writer.go()

    assert results([holder, queued]) == {"done"}
    assert db.query(SEEN) == ["0 36s"]


def test_a_long_statement_holds_up_the_leader_s_other_writers_only_to_their_limit(
    db, start, driver
):
    writer = settled(start(driver, 1))
    writer.write(SLOW)
    wait_until("it runs", lambda: db.query(SLEEPERS))
    (pid,) = db.query(SLEEPERS)

    error = writer.write(wait_max=0.6).result()

    assert f"held by session {pid} (active)" in error and "GRANT" not in error
    assert db.query(SLEEPERS) == [pid]


@each_mode
@pytest.mark.parametrize("is_released", [False, True], ids=["current", "released"])
def test_a_successor_ends_a_slow_statement(db, start, driver, shared, is_released):
    old, new = settled(start(driver, 1)), start(RELEASE if is_released else driver, 2)
    call, _ = freeze_in_a_slow_statement(db, old, shared=shared)

    began = time.monotonic()
    assert entered(new).write().result() == "done"
    assert time.monotonic() - began < TAKEOVER_MAX

    old.resume()
    assert call.result() != "done"
    assert db.query(TOKENS) == [2]


@pytest.mark.parametrize("missing", [RIGHTS, RIGHTS[:1], RIGHTS[1:]], ids="+".join)
def test_a_successor_of_another_role_is_told_the_grant_that_lets_it_in(
    db, connect, driver, missing
):
    for right in set(RIGHTS) - set(missing):
        db.query(f"GRANT {right} TO other", "admin")
    old, new = settled(connect(driver, 1)), connect(driver, 2, "other")
    _, pid = freeze_in_a_slow_statement(db, old)

    error = new.enter(wait_max=0.6).result()

    grant = f"GRANT {', '.join(missing)} TO other"
    assert f"session {pid} of a former leader" in error and f"Run {grant}," in error
    db.query(grant, "admin")
    assert entered(new).write().result() == "done"
    assert db.query(TOKENS) == [2]


def test_a_successor_is_told_that_no_grant_ends_a_superuser_s_session(db, connect, driver):
    db.query(f"GRANT {', '.join(RIGHTS)} TO other", "admin")
    old, new = settled(connect(driver, 1, "admin")), connect(driver, 2, "other")
    _, pid = freeze_in_a_slow_statement(db, old)

    error = new.enter(wait_max=0.6).result()

    assert "no superuser" in error and f"pg_terminate_backend({pid}) as admin" in error
    assert "GRANT" not in error


@pytest.mark.parametrize("sees_it", [False, True], ids=["no-right", "pg_read_all_stats"])
def test_a_successor_without_the_rights_outwaits_a_wait_for_a_row(db, connect, driver, sees_it):
    if sees_it:
        db.query("GRANT pg_read_all_stats TO other", "admin")
    old, new = settled(connect(driver, 1)), connect(driver, 2, "other")

    with db.connect() as outsider, outsider.transaction():
        outsider.execute(INCREMENT)
        old.write(INCREMENT)
        wait_until("it waits", lambda: db.query(WAITERS))
        old.freeze()

        assert entered(new).write().result() == "done"

    assert db.query(TOKENS) == [2]
