"""Healthy code that blocks a client's event loop finishes, and a frozen client is still replaced.

A *scene* has a consumer with a `timeout`, whose `steps` each block for so many seconds and then need
the lease. With `poll`, a run with a timeout of 2 s awaits meanwhile. Or it has only a `request`
that blocks while no job runs.
"""

import json
import signal
import sys

import pytest

from harness import DRIVERS, SHORT_LEASE, TIMEOUT, Driver, Lab, Member
from test_blocked import seconds_until_replaced

COMMANDS = {
    "node": ["node", str(DRIVERS / "node_blocks.mjs")],
    "python": [sys.executable, str(DRIVERS / "python_blocks.py")],
}
pytestmark = [pytest.mark.long, pytest.mark.parametrize("language", COMMANDS)]


def start(lab: Lab, language: str, **scene: object) -> tuple[Member, Driver]:
    member = lab.member(SHORT_LEASE, "--kill-holder")
    return member, lab.driver([*COMMANDS[language], json.dumps(scene)], member.socket)


@pytest.mark.parametrize(
    ("timeout", "steps", "poll"),
    [(120, [36], False), (120, [20], True), (10, [6, 6, 6], False)],
    ids=["a long step", "beside a short run", "steps that together outlast the timeout"],
)
def test_a_consumer_gets_its_timeout_for_each_step(
    lab: Lab, language: str, timeout: int, steps: list[int], poll: bool
) -> None:
    _, driver = start(lab, language, timeout=timeout, steps=steps, poll=poll)
    driver.started()

    assert driver.receive(sum(steps) + TIMEOUT) == {"event": "done", "value": True}


def test_a_step_that_outlasts_the_timeout_fails(lab: Lab, language: str) -> None:
    _, driver = start(lab, language, timeout=4, steps=[6])
    driver.started()

    assert driver.receive() != {"event": "done", "value": True}
    assert "timed out" in lab.logs()


def test_a_frozen_consumer_is_replaced_at_its_timeout_and_killed(lab: Lab, language: str) -> None:
    member, driver = start(lab, language, timeout=36, steps=[])
    driver.started()
    driver.expect("done")

    driver.signal(signal.SIGSTOP)

    assert abs(seconds_until_replaced(member, {"name": "consumer"}) - 35) < 3
    assert driver.process.wait(TIMEOUT) == -signal.SIGKILL


def test_a_slow_request_is_answered_while_no_job_runs(lab: Lab, language: str) -> None:
    _, driver = start(lab, language, request=50)

    assert driver.receive(50 + TIMEOUT) == {"event": "done", "value": True}
    assert "has not renewed its lease" in lab.logs(), "it has kept leadership"
