"""Runs examples/children, the modules that start a job's child process."""

import contextlib
import json
import re
import select
import shutil
import signal
import sqlite3
import sys

import pytest

from harness import HERE, LONG_LEASE, PROGRAM, SHORT_LEASE, TIMEOUT, wait_until

EXAMPLES = HERE.parents[1] / "examples/children"
PYTHON = """
import asyncio, json, sys, children, hustings
run = children.run_child if sys.argv[1] == "python" else children.run_child_blocking
jobs = [hustings.Job("dump", lambda lead: run(lead, *sys.argv[3:]), **json.loads(sys.argv[2]))]
if sys.argv[1] == "python":
    asyncio.run(hustings.while_leader(jobs))
else:
    hustings.blocking.while_leader(jobs)
"""
NODE = f"""
import {{ whileLeader }} from "{(HERE.parent / "node/dist/index.js").as_uri()}";
import {{ runChild }} from "./children.mjs";
const {{ timeout, ...options }} = JSON.parse(process.argv[3]);
const work = (lead) => runChild(lead, ...process.argv.slice(4));
await whileLeader([{{ name: "dump", work, ...options, timeout: timeout && timeout * 1000 }}]);
"""
# A child and a grandchild that ignore SIGTERM. Their connection closes once both have ended.
FAMILY = """
import os, signal, socket, sys, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
control = socket.socket(socket.AF_UNIX)
control.connect(os.environ["DRIVER_CONTROL"])
if os.fork():
    control.sendall(b'{"event": "ready", "pid": %d}\\n' % os.getpid())
    sys.exit(int(control.recv(16)))
time.sleep(600)
"""
# Enters a resource that is named after its second argument, and reports its environment.
FENCING = """
import json, os, socket, sqlite3, sys, time, hustings
hustings.fence.enter(sqlite3.connect(sys.argv[1], timeout=60), sys.argv[2])
control = socket.socket(socket.AF_UNIX)
control.connect(os.environ["DRIVER_CONTROL"])
control.sendall(b'{"event": "ready", "pid": 0}\\n' + json.dumps(dict(os.environ)).encode() + b"\\n")
time.sleep(600)
"""
IDENTITY = ("HUSTINGS_FENCE", "HUSTINGS_CLUSTER", "RAFT_FENCE_GROUP", "RAFT_FENCE_BOOTSTRAP")


@pytest.fixture(params=["node", "python", "blocking"])
def start_holder(lab, request):
    for name in ("children.py", "children.mjs"):
        shutil.copy(EXAMPLES / name, lab.directory)

    is_node = request.param == "node"
    app = lab.directory / ("app.mjs" if is_node else "app.py")
    app.write_text(NODE if is_node else PYTHON)

    def start(member, child=(FAMILY,), environment=None, **options):
        command = ["node" if is_node else sys.executable, app, request.param, json.dumps(options)]
        command += [sys.executable, "-S", "-c", *child]
        return lab.spawn(
            "holder", command, {"HUSTINGS_SOCKET": member.socket} | (environment or {})
        )

    return start


def test_children_end_at_a_cancel_and_with_the_lease(lab, start_holder):
    member = lab.member(SHORT_LEASE)
    holder = start_holder(member, schedule="1s")
    family = lab.accept()
    member.order("cancel", "dump")
    assert family.receive() is None

    family = lab.accept()
    member.signal(signal.SIGSTOP)
    assert family.receive() is None
    assert holder.poll() is None


@pytest.mark.parametrize("options", [{}, {"schedule": "1s"}], ids=["continuous", "scheduled"])
def test_a_child_fences_as_the_command_of_a_plain_run_does(lab, start_holder, options):
    database = str(lab.directory / "orders.db")
    member = lab.member("--cluster=shop", "--tolerate-pauses=7s")
    inherited = dict.fromkeys(IDENTITY[1:], "stale")
    start_holder(member, (FENCING, database, "child"), inherited, **options)
    child = lab.accept().receive()
    member.signal(signal.SIGKILL)

    # The same member runs the command itself, with a later token.
    schedule = [f"--schedule={it}" for it in options.values()]
    command = [sys.executable, "-S", "-c", FENCING, database, "command"]
    lab.spawn("plain", [PROGRAM, "run", *member.arguments, *schedule, "--", *command])
    plain = lab.accept().receive()

    assert [child[name] for name in IDENTITY[1:]] == [plain[name] for name in IDENTITY[1:]]
    # A client infers the tolerance from its lease. The default is 2 s.
    assert 2000 < int(child["RAFT_TOLERATE_PAUSES_MS"]) < 14_000
    with contextlib.closing(sqlite3.connect(database)) as db:
        keys = dict(db.execute("SELECT resource, group_key FROM raft_fence_group"))
    assert keys["child"] == keys["command"]
    assert keys["hustings.bootstrap/child"] >> 32 == int(child["HUSTINGS_FENCE"])


@pytest.mark.long
def test_children_end_at_a_timeout_before_the_retry_starts(lab, start_holder):
    start_holder(lab.member(LONG_LEASE), schedule="1s", timeout=3)
    family = lab.accept()

    ready, _, _ = select.select([family.socket, lab.control], [], [], TIMEOUT)
    assert family.socket in ready and family.receive() is None
    lab.accept()


@pytest.mark.long
def test_children_end_with_their_command_whose_status_is_the_outcome(lab, start_holder):
    member = lab.member(LONG_LEASE)
    start_holder(member, schedule="1s")
    for status in (37, 0):
        family = lab.accept()
        assert not member.job("dump").get("last_success")
        family.send(status)
        assert family.receive() is None

    wait_until(lambda: member.job("dump").get("last_success"), "the run succeeds")
    assert re.search("(status|ended with) 37", lab.logs())


@pytest.mark.long
def test_children_end_at_a_pause_and_with_a_killed_holder(lab, start_holder):
    member = lab.member(LONG_LEASE)
    holder = start_holder(member)
    family = lab.accept()
    member.order("pause", "dump")
    assert family.receive() is None

    member.order("resume", "dump")
    family = lab.accept()
    assert (lab.directory / "holder.log").read_text() == ""
    holder.kill()
    assert family.receive() is None
