"""`kill_holder` kills a process whose work hangs, and no other."""

import signal
import socket
import subprocess
import sys

import pytest

from harness import (
    PROGRAM,
    SHORT_LEASE,
    SHORT_LEASE_SECONDS,
    TIMEOUT,
    Connection,
    Lab,
    now,
    wait_until,
)
from processes import descendants, is_running
from test_member import IDLE

DRAIN_LIMIT = 0.5
CLEANUP = 2.0
CONNECT = """
import signal, socket, sys
with socket.socket(fileno=int(sys.argv[1])) as connection:
    connection.connect(sys.argv[2])
print(flush=True)
signal.pause()
"""


def connect_from_process(lab, member, *wrapper):
    """Returns a connection, and the process that the member sees behind it."""
    connection = Connection(lab.keep(socket.socket(socket.AF_UNIX)))
    descriptor = connection.socket.fileno()
    command = [*wrapper, sys.executable, "-c", CONNECT, str(descriptor), member.socket]
    process = lab.keep(subprocess.Popen(command, pass_fds=[descriptor], stdout=subprocess.PIPE))
    lab.callback(process.kill)
    process.stdout.readline()
    return connection, process


def start(lab, *arguments, drain_limit=DRAIN_LIMIT):
    """Returns a member, a connection that leads, and its process."""
    member = lab.member(SHORT_LEASE, f"--drain-limit={drain_limit}s", *arguments)
    member.connect()

    holder, process = connect_from_process(lab, member)
    assert holder.ask("lead")["state"] == holder.ask("renew")["state"] == "leading"
    return member, holder, process


@pytest.mark.parametrize("cause", ["stall", "shutdown", "closed connection"])
def test_a_holder_that_does_not_release_is_killed(lab, cause):
    timeout = "1m" if cause == "shutdown" else "1s"
    member, holder, process = start(lab, "--kill-holder", f"--work-timeout={timeout}")

    began = now()
    if cause == "shutdown":
        member.signal(signal.SIGTERM)
    if cause == "closed connection":
        holder.socket.close()

    assert process.wait(TIMEOUT) == -signal.SIGKILL
    assert now() - began > DRAIN_LIMIT + CLEANUP
    wait_until(lambda: "killed the client's process" in lab.logs(), "the member logs it")


@pytest.mark.parametrize("flags", [[], ["--work-timeout=1m"]])
def test_a_holder_with_time_left_lives_until_its_member_stops(lab, flags):
    member, holder, process = start(lab, "--kill-holder", *flags)
    holder.ask("renew", stop=True)

    def stuck():
        conditions = member.get("/status")[1]["conditions"]
        return next((it for it in conditions if it["kind"] == "work_stuck"), None)

    ticket = wait_until(stuck, "the work is overdue")
    assert ticket["severity"] == "ticket" and f"process {process.pid}" in ticket["message"]
    successor, _ = connect_from_process(lab, member)
    assert successor.ask("lead")["state"] == "leading" and successor.ask("release") == IDLE
    assert process.poll() is None

    member.signal(signal.SIGTERM)
    assert process.wait(TIMEOUT) == -signal.SIGKILL


def test_a_kill_takes_the_descendants_and_no_other_process(lab):
    member = lab.member(SHORT_LEASE, "--drain-limit=500ms", "--work-timeout=1s", "--kill-holder")
    member.connect()
    _, sibling = connect_from_process(lab, member)
    # A child, and one in a session of its own that has a child.
    script = 'sleep 600 & setsid sh -c "sleep 600 & wait" & exec "$@"'
    holder, process = connect_from_process(lab, member, "sh", "-c", script, "sh")
    wait_until(lambda: len(descendants(process.pid)) == 3, "the children run")
    children = descendants(process.pid)

    holder.ask("lead")
    assert process.wait(TIMEOUT) == -signal.SIGKILL

    wait_until(lambda: not any(map(is_running, children)), "they have ended")
    assert sibling.poll() is None

    def why():
        command = [PROGRAM, "why", lab.directory / "a"]
        return subprocess.run(command, check=False, capture_output=True, text=True).stdout

    wait_until(lambda: f"process {process.pid} on single, with 3 of" in why(), "`why` names it")


@pytest.mark.parametrize("flags", [[], ["--kill-holder=false"]])
def test_standby_kills_a_hung_holder_unless_that_is_turned_off(lab, flags):
    # The holder is no child of the member, so only `kill_holder` can end it.
    where = f"--socket={lab.directory / 'a.sock'}"
    command = ["--standby", "--", "sleep", "600"]
    member, _, process = start(lab, "--work-timeout=1s", where, *flags, *command)
    wait_until(lambda: "leads no more" in lab.logs(), "the holder is replaced")

    # A member that stops carries out its pending kills first.
    member.signal(signal.SIGTERM)
    member.process.wait(TIMEOUT)
    if flags:
        assert process.poll() is None and "killed the" not in lab.logs()
    else:
        assert process.wait(TIMEOUT) == -signal.SIGKILL


@pytest.mark.parametrize("when", ["in time", "after its lease"])
def test_a_holder_that_releases_lives(lab, when):
    member, holder, process = start(lab, "--kill-holder", "--work-timeout=1s", drain_limit=5)
    if when == "after its lease":
        wait_until(lambda: "leads no more" in lab.logs(), "the holder is replaced")
    assert holder.ask("release") == IDLE

    # A member that stops carries out its pending kills first.
    member.signal(signal.SIGTERM)
    assert member.process.wait(TIMEOUT) == 0
    assert process.poll() is None and "killed the" not in lab.logs()


@pytest.mark.parametrize("end", ["release", "exit"])
def test_without_the_setting_a_hung_holder_is_reported_until_its_work_ends(lab, end):
    member, holder, process = start(lab, "--work-timeout=1s")

    def conditions():
        return str(member.get("/status")[1]["conditions"])

    wait_until(lambda: "work_stuck" in conditions(), "the condition")
    assert f"process {process.pid}" in conditions() and "restart" in conditions()
    assert member.get("/live")[0] == 200

    if end == "release":
        holder.ask("release")
    else:
        process.kill()
    wait_until(lambda: "work_stuck" not in conditions(), "its end")


def test_without_the_setting_the_log_recommends_it(lab):
    member, _, process = start(lab)

    member.signal(signal.SIGTERM)

    assert member.process.wait(TIMEOUT) == 0
    assert process.poll() is None and "--kill-holder" in lab.logs()


@pytest.mark.long
def test_a_stuck_job_is_killed_long_before_the_drain_limit(lab):
    member = lab.member(SHORT_LEASE, "--drain-limit=10m", "--kill-holder")
    member.connect()
    holder, process = connect_from_process(lab, member)
    assert holder.ask("job", name="hung", schedule="1s", timeout_ms=500) == IDLE
    holder.ask("lead")

    wait_until(lambda: holder.ask("renew") == IDLE, "the lease ends")

    assert process.wait(TIMEOUT) == -signal.SIGKILL


@pytest.mark.long
@pytest.mark.parametrize(("drains", "renews"), [(False, False), (False, True), (True, False)])
def test_a_long_drain_limit_does_not_delay_the_kill(lab: Lab, drains: bool, renews: bool) -> None:
    _, holder, process = start(lab, "--kill-holder", "--work-timeout=1s", drain_limit=600)
    holder.ask("renew", progress=True, stop=drains)

    if renews:
        wait_until(lambda: holder.ask("renew") == IDLE, "the lease ends")

    assert process.wait(TIMEOUT) == -signal.SIGKILL


@pytest.mark.long
@pytest.mark.parametrize("cause", ["its own stop", "shutdown"])
@pytest.mark.parametrize("progress", [False, True])
def test_a_drain_that_began_healthy_keeps_its_limit(lab: Lab, cause: str, progress: bool) -> None:
    member, holder, process = start(lab, "--kill-holder", "--work-timeout=1s", drain_limit=600)
    holder.ask("renew", progress=True, stop=cause == "its own stop")
    if cause == "shutdown":
        member.signal(signal.SIGTERM)

    # A holder that had hung is killed within 14 s.
    until = now() + 16
    while now() < until:
        assert holder.ask("renew", progress=progress)["state"] == "leading"

    assert process.poll() is None


def test_a_holder_that_drains_without_progress_may_miss_a_lease(lab: Lab) -> None:
    member, holder, _ = start(lab, "--work-timeout=3s", drain_limit=600)
    holder.ask("renew", progress=True, stop=True)
    while member.work()["progress_ago_ms"] < 4500:
        holder.ask("renew")

    assert holder.is_silent(SHORT_LEASE_SECONDS + 0.5)

    assert holder.ask("renew")["state"] == "leading"


def test_the_log_explains_a_holder_that_stops_renewing(lab):
    start(lab, "--work-timeout=1s")

    wait_until(lambda: "its event loop is blocked" in lab.logs(), "the member logs it")
