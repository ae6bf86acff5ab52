"""A second process with other jobs is refused, because its jobs would never run."""

import signal

import pytest

from harness import TIMEOUT, wait_until
from test_jobs import COMMANDS, RELAY, next_attempt
from test_member import IDLE

REPLACEMENT_LIMIT = 60
OTHER = '[{"name": "other"}]'
pytestmark = pytest.mark.long


def holder_of_relay(lab, member):
    application = lab.driver([*COMMANDS["python"], '[{"name": "relay"}]'], member.socket)
    return application, next_attempt(lab)


def test_a_call_fails_and_a_background_task_leads_once_the_other_process_has_gone(lab):
    member = lab.member()
    first, _ = holder_of_relay(lab, member)
    same = member.connect()
    assert same.ask("job", **RELAY) == IDLE
    same.request("lead")
    calls = [lab.driver([*COMMANDS[it], OTHER], member.socket) for it in ("blocking", "node")]
    background = lab.driver([*COMMANDS["python"], OTHER], member.socket)

    assert calls[0].is_silent(REPLACEMENT_LIMIT - 10)
    for call in calls:
        refusal = call.receive(10 + TIMEOUT)
        assert refusal["kind"] == "REFUSED" and "jobs other, relay" in refusal["message"]
    wait_until(lambda: "it keeps trying" in lab.logs(), "the background task logs it")
    assert same.is_silent(0.1)

    same.socket.close()
    first.signal(signal.SIGKILL)
    assert next_attempt(lab).pid == background.pid


def test_a_new_worker_waits_for_an_old_one_that_finishes_its_work(lab):
    member = lab.member("--drain-limit=10m")
    old, attempt = holder_of_relay(lab, member)
    old.signal(signal.SIGTERM)
    new = lab.driver([*COMMANDS["blocking"], OTHER], member.socket)

    assert new.is_silent(REPLACEMENT_LIMIT + 5)

    attempt.tell("return")
    assert next_attempt(lab).pid == new.pid
