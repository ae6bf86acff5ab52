"""Jobs under the test double. ../../conformance/test_jobs.py runs them against the real member."""

import asyncio
import contextlib
import functools
import json
import math
import sqlite3
import sys
import threading
from datetime import datetime, timedelta

import pytest
from support import PATIENCE, ROOT
from test_testing import in_thread

import hustings
from hustings import Job, _lease
from hustings.testing import FakeMember

SCHEDULES = json.loads((ROOT / "clients/conformance/schedules.json").read_text())


def nothing(lead):
    pass


async def nothing_async(lead):
    pass


def run_of(lead):
    return f"{lead.due:%H:%M} #{lead.attempt}"


def date_of(text):
    return datetime.fromisoformat(text)


def start_async(work):
    return in_thread(lambda: hustings.while_leader(work))


@pytest.fixture
def fake():
    with FakeMember(timeout=PATIENCE) as member:
        yield member


@pytest.mark.parametrize(
    "case", [it for it in SCHEDULES if "refusal" not in it], ids=lambda case: case["schedule"]
)
def test_due_times_are_those_of_the_member(case, monkeypatch, caplog):
    for name, value in case.get("variables", {}).items():
        monkeypatch.setenv(name, value)
    start = date_of(case["after"])
    expected = [date_of(text) for text in case["next"]]
    dues = []
    job = Job("a", lambda lead: dues.append(lead.due), case["schedule"])

    with FakeMember(start=start) as member, hustings.blocking.start((job,)):
        member.grant()
        member.advance((expected[-1] - start).total_seconds())
    assert dues == expected
    assert caplog.messages == []


@pytest.mark.parametrize(
    "case", [it for it in SCHEDULES if "refusal" in it], ids=lambda case: case["schedule"]
)
def test_a_doubtful_schedule_is_refused(case, fake, monkeypatch):
    for name, value in case.get("variables", {}).items():
        monkeypatch.setenv(name, value)

    with pytest.raises(hustings.RefusedError) as refusal:
        hustings.blocking.start([Job("a", nothing, case["schedule"])])
    assert case["refusal"] in str(refusal.value)


def test_a_leaving_client_stops_its_continuous_job_in_time_although_the_clock_stands():
    confirmed = []

    def relay(lead):
        lead.sleep(math.inf)
        confirmed.append(lead.confirm())

    jobs = [Job("relay", relay), Job("a", lambda lead: lead.sleep(60), "1m")]
    with FakeMember(timeout=2) as member, hustings.blocking.start(jobs):
        member.grant()
        member.advance(60)
    assert confirmed


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"name": 1}, "pass a str"),
        ({"name": "a b"}, "invalid name"),
        ({"work": None}, "pass a function"),
        ({"work": lambda: None}, "must take one argument"),
        ({"work": lambda lead: (yield)}, "is a generator"),
        ({"work": functools.partial(nothing_async)}, "is an async function"),
        ({"schedule": 60}, "pass a str"),
        ({"schedule": ""}, "invalid schedule"),
        ({"schedule": "500ms"}, "shortest period"),
        ({"schedule": "0 0 30 2 *"}, "no such date"),
        ({"schedule": "@daily Europe/Atlantis"}, "is unknown"),
        ({"schedule": "*/90 * * * *"}, "use 0 to 59"),
        ({"schedule": "0 0 15W * *"}, "FakeMember cannot read '15w'"),
        *(({"timeout": it}, "seconds above 0") for it in (0, math.nan, math.inf, True, "soon")),
        *(({"attempts": it}, "an int from 1") for it in (0, 1.5, 2**32)),
        ({"attempts": 2}, "is continuous"),
        *(({"retry_for": it}, "retry_for of job") for it in (0, math.inf, True, "soon")),
        ({"retry_for": 60}, "is continuous"),
        ({"schedule": "1h", "attempts": 1, "retry_for": 60}, "has no effect"),
        ({"schedule": "0 0 * * mon/2"}, "reaches Sunday"),
    ],
)
def test_a_bad_job_is_refused_at_start(fake, fields, cause):
    with pytest.raises((TypeError, ValueError, hustings.RefusedError), match=cause):
        hustings.blocking.start([Job(**{"name": "a", "work": nothing, **fields})])


@pytest.mark.parametrize(
    ("jobs", "cause"),
    [
        ([], "is empty"),
        (Job("a", nothing_async), "a list of"),
        ([nothing_async], "contains"),
        ([Job("a", nothing_async)] * 2, "duplicate name"),
        ([Job(str(n), nothing_async) for n in range(129)], "limit of 128"),
    ],
)
def test_a_bad_list_is_refused_at_start(fake, jobs, cause):
    with pytest.raises((TypeError, ValueError, hustings.RefusedError), match=cause):
        asyncio.run(hustings.while_leader(jobs))


@pytest.mark.parametrize(
    ("schedule", "days"),
    [("0 0 2,L * *", [2, 31]), ("0 0 * * 7#1,fri#2,5L,mon#L", [6, 11, 25, 28])],
)
def test_last_and_nth_days_of_january_2030(fake, schedule, days):
    runs = []
    with hustings.blocking.start([Job("a", lambda lead: runs.append(lead.due.day), schedule)]):
        fake.grant()
        fake.advance(31 * 86_400)
    assert runs == days


def test_a_blocking_lambda_among_async_jobs_runs_once_and_warns(fake, caplog):
    runs = []
    with start_async([Job("a", lambda lead: runs.append(run_of(lead)), "1m")]):
        fake.grant()
        fake.advance(120)

    assert (runs, fake.failures) == (["00:01 #1", "00:02 #1"], [])
    assert "has blocked the event loop" in caplog.text


@pytest.mark.parametrize(
    ("start", "work"),
    [(start_async, lambda lead: nothing_async), (hustings.blocking.start, nothing_async)],
)
def test_a_lambda_that_leaves_its_work_undone_fails(fake, start, work):
    with start([Job("a", lambda lead: work(lead), "1m")]):
        fake.grant()
        fake.advance(60)
    assert "an async function" in fake.failures[0]


@pytest.mark.parametrize("start", [start_async, hustings.blocking.start])
@pytest.mark.parametrize("error", [ValueError, SystemExit, BaseException, asyncio.CancelledError])
def test_a_failing_run_backs_off_and_gives_up_and_disturbs_no_other_job(fake, start, error):
    runs = []
    relays = []

    def fail(lead):
        runs.append(run_of(lead))
        raise error("no")

    def relay(lead):
        relays.append((lead.due, lead.attempt))
        return lead.sleep(math.inf)

    with start([Job("bad", lambda lead: fail(lead), "1m"), Job("relay", lambda lead: relay(lead))]):
        fake.grant()
        fake.advance(68.9)
        assert runs == ["00:01 #1", "00:01 #2"]
        fake.advance(51.1)
        assert runs[2:] == ["00:01 #3", "00:02 #1"]

    assert relays == [(None, 1)]
    assert [failure.split(": ")[:2] for failure in fake.failures] == 4 * [["bad", error.__name__]]


def test_exit_status_0_in_a_thread_is_a_success(fake):
    with hustings.blocking.start([Job("a", lambda lead: sys.exit(0), "1m")]):
        fake.grant()
        fake.advance(60)
    assert fake.failures == []


def test_a_run_is_repeated_after_a_loss_finishes_at_a_handover_and_downtime_runs_the_newest(fake):
    runs = []
    jobs = [Job("a", lambda lead: runs.append((run_of(lead), lead.sleep(2))), "1m")]
    with hustings.blocking.start(jobs):
        fake.grant()
        fake.advance(60)
        fake.revoke()
        fake.grant()
        fake.ask_to_stop()

    fake.advance(600)
    with hustings.blocking.start(jobs):
        fake.grant()
        fake.advance(2)
    assert runs == [("00:01 #1", False), ("00:01 #2", True), ("00:11 #1", True)]


def test_each_job_has_its_own_timeout_and_progress(fake):
    async def steady(lead):
        while await lead.sleep(1):
            lead.alive()

    jobs = [
        Job("slow", steady, "1m", timeout=timedelta(seconds=5), attempts=1),
        Job("steady", steady, timeout=5),
        Job("silent", lambda lead: lead.sleep(math.inf), timeout="50s"),
    ]
    with start_async(jobs):
        fake.grant()
        fake.advance(65)
    assert fake.failures == ["silent: it timed out after 50 s", "slow: it timed out after 5 s"]


def test_an_attempt_that_has_timed_out_or_ended_cannot_write(fake):
    leads = []
    db = sqlite3.connect(":memory:", isolation_level=None, check_same_thread=False)
    db.execute("CREATE TABLE writes (attempt INT)")

    def work(lead):
        leads.append(lead)
        hustings.fence.enter(db, "writes", lead)
        with hustings.fence.transaction(db, "writes", lead):
            db.execute("INSERT INTO writes VALUES (?)", [lead.attempt])
            lead.sleep(10 if lead.attempt == 1 else 1)

    with contextlib.closing(db), hustings.blocking.start([Job("a", work, "1m", timeout=5)]):
        fake.grant()
        fake.advance(90)
        assert db.execute("SELECT * FROM writes").fetchall() == [(2,)]
        for lead in leads:
            with pytest.raises(hustings.LeadershipLost):
                lead.confirm()
            with pytest.raises(hustings.fence.FenceRefused):
                hustings.fence.enter(db, "writes", lead)


def test_a_process_does_not_lead_while_an_abandoned_attempt_runs(caplog):
    may_end = threading.Event()
    jobs = [Job("a", lambda lead: may_end.wait(), "1m")]
    with FakeMember(timeout=1) as member:
        with hustings.blocking.start(jobs):
            member.grant()
            member.advance(60)
        assert "did not end within the drain_limit" in caplog.text

        with hustings.blocking.start(jobs):
            with pytest.raises(AssertionError, match="no client waits"):
                member.grant()
            may_end.set()
            member.grant()


def test_a_job_can_stop_its_own_client(fake, caplog):
    with hustings.blocking.start([Job("a", lambda lead: client.stop(), "1m")]) as client:
        fake.grant()
        fake.advance(60)
    assert caplog.text == ""


def test_a_finite_sleep_that_outlasts_the_work_timeout_warns_once(start_member, caplog):
    start_member("--work-timeout", "30s")
    _lease._warned_of_sleep.clear()

    async def work(lead):
        sleeps = [asyncio.create_task(lead.sleep(it)) for it in (math.inf, 30, 31, 32, 0)]
        await sleeps[-1]

    asyncio.run(hustings.while_leader(work))
    (warning,) = [message for message in caplog.messages if "lead.sleep" in message]
    assert "lead.sleep(31) outlasts the work_timeout of 30 s" in warning


def test_advance_waits_for_every_loop_that_it_has_woken(fake):
    counts = {1: 0, 5: 0}

    async def loop(lead, period):
        while await lead.sleep(period):
            await asyncio.sleep(0.005)
            counts[period] += 1

    async def work(lead):
        await lead.sleep(1)
        await asyncio.gather(loop(lead, 1), loop(lead, 5), lead.sleep(2))

    with start_async(work):
        fake.grant()
        fake.advance(11)
        assert counts == {1: 10, 5: 2}


def test_the_error_of_a_task_group_names_its_cause(fake):
    async def work(lead):
        async with asyncio.TaskGroup():
            raise ValueError("no")

    with start_async([Job("a", work)]):
        fake.grant()
    assert fake.failures == ["a: ValueError: no"]
