"""Tests HUSTINGS_LEAD, with which an application runs without a member.

With `always` the process leads without an election, and with `never` it runs no work. Test names
that begin with these words refer to that value.
"""

import asyncio
import contextlib
import sqlite3
import time
from queue import SimpleQueue

import pytest
from support import PATIENCE
from test_asyncio import FORMS

import hustings
from hustings import Job, blocking


def test_never_checks_the_jobs_and_runs_nothing(monkeypatch):
    monkeypatch.setenv("HUSTINGS_LEAD", "never")
    with pytest.raises(hustings.RefusedError, match="invalid schedule"):
        blocking.start([Job("a", print, "often")])

    runs = []
    with pytest.raises(asyncio.TimeoutError):
        asyncio.run(asyncio.wait_for(hustings.while_leader(runs.append), 0.05))
    assert (runs, hustings.is_leader(), blocking.leader()) == ([], False, None)


def test_never_accepts_the_schedules_that_a_member_does(member, monkeypatch, caplog):
    rare = ["0 0 L * *", "0 0 * 2 1#5", "0 0 15W * ?", "0 0 */2 * +mon", "2000000us"]
    jobs = [Job(str(number), print, schedule) for number, schedule in enumerate(rare)]
    blocking.start(jobs).stop()

    monkeypatch.delenv("HUSTINGS_SOCKET")
    monkeypatch.setenv("HUSTINGS_LEAD", "never")
    blocking.start(jobs).stop()
    assert "only a member can check the schedule of job '2'" in caplog.text


def test_always_runs_times_out_and_retries_jobs_on_the_real_clock(monkeypatch, caplog):
    monkeypatch.setenv("HUSTINGS_LEAD", "always")
    retries = SimpleQueue()

    def work(lead):
        if lead.attempt == 1:
            lead.sleep(3600)
        else:
            retries.put(lead.due)

    with blocking.start([Job("a", work, "1s", timeout=0.1)]):
        due = retries.get(timeout=PATIENCE)
        assert 0 < time.time() - due.timestamp() < PATIENCE
        assert hustings.is_leader() and blocking.leader().name == "development"
    assert "only for development" in caplog.text


def test_always_keeps_a_continuous_job_going_while_the_exit_waits_for_a_run(monkeypatch):
    monkeypatch.setenv("HUSTINGS_LEAD", "always")
    events = SimpleQueue()
    clients = SimpleQueue()

    def run(lead):
        clients.get().stop()
        events.put(("run", lead.sleep(0.2)))

    relay = Job("relay", lambda lead: events.put(("relay", lead.sleep(3600))))
    with blocking.start([Job("a", run, "1s"), relay]) as client:
        clients.put(client)
        assert events.get(timeout=PATIENCE) == ("run", True)
    assert events.get_nowait() == ("relay", False)


def test_its_fence_survives_a_restart_and_a_real_clusters_resource_refuses_it(member, monkeypatch):
    def can_enter(resource):
        def work(lead):
            with contextlib.suppress(hustings.fence.FenceRefused):
                hustings.fence.enter(db, resource, lead)
                return True
            return False

        return blocking.while_leader(work)

    with contextlib.closing(sqlite3.connect(":memory:", isolation_level=None)) as db:
        assert can_enter("production")
        monkeypatch.delenv("HUSTINGS_SOCKET")
        monkeypatch.setenv("HUSTINGS_LEAD", "always")
        assert [can_enter(it) for it in ("own", "own", "production")] == [True, True, False]


@pytest.mark.parametrize("call", [*FORMS.values(), blocking.leader])
def test_the_choice_must_be_explicit_and_excludes_a_member(call, monkeypatch):
    with pytest.raises(hustings.NoSocketError, match="HUSTINGS_LEAD=never"):
        call()

    monkeypatch.setenv("HUSTINGS_LEAD", "yes")
    with pytest.raises(hustings.RefusedError, match="always or never"):
        call()

    monkeypatch.setenv("HUSTINGS_LEAD", "always")
    with pytest.raises(hustings.RefusedError, match="`socket` is set too"):
        call(socket="unused")
    for variable in ("HUSTINGS_FENCE", "HUSTINGS_SOCKET"):
        monkeypatch.setenv(variable, "1")
        with pytest.raises(hustings.RefusedError, match=f"{variable} is set too"):
            call()
