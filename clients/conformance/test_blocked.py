"""A holder that stops responding keeps leadership only for an attempt that has time left."""

import json
import re
import signal

import pytest

from harness import SHORT_LEASE, TIMEOUT, now, wait_until
from test_kill_holder import connect_from_process
from test_member import IDLE

SILENCE_LIMIT = 31
pytestmark = pytest.mark.long


def start(lab, *jobs):
    """Returns a member, a holder of these jobs, and its process."""
    member = lab.member(SHORT_LEASE, "--kill-holder")
    member.connect()
    holder, process = connect_from_process(lab, member)
    for job in jobs:
        assert holder.ask("job", **job) == IDLE
    holder.ask("lead")
    return member, holder, process


def await_order(holder):
    return wait_until(lambda: holder.ask("renew").get("start"), "an attempt is ordered")[0]


def seconds_until_replaced(member, *jobs):
    began = now()
    successor, _ = connect_from_process(member.lab, member)
    for job in jobs:
        successor.ask("job", **job)
    successor.request("lead")
    assert successor.receive(SILENCE_LIMIT + TIMEOUT)["state"] == "leading"
    return now() - began


def test_a_run_that_the_holder_never_began_gains_it_no_time(lab):
    tick = {"name": "tick", "schedule": "1s"}
    member, holder, process = start(lab, tick)

    # The order is its last answer, and a client renews before it begins an attempt.
    await_order(holder)

    assert abs(seconds_until_replaced(member, tick) - SILENCE_LIMIT) < 2

    # Unknown code has five minutes before the kill, unless the member stops.
    left = wait_until(
        lambda: re.search(r"is killed unless .* within (\d+) s", lab.logs()), "a plan"
    )
    assert 260 < int(left[1]) < 300 and process.poll() is None
    member.signal(signal.SIGTERM)
    assert process.wait(TIMEOUT) < 0


def test_a_run_that_is_due_during_a_block_does_not_shorten_it(lab):
    report = {"name": "report", "schedule": "@yearly", "timeout_ms": 500}
    member, holder, _ = start(lab, report)
    holder.ask("renew")
    member.order("run", "report")

    assert SILENCE_LIMIT - 5 < seconds_until_replaced(member, report) < SILENCE_LIMIT + 2


def test_no_run_starts_during_a_block_and_each_lost_one_is_reported_once(lab):
    member, holder, _ = start(lab, {"name": "tick", "schedule": "1s", "timeout_ms": 2000})
    first = await_order(holder)
    holder.ask("renew", ended=[{"id": first["id"]}])

    wait_until(lambda: member.job("tick").get("waits_for") == "lease", "the job waits")
    assert holder.is_silent(8)
    after = await_order(holder)

    def lost():
        lines = (lab.directory / "a/hustings.journal").read_text().split("\n")[:-1]
        return sum(it["count"] for it in map(json.loads, lines) if "job_lost" in it)

    skipped = (after["due_ms"] - first["due_ms"]) // 1000 - 1
    assert after["attempt"] == 1 and skipped >= 8
    wait_until(lambda: lost() == skipped, "the losses are reported")


@pytest.mark.parametrize("limit", [{}, {"timeout_ms": 3_600_000}])
def test_a_cancel_of_a_blocked_run_does_not_wait_for_a_continuous_job(lab, limit):
    relay = {"name": "relay", **limit}
    member, holder, process = start(lab, relay, {"name": "hung", "schedule": "@yearly"})
    await_order(holder)
    member.order("run", "hung")
    await_order(holder)
    holder.ask("renew")
    began = now()

    member.order("cancel", "hung")

    assert process.wait(10 + TIMEOUT) < 0
    assert now() - began > 10


def test_a_continuous_job_without_a_timeout_delays_only_the_kill(lab):
    relay = {"name": "relay"}
    member, holder, process = start(lab, relay)
    await_order(holder)
    holder.ask("renew")

    assert abs(seconds_until_replaced(member, relay) - SILENCE_LIMIT) < 2
    wait_until(lambda: "is killed unless" in lab.logs(), "the kill is planned")
    assert process.poll() is None


@pytest.mark.parametrize(
    ("job", "limit"),
    [
        ({}, SILENCE_LIMIT),
        ({"timeout_ms": 40_000}, 40),
        ({"timeout_ms": 40_000, "schedule": "1s"}, 40),
        ({"timeout_ms": 2000, "schedule": "1s"}, SILENCE_LIMIT),
    ],
)
def test_the_renewals_of_a_blocked_event_loop_last_only_as_long(lab, job, limit):
    _, holder, _ = start(lab, {"name": "writes", **job})
    await_order(holder)
    holder.ask("renew")
    began = now()

    wait_until(lambda: holder.ask("renew", blocked=True) == IDLE, "the end", limit + TIMEOUT)

    assert abs(now() - began - limit) < 2
