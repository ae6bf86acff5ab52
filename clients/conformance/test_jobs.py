"""Jobs in each client, against the real member and against one that the test plays.

Each attempt opens its own control connection, and runs until it is told to `return` or to `fail`.
A job that is declared with an `error` fails at once instead.
"""

import json
import signal
import sys

import pytest

from harness import DRIVERS, LONG_LEASE, Lines, wait_until
from test_records import journal, recorded
from test_scripted import GRANT, LEADING, RENEW, refusal

COMMANDS = {
    "node": ["node", str(DRIVERS / "node_jobs.mjs")],
    "python": [sys.executable, str(DRIVERS / "python_jobs.py"), "async"],
    "blocking": [sys.executable, str(DRIVERS / "python_jobs.py"), "blocking"],
    "plain": [sys.executable, str(DRIVERS / "python_jobs.py"), "plain"],
}
IDLE = {"v": 1, "state": "idle"}
REPORT = {"name": "report", "schedule": "1s"}
YEARLY = {"name": "report", "schedule": "@yearly", "retry_for": 3600}
RELAY = {"name": "relay"}


@pytest.fixture(params=COMMANDS)
def start(lab, request):
    def start(path, *jobs):
        return lab.driver([*COMMANDS[request.param], json.dumps(jobs, ensure_ascii=False)], path)

    return start


@pytest.fixture
def listener(lab):
    return lab.listen("scripted")


def next_attempt(lab):
    attempt = lab.accept()
    started = attempt.expect("started")
    attempt.fence = started["fence"]
    attempt.due = started["due_ms"]
    attempt.number = started["attempt"]
    return attempt


def relay_and_run(lab):
    return sorted([next_attempt(lab), next_attempt(lab)], key=lambda it: it.due or 0)


def accept_jobs(lab, listener):
    member = Lines(lab.keep(listener.accept()[0]))
    while member.receive()["op"] == "job":
        member.send(IDLE)
    return member


def accept_and_grant(lab, listener):
    member = accept_jobs(lab, listener)
    member.send(GRANT)
    assert member.receive() == RENEW
    return member


def order(number, job="report"):
    return {"id": number, "job": job, "due_ms": 1000, "attempt": 1, "traceparent": None}


def test_a_run_is_retried_in_place_finishes_during_a_deploy_and_is_not_repeated(lab, start):
    member = lab.member(LONG_LEASE, "--drain-limit=60s")
    driver = start(member.socket, REPORT, RELAY)
    relay, first = relay_and_run(lab)
    assert (relay.due, first.due % 1000, first.number) == (None, 0, 1)

    first.tell("fail", "no database")
    retry = next_attempt(lab)
    assert (retry.fence, retry.due, retry.number) == (first.fence, first.due, 2)
    assert not relay.ask("stopping")

    driver.signal(signal.SIGTERM)
    wait_until(lambda: member.work()["state"] == "stopping", "the member knows of the stop")
    assert not relay.ask("stopping") and not retry.ask("stopping")
    retry.tell("return")
    wait_until(lambda: relay.ask("stopping"), "the continuous job is asked to stop")
    relay.tell("return")
    driver.expect("returned")
    assert driver.process.wait() == 0

    start(member.socket, REPORT)
    successor = next_attempt(lab)
    assert successor.due > first.due and successor.number == 1


def test_a_run_that_returns_after_its_timeout_starts_again(lab, start):
    start(lab.member(LONG_LEASE).socket, REPORT | {"timeout": 1})
    first = next_attempt(lab)
    wait_until(lambda: first.ask("stopping"), "the run is cancelled")

    first.tell("return")
    retry = next_attempt(lab)
    assert (retry.due, retry.number) == (first.due, 2)


def test_a_member_that_does_not_lead_refuses_an_invalid_job(lab, start):
    member = lab.cluster()[0].start()
    driver = start(member.socket, RELAY, REPORT | {"schedule": "@daily Europe/Atlantis"})
    raised = driver.expect("raised")
    assert raised["kind"] == "REFUSED"
    assert '"Europe/Atlantis" is unknown' in raised["message"]


def test_an_unreadable_declaration_is_an_error_with_the_member_s_message(lab, start, listener):
    driver = start(listener.getsockname(), REPORT | {"timeout": 1.5, "attempts": 5, "retry_for": 2})
    member = Lines(lab.keep(listener.accept()[0]))
    limits = {"timeout_ms": 1500, "attempts": 5, "retry_for_ms": 2000}
    assert member.receive() == {"v": 1, "op": "job", **REPORT, **limits}

    member.send(refusal("invalid_request"))
    assert "the remedy" in driver.expect("raised")["message"]


@pytest.mark.parametrize("error", ["invalid_job", "invalid_request"])
def test_jobs_that_were_accepted_once_are_declared_again(lab, start, listener, error):
    start(listener.getsockname(), REPORT)
    accept_and_grant(lab, listener).socket.close()

    while "the remedy" not in lab.logs():
        member = Lines(lab.keep(listener.accept()[0]))
        assert member.receive()["op"] == "job"
        member.send(refusal(error))
        assert member.receive() is None
    accept_and_grant(lab, listener)


def test_a_cancelled_run_is_no_success_and_a_lost_one_delays_the_release(lab, start, listener):
    start(listener.getsockname(), REPORT)
    member = accept_and_grant(lab, listener)
    member.send(LEADING | {"start": [order(1)]})
    assert member.receive() == RENEW
    first = next_attempt(lab)

    first.ask("alive")
    member.send(LEADING | {"cancel": [1]})
    assert member.receive() == RENEW | {"alive": [1]}
    first.tell("return")
    assert member.receive() == RENEW | {"ended": [{"id": 1, "interrupted": True, "late": True}]}

    member.send(LEADING | {"start": [order(2)], "stop": True})
    second = next_attempt(lab)
    assert not second.ask("stopping")

    member.send(IDLE)
    wait_until(lambda: second.ask("stopping"), "the run is cancelled")
    assert member.is_silent(0.1)
    second.tell("return")
    assert member.receive()["op"] == "release"


def test_128_long_errors_fit_the_lines_with_two_requests_unanswered(lab, start, listener):
    jobs = [REPORT | {"name": str(number), "error": "💥" * 200} for number in range(128)]
    start(listener.getsockname(), *jobs)
    member = accept_and_grant(lab, listener)
    member.send(LEADING | {"start": [order(number, str(number)) for number in range(128)]})
    assert member.receive() == RENEW
    ended = member.receive()["ended"]
    assert member.is_silent(0.2)

    while len(ended) < 128:
        member.send(LEADING)
        request = member.receive()
        assert len(json.dumps(request, ensure_ascii=False, separators=(",", ":")).encode()) < 4096
        ended += request["ended"]
    assert sorted(ending["id"] for ending in ended) == list(range(128))
    assert all("💥" * 64 in ending["error"] for ending in ended)


def test_a_run_that_a_leaving_client_cuts_off_is_a_planned_stop(lab, start):
    member = lab.member(LONG_LEASE, "--drain-limit=60s")
    driver = start(member.socket, REPORT, RELAY)
    _, run = relay_and_run(lab)

    driver.signal(signal.SIGTERM)
    wait_until(lambda: member.work()["state"] == "stopping", "the member knows of the stop")
    # As gunicorn does to a worker that outlasts its graceful_timeout.
    driver.signal(signal.SIGKILL)
    reason = wait_until(lambda: member.job("report").get("reason"), "the end is recorded")
    assert (reason, member.job("report")["failures"]) == ("planned_stop", 0)

    start(member.socket, REPORT)
    retry = next_attempt(lab)
    assert (retry.due, retry.number) == (run.due, 2)


@pytest.mark.long
def test_a_run_that_outlasts_the_drain_limit_is_recorded_once(lab, start):
    member = lab.member(LONG_LEASE, "--drain-limit=300ms")
    start(member.socket, {**REPORT, "attempts": 1})
    run = next_attempt(lab)

    member.admin("resign")
    wait_until(lambda: run.ask("stopping"), "the run is cancelled")
    run.tell("return")
    next_attempt(lab).tell("return")

    recorded(lab, "outcome", "succeeded")
    cut_off = [line for line in journal(lab) if line.get("reason") == "planned_stop"]
    assert ["job_lost" in line for line in cut_off] == [False, True]


@pytest.mark.long
def test_an_operator_runs_cancels_pauses_and_resumes(lab, start):
    member = lab.member(LONG_LEASE)
    start(member.socket, YEARLY, RELAY)
    relay = next_attempt(lab)

    member.order("run", "report")
    run = next_attempt(lab)
    member.order("pause", "relay")
    wait_until(lambda: relay.ask("stopping"), "the continuous job is asked to stop")
    relay.tell("return")
    assert not run.ask("stopping")

    member.order("cancel", "report")
    wait_until(lambda: run.ask("stopping"), "the run is cancelled")
    run.tell("return")
    (loss,) = wait_until(lambda: member.job("report").get("lost"), "the loss is recorded")
    assert loss["reason"] == "cancelled"

    member.order("resume", "relay")
    resumed = next_attempt(lab)
    assert (resumed.due, resumed.fence) == (None, relay.fence)
    assert member.job("relay")["failures"] == 0


def test_a_stop_is_neither_late_nor_a_failure_and_a_cancelled_return_is_late(lab, start, listener):
    driver = start(listener.getsockname(), RELAY)
    member = accept_and_grant(lab, listener)
    cases = [({"stop_attempts": [0]}, {}), ({"cancel": [1]}, {"late": True}), (None, {})]

    for number, (orders, marks) in enumerate(cases):
        member.send(LEADING | {"start": [order(number, "relay") | {"due_ms": None}]})
        assert member.receive() == RENEW
        relay = next_attempt(lab)
        if orders:
            member.send(LEADING | orders)
            assert member.receive() == RENEW
            wait_until(lambda relay=relay: relay.ask("stopping"), "the order arrives")
        else:
            driver.signal(signal.SIGTERM)
            assert member.receive() == RENEW | {"stop": True}
            assert not relay.ask("stopping")
            member.send(LEADING)

        relay.tell("return")
        assert member.receive()["ended"] == [{"id": number, "interrupted": True, **marks}]
        member.send(LEADING)


@pytest.mark.long
def test_retry_for_outlasts_three_attempts_and_a_late_return_is_recorded(lab, start):
    member = lab.member(LONG_LEASE)
    start(member.socket, REPORT | {"schedule": "20s", "timeout": 3, "retry_for": 60}, RELAY)
    lab.control.settimeout(60)
    _, run = relay_and_run(lab)

    for number in (2, 3, 4):
        run.tell("fail", "no database")
        run = next_attempt(lab)
        assert run.number == number

    wait_until(lambda: run.ask("stopping"), "the run is cancelled")
    run.tell("return")
    wait_until(lambda: member.job("report").get("late"), "the return is marked as late")
    assert member.job("report")["reason"] == "timed_out"


@pytest.mark.long
def test_a_continuous_job_goes_on_while_the_members_shutdown_waits_for_a_run(lab, start):
    member = lab.member(LONG_LEASE, "--drain-limit=60s")
    start(member.socket, REPORT, RELAY)
    relay, run = relay_and_run(lab)

    member.signal(signal.SIGTERM)
    wait_until(lambda: member.work()["state"] == "stopping", "the handover has begun")
    assert not relay.ask("stopping")

    run.tell("return")
    wait_until(lambda: relay.ask("stopping"), "the continuous job is asked to stop")
    relay.tell("return")
    assert member.process.wait() == 0


@pytest.mark.long
def test_a_job_that_stops_reporting_progress_is_silent_unless_it_sleeps(lab, start):
    member = lab.member()
    start(member.socket, RELAY, {"name": "other"})
    sleeper, silent = next_attempt(lab), next_attempt(lab)
    for _ in range(40):
        sleeper.ask("alive")
        silent.ask("alive")
        silent.ask("sleep", 0.1)
    sleeper.tell("sleep", 600)

    def conditions():
        status = member.get("/status")[1]
        return status["work"]["progress_ago_ms"] > 27_000 and status["conditions"]

    [condition] = wait_until(conditions, "the silence shows", 60)
    assert (condition["kind"], condition["severity"]) == ("work_silent", "ticket")
    assert len(condition["jobs"]) == 1
    silent.ask("alive")
    wait_until(lambda: not conditions(), "the silence ends")
