"""Each package asks who leads, from a process that seeks no leadership."""

import json
import signal
import sys

import pytest

from harness import HERE, LONG_LEASE, PROGRAM, TIMEOUT, Lines, wait_until

# Each asks more often at once than a member has connections.
PYTHON = """
import asyncio, json, hustings
async def main():
    (leader,) = set(await asyncio.gather(*(hustings.leader() for _ in range(500))))
    print(json.dumps([hustings.is_leader(), leader.name, leader.address], separators=",:"), flush=True)
asyncio.run(main())
"""
NODE = (
    f"const hustings = require({json.dumps(str(HERE.parent / 'node'))});"
    + """
Promise.all(Array.from({ length: 500 }, () => hustings.leader()))
  .then(([leader]) => console.log(JSON.stringify([hustings.isLeader(), leader.name, leader.address])));
"""
)

pytestmark = pytest.mark.parametrize(
    "command", [[sys.executable, "-c", PYTHON], ["node", "-e", NODE]], ids=["python", "node"]
)


def ask(lab, command, path):
    return lab.spawn("asker", command, {"HUSTINGS_SOCKET": path})


def test_the_member_names_the_leader_unless_it_is_frozen(lab, command):
    member = lab.member(LONG_LEASE, "--id=a", "--advertise=web:80")
    member.connect().ask("lead")
    assert ask(lab, command, member.socket).wait(TIMEOUT) == 0
    assert '[false,"a","web:80"]' in lab.logs()

    member.signal(signal.SIGSTOP)
    assert ask(lab, command, member.socket).wait(TIMEOUT) == 1
    assert "does not answer: timed out" in lab.logs()


def test_an_absent_member_is_an_error(lab, command):
    assert ask(lab, command, str(lab.directory / "absent")).wait(TIMEOUT) == 1
    assert "Check that it runs" in lab.logs()


def test_a_refusal_is_an_error_with_the_member_s_message(lab, command):
    listener = lab.listen("scripted")
    asker = ask(lab, command, listener.getsockname())
    member = Lines(lab.keep(listener.accept()[0]))
    assert member.receive() == {"v": 1, "op": "leader"}
    member.send({"v": 1, "state": "refused", "error": "invalid_request", "message": "unknown op"})
    assert asker.wait(TIMEOUT) == 1
    assert "unknown op" in lab.logs()


def test_the_command_of_a_plain_run_is_the_leader(lab, command):
    settings = ["--single", "--id=a", "--advertise=web:80", f"--listen=127.0.0.1:{lab.port()}"]
    lab.spawn("a", [PROGRAM, "run", "--volatile", *settings, "--", *command])
    wait_until(lambda: '[true,"a","web:80"]' in lab.logs(), "the command has its answer")
