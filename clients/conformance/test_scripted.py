"""Each client against a member that the test plays, for answers that are rare from a real one."""

import json
import time

import pytest

from harness import Lines

RENEW = {"v": 1, "op": "renew"}
LEADING = {"v": 1, "state": "leading", "lease_ms": 60_000, "stop": False}
GRANT = LEADING | {
    "fence": 7,
    "cluster": "jobs",
    "group": "main",
    "node": "a",
    "traceparent": None,
    "drain_limit_ms": 60_000,
}


@pytest.fixture
def listener(lab):
    return lab.listen("scripted")


@pytest.fixture
def driver(lab, listener, client):
    return lab.driver(client.command, listener.getsockname())


@pytest.fixture
def member(lab, listener, driver):
    return accept_lead(lab, listener)


def accept_lead(lab, listener):
    member = Lines(lab.keep(listener.accept()[0]))
    assert member.receive() == {"v": 1, "op": "lead"}
    return member


def refusal(error):
    return {"v": 1, "state": "refused", "error": error, "message": "the remedy"}


def test_a_lease_counts_from_before_the_request_and_work_starts_only_within_one(driver, member):
    time.sleep(0.6)
    member.send(GRANT | {"lease_ms": 500})
    assert member.receive() == RENEW
    # A client may wait for the answer, or give the leadership back.
    assert driver.is_silent(0.3)


def test_the_first_renewal_is_sent_before_the_work_can_block(driver, member):
    driver.tell("block", 3600)
    member.send(GRANT)
    assert member.receive() == RENEW


def test_unknown_fields_and_split_lines_are_read(driver, member):
    line = json.dumps(GRANT | {"node": "ä", "new": [{}]}, ensure_ascii=False).encode() + b"\n"
    middle = line.index("ä".encode()) + 1
    member.socket.sendall(line[:middle])
    assert driver.is_silent(0.1)
    member.socket.sendall(line[middle:])
    assert driver.expect("started")["node"] == "ä"


def test_progress_is_reported_once(driver, member):
    member.send(GRANT)
    driver.started()
    assert member.receive() == RENEW
    driver.ask("alive")
    member.send(LEADING)
    assert member.receive() == RENEW | {"progress": True}
    member.send(LEADING)
    assert member.receive() == RENEW


def test_idle_cancels_at_once_and_the_release_waits_for_the_work(client, driver, member):
    member.send(GRANT)
    driver.started()
    assert member.receive() == RENEW
    member.send({"v": 1, "state": "idle"})
    assert driver.ask("sleep", 3600) is False and driver.ask("confirm") is False
    assert driver.was_cancelled == client.cancels
    assert member.is_silent(0.3)
    driver.tell("return")
    release = member.receive()
    assert release["op"] == "release" and not release.get("finished") and not release.get("error")


def test_a_fence_above_2_to_the_53_is_exact_or_refused(driver, member):
    member.send(GRANT | {"fence": 2**53 + 1})
    event = driver.receive()
    assert event.get("fence") == 2**53 + 1 or event.get("kind") == "REFUSED"


@pytest.mark.parametrize("error", ["unsupported_version", "invalid_request"])
def test_a_lasting_refusal_is_an_error_with_the_member_s_message(driver, member, error):
    member.send(refusal(error))
    raised = driver.expect("raised")
    assert raised["kind"] == "REFUSED" and "the remedy" in raised["message"]


def test_a_refusal_is_read_though_the_member_closes_without_reading(lab, listener, driver):
    # The client's write may fail before it reads, and then it connects again.
    listener.settimeout(0.05)
    for _ in range(100):
        try:
            with listener.accept()[0] as connection:
                Lines(connection).send(refusal("forbidden"))
        except TimeoutError:
            pass
        try:
            assert driver.receive(0.05)["kind"] == "REFUSED"
            return
        except TimeoutError:
            pass
    pytest.fail("the client never read the refusal")


def test_after_shutting_down_the_client_connects_again(lab, listener, driver, member):
    member.send(refusal("shutting_down"))
    member.socket.close()
    accept_lead(lab, listener).send(GRANT)
    assert driver.started() == 7


def test_another_program_s_socket_is_an_error(driver, member):
    member.socket.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
    assert driver.expect("raised")["kind"] == "REFUSED"


def test_a_refused_renewal_is_logged_and_ends_only_that_leadership(lab, listener, driver, member):
    member.send(GRANT)
    driver.started()
    assert member.receive() == RENEW

    member.send(refusal("invalid_request"))
    assert driver.ask("sleep", 3600) is False and driver.ask("confirm") is False
    driver.tell("return")

    accept_lead(lab, listener).send(GRANT | {"fence": 8})
    assert driver.started() == 8
    assert "the remedy" in lab.logs()
