"""While an earlier victim is down, `--kill-holder` spares the last application that is up.

A victim is an application that its member has killed because its work hung. The members are
sidecars, so a victim stays down until the test starts it again.
"""

import json
import signal
import subprocess

import pytest

from harness import TIMEOUT, wait_until
from test_jobs import COMMANDS, next_attempt
from test_kill_holder import CLEANUP, DRAIN_LIMIT

FLAGS = ["--kill-holder", f"--drain-limit={DRAIN_LIMIT}s"]
HANGS = {"name": "hangs", "schedule": "1s", "timeout": 0.5}
SPARES = "kill_holder spares the client"
long = pytest.mark.long


def with_jobs(language="python", *others):
    return [*COMMANDS[language], json.dumps([HANGS, *others])]


def start_cluster(lab, *flags):
    """Returns two members. The third is a witness."""
    first, last, witness = lab.cluster(*FLAGS, *flags)
    witness.arguments.append("--witness")
    witness.start()
    return first.start(), last.start()


def hang(lab, member, command):
    """Returns a new application, and its attempt, which hangs until it is told to return."""
    return lab.driver(command, member.socket), next_attempt(lab)


def assert_killed(application):
    assert application.process.wait(TIMEOUT) == -signal.SIGKILL


def assert_spared(lab, application):
    with pytest.raises(subprocess.TimeoutExpired):
        wait_until(lambda: SPARES in lab.logs() or application.process.poll(), "a decision")
        application.process.wait(DRAIN_LIMIT + CLEANUP + 1)


def spare(lab, first, last, command):
    """Has `first` kill a hung application. Returns the one that `last` spares, and its attempt."""
    victim, _ = hang(lab, first, command)
    assert_killed(victim)

    application, attempt = hang(lab, last, command)
    assert_spared(lab, application)
    return application, attempt


@pytest.mark.parametrize(
    "language", ["python", pytest.param("node", marks=long), pytest.param("blocking", marks=long)]
)
def test_a_stuck_job_is_spared_and_no_other_worker_leads_beside_it(lab, language):
    first, last = start_cluster(lab)
    _, stuck = spare(lab, first, last, with_jobs(language))
    assert "hung on a is still down" in lab.logs() and "stopped renewing" not in lab.logs()

    worker = last.connect()
    worker.request("lead")
    assert worker.is_silent(1)

    stuck.tell("return")
    retry = next_attempt(lab)
    assert (retry.pid, retry.fence) == (stuck.pid, stuck.fence)


@long
def test_stalled_work_is_spared_and_goes_on(lab, client):
    first, last = start_cluster(lab, "--work-timeout=1s")
    assert_killed(lab.driver(client.command, first.socket))
    holder = lab.driver(client.command, last.socket)
    holder.started()
    assert_spared(lab, holder)

    # Once it makes progress again, the victim's return is no reason to hand over.
    holder.tell("steps", 250)
    wait_until(lambda: last.work()["state"] == "running", "the stall is over")
    first.connect().request("lead")
    holder.expect("done")
    assert holder.ask("stopping") is False


@long
def test_the_return_of_the_victim_ends_it(lab):
    first, last = start_cluster(lab)
    application, stuck = spare(lab, first, last, with_jobs())

    assert first.connect().ask("lead")["fence"] > stuck.fence

    assert_killed(application)
    assert "no longer spares the client: another member's application is up" in lab.logs()


@long
def test_a_victim_is_down_until_it_is_replaced_although_another_worker_waits(lab):
    first, last = start_cluster(lab)
    command = [*COMMANDS["python"], json.dumps([HANGS | {"timeout": 3}])]
    victim, _ = hang(lab, first, command)
    survivor = first.connect()
    survivor.request("lead")
    application = lab.driver(command, last.socket)
    assert_killed(victim)
    assert_spared(lab, application)

    first.connect().request("lead")

    assert_killed(application)
    assert survivor.receive()["state"] == "leading"


@long
def test_a_spared_holder_that_stops_renewing_is_killed(lab):
    application, _ = spare(lab, *start_cluster(lab), with_jobs())

    application.signal(signal.SIGSTOP)

    assert_killed(application)
    assert "no longer spares the client: it has stopped renewing" in lab.logs()


@long
def test_a_shutdown_spares_nothing(lab):
    first, last = start_cluster(lab)
    application, _ = spare(lab, first, last, with_jobs())

    last.signal(signal.SIGTERM)

    assert_killed(application)
    assert last.process.wait(TIMEOUT) == 0


@long
def test_the_other_jobs_of_a_spared_holder_are_retried(lab):
    failing = {"name": "fails", "error": "the database is down"}
    spare(lab, *start_cluster(lab), with_jobs("python", failing))

    def failures():
        return lab.logs().count(f"RuntimeError: {failing['error']}")

    before = failures()
    wait_until(lambda: failures() >= before + 2, "two more attempts")


@long
@pytest.mark.parametrize("is_drained", [False, True])
def test_a_third_application_counts_unless_its_member_is_drained(lab, is_drained):
    first, last, third = (member.start() for member in lab.cluster(*FLAGS))
    victim, _ = hang(lab, first, with_jobs())
    assert_killed(victim)
    if is_drained:
        assert third.admin("drain", "--force").wait(TIMEOUT) == 0

    application, _ = hang(lab, last, with_jobs())
    third.connect().request("lead")

    if is_drained:
        assert_spared(lab, application)
    else:
        assert_killed(application)


@long
def test_a_single_member_kills_each_replacement_but_spares_its_last_worker(lab):
    member = lab.member(*FLAGS)
    only, _ = hang(lab, member, with_jobs())
    assert_killed(only)

    # This job hangs once it is no longer told to show progress.
    command = [*COMMANDS["python"], json.dumps([{"name": "hangs", "timeout": 2}])]
    replacement, attempt = hang(lab, member, command)
    last = lab.driver(with_jobs("python", {"name": "other"}), member.socket).process
    attempt.ask("alive")
    assert_killed(replacement)

    wait_until(lambda: SPARES in lab.logs(), "the last worker is spared")
    assert last.poll() is None
