"""What a client may rely on: a real member against clients that the test plays."""

import os
import signal
import socket
import stat
import time
from pathlib import Path

import pytest

from harness import (
    LONG_LEASE,
    SHORT_LEASE,
    SHORT_LEASE_SECONDS,
    TIMEOUT,
    Connection,
    now,
    wait_until,
)

IDLE = {"v": 1, "state": "idle"}
NOBODY = 65_534


def lead(member):
    """Returns a connection that leads and has renewed, and its grant."""
    holder = member.connect()
    grant = holder.ask("lead")
    assert holder.ask("renew")["state"] == "leading"
    return holder, grant


def queue(member):
    waiter = member.connect()
    waiter.request("lead")
    # The member reads its connections in turn, so it has then read that request.
    assert member.connect().ask("renew") == IDLE
    return waiter


def test_the_answers_have_the_documented_fields(lab):
    member = lab.member(LONG_LEASE, "--cluster=jobs", "--group=mail", "--drain-limit=7s")
    holder = member.connect()
    grant = holder.ask("lead")
    assert grant.pop("lease_ms") > 60_000 and grant.pop("fence") > 0 and grant.pop("node")
    bootstrap = grant.pop("bootstrap")
    assert len(bootstrap) == 16 and int(bootstrap, 16) > 0
    assert grant.pop("features") == ["blocked", "blocker", "deferred_stop", "late", "sleep"]
    leading = {"v": 1, "state": "leading", "stop": False}
    names = {"cluster": "jobs", "group": "mail", "traceparent": None, "drain_limit_ms": 7000}
    assert grant == leading | names
    renewal = holder.ask("renew", progress=True)
    assert renewal.pop("lease_ms") > 60_000 and renewal == leading
    assert holder.ask("release") == holder.ask("renew") == holder.ask("release") == IDLE


def test_each_request_gets_one_answer_in_order(lab):
    holder, _ = lead(lab.member(LONG_LEASE))
    for op in ["renew", "nonsense", "renew", "lead", "release"]:
        holder.request(op)
    answers = [holder.receive() for _ in range(5)]
    kinds = [answer.get("error", answer["state"]) for answer in answers]
    assert kinds == ["leading", "invalid_request", "leading", "already_leading", "idle"]
    assert holder.is_silent(0.3)


def test_connections_lead_in_turn_each_with_its_own_fence(lab):
    member = lab.member(SHORT_LEASE)
    holder, grant = lead(member)
    first, leaver, second = queue(member), queue(member), queue(member)
    assert leaver.ask("release") == leaver.receive() == IDLE
    fence = grant["fence"]
    for successor, outcome in [(first, {}), (second, {"finished": True})]:
        assert successor.is_silent(0.2)
        holder.request("release", **outcome)
        fence, former = successor.receive()["fence"], fence
        assert fence > former
        holder = successor
    assert leaver.is_silent(0.01) and not member.work()["failures"]


@pytest.mark.parametrize("outcome", [{}, {"finished": True}, {"error": "no disk"}], ids=str)
def test_a_release_hands_over_at_once_within_a_member(lab, outcome):
    member = lab.member(LONG_LEASE)
    holder, grant = lead(member)
    successor = queue(member)
    holder.request("release", **outcome)
    assert successor.receive(4)["fence"] > grant["fence"]


def test_lease_ms_includes_the_wait_and_no_more(lab):
    member = lab.member(SHORT_LEASE)
    holder, _ = lead(member)
    waiter = queue(member)
    time.sleep(0.5)
    released = now()
    holder.request("release", error="no disk")
    grant = waiter.receive()
    assert grant["lease_ms"] > 1000 * (0.5 + 1)
    assert released < waiter.lease_end(grant) < now() + SHORT_LEASE_SECONDS


@pytest.mark.parametrize("reason", ["connection closed", "did not renew its first lease"])
def test_without_a_release_the_granted_lease_is_waited_out(lab, reason):
    member = lab.member(SHORT_LEASE)
    holder = member.connect()
    answer = holder.ask("lead")
    if reason == "connection closed":
        answer = holder.ask("renew")
        holder.socket.close()
    assert queue(member).receive()["state"] == "leading"
    assert 0 < now() - holder.lease_end(answer) < 3
    assert reason in member.work()["last_failure"]["message"]


@pytest.mark.parametrize(
    ("arguments", "limit"),
    [(["--work-timeout=1s"], 1), pytest.param([], 30, marks=pytest.mark.long)],
)
def test_a_holder_that_stops_renewing_is_replaced(lab, arguments, limit):
    member = lab.member(SHORT_LEASE, *arguments)
    began = now()
    lead(member)
    assert queue(member).receive(limit + TIMEOUT)["state"] == "leading"
    assert 0 < now() - began - (limit + 1) < 3
    assert member.work()["last_failure"]["kind"] == "stalled"


def test_bad_lines_are_refused_and_cost_no_lease(lab):
    member = lab.member(LONG_LEASE)
    holder, _ = lead(member)
    renew = b'{"v":1,"op":"renew"}'
    for line, error in [
        (b"renew", "invalid_request"),
        (b"", "invalid_request"),
        (b"\xff", "invalid_request"),
        (b'{"v":1,"op":"abdicate"}', "invalid_request"),
        (b'{"v":1,"op":"renew","ttl":5}', "invalid_request"),
        (b'{"v":1,"op":"release","error":5}', "invalid_request"),
        (b'{"op":"release"}', "unsupported_version"),
        (b'{"v":2,"op":"release"}', "unsupported_version"),
        (renew.ljust(4096), "line_too_long"),
        (renew.ljust(100_000), "line_too_long"),
        (b'{"v":1,"op":"lead"}', "already_leading"),
    ]:
        holder.socket.sendall(line + b"\n")
        answer = holder.receive()
        assert (answer["state"], answer["error"]) == ("refused", error) and answer["message"]
    holder.socket.sendall(renew.ljust(4095) + b"\n")
    answer = holder.receive()
    assert (answer["state"], answer["stop"]) == ("leading", False)


def test_a_crowd_and_a_slow_reader_are_refused_and_cost_no_lease(lab):
    member = lab.member(LONG_LEASE)
    holder, _ = lead(member)
    slow, *_ = [member.connect() for _ in range(127)]
    surplus = member.connect()
    assert surplus.receive()["error"] == "too_many_clients" and surplus.receive() is None

    slow.socket.sendall(b'{"v":1,"op":"renew"}\n' * 1000)
    wait_until(lambda: member.connect().is_silent(0.2), "the slow reader has made room")
    *answers, last = iter(slow.receive, None)
    assert last["error"] == "slow_reader" and all(answer == IDLE for answer in answers)
    assert holder.ask("renew")["stop"] is False


def connect_as_nobody(lab, member, group):
    connection = lab.keep(socket.socket(socket.AF_UNIX))
    try:
        os.setegid(group)
        os.seteuid(NOBODY)
        connection.connect(member.socket)
    finally:
        os.seteuid(0)
        os.setegid(0)
    return Connection(connection)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can connect as another user")
@pytest.mark.parametrize("mode", [None, "660"])
def test_the_socket_is_private_unless_its_mode_says_otherwise(lab, mode):
    lab.directory.chmod(0o755)
    member = lab.member(LONG_LEASE, *([f"--socket-mode={mode}"] if mode else []))
    assert member.connect().ask("renew") == IDLE
    assert stat.S_IMODE(os.stat(member.socket).st_mode) == int(mode or "600", 8)
    if mode:
        assert connect_as_nobody(lab, member, group=0).ask("lead")["state"] == "leading"
        return
    with pytest.raises(PermissionError):
        connect_as_nobody(lab, member, group=0)
    os.chmod(member.socket, 0o666)
    stranger = connect_as_nobody(lab, member, group=0)
    assert stranger.receive()["error"] == "forbidden" and stranger.receive() is None


def test_a_shutdown_waits_for_the_release_and_refuses_those_that_wait(lab):
    member = lab.member(LONG_LEASE, "--drain-limit=60s")
    holder, _ = lead(member)
    waiter, lock = queue(member), Path(member.socket + ".lock")
    assert int(lock.read_text()) > 60_000
    member.signal(signal.SIGTERM)
    wait_until(lambda: holder.ask("renew")["stop"], "the holder is asked to stop")
    assert holder.ask("renew")["state"] == "leading" and member.process.poll() is None
    assert holder.ask("release") == IDLE
    assert waiter.receive()["error"] == "shutting_down"
    assert member.process.wait(TIMEOUT) == 0
    assert lock.read_text() == "" and waiter.receive() is None


def test_after_a_crash_the_next_member_waits_out_the_granted_lease(lab):
    member = lab.member(SHORT_LEASE)
    holder, _ = lead(member)
    lease_end = holder.lease_end(holder.ask("renew"))
    member.signal(signal.SIGKILL)
    # With another disk, only the lock file tells it of the lease.
    member.arguments[1] += "-new"
    assert queue(member.start()).receive()["state"] == "leading"
    assert now() > lease_end


def test_the_lease_in_a_released_lock_file_is_waited_out(lab):
    fixture = Path(__file__).parents[2] / "tests/storage/formats/socket-lock-v1/a.sock.lock"
    (lab.directory / fixture.name).write_bytes(fixture.read_bytes())
    lease_end = now() + int(fixture.read_text()) / 1000

    lead(lab.member())
    assert now() > lease_end


@pytest.fixture
def members(lab):
    members = [member.start() for member in lab.cluster(SHORT_LEASE)]
    wait_until(lambda: all(member.is_ready() for member in members), "the cluster has formed")
    return members


def test_leadership_goes_to_the_member_with_a_client(members):
    for member in members:
        assert all(it.get("/leader")[0] == 503 for it in members)
        holder, grant = lead(member)
        assert grant["node"] == member.name and member.get("/leader")[0] == 200
        assert holder.ask("release") == IDLE
        wait_until(lambda it=member: it.work()["state"] == "idle", "it seeks no leadership")


def test_a_release_hands_over_at_once_to_another_member(lab):
    # A member that joins a moment after the bootstrap is ready only a lease later.
    members = [member.start() for member in lab.cluster("--tolerate-pauses=8s")]
    wait_until(lambda: all(member.is_ready() for member in members), "the cluster has formed")
    holder, grant = lead(members[0])
    successor = queue(members[1])
    holder.request("release")
    assert successor.receive(5)["fence"] > grant["fence"]


def test_no_granted_lease_outlasts_that_of_a_frozen_member(members):
    holder, grant = lead(members[0])
    successor = queue(members[1])
    lease_end = holder.lease_end(holder.ask("renew"))
    members[0].signal(signal.SIGSTOP)
    assert successor.receive()["fence"] > grant["fence"]
    assert now() > lease_end


def test_a_member_without_a_quorum_grants_no_more(members):
    holder, _ = lead(members[0])
    for follower in members[1:]:
        follower.signal(signal.SIGSTOP)
    cut = now()
    while (answer := holder.ask("renew")) != IDLE:
        assert holder.lease_end(answer) < cut + SHORT_LEASE_SECONDS


def test_any_idle_connection_learns_who_leads(lab):
    members = lab.cluster(SHORT_LEASE)
    for member in members:
        member.arguments.append(f"--advertise=http://{member.name}:8000")
    asker = members[0].start().connect()
    assert asker.ask("leader") == IDLE | {"node": "a", "leader": None, "advertised": None}

    members[2].start()
    holder, _ = lead(members[1].start())

    known = IDLE | {"node": "a", "leader": "b", "advertised": "http://b:8000"}
    wait_until(lambda: asker.ask("leader") == known, "a knows the leader")
    assert holder.ask("leader")["error"] == "already_leading"
