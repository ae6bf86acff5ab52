"""Members of both releases elect, lease, drain and run jobs together, on TCP and on ByteTransport.

`a` and `b` can work, `c` is drained, and `w` is a witness.
"""

import contextlib
import itertools
import json
import os
import signal
import subprocess
from pathlib import Path

import pytest
from processes import fetch, poll, reserved_port, start_logged, stop_process

RELEASED = Path(os.environ["HUSTINGS_RELEASED"])
CURRENT = Path(os.environ["HUSTINGS_PROGRAM"])
OLD, NEW = RELEASED / "mixed_member", CURRENT.parent / "examples/mixed_member"
NAMES = "abcw"
TIMEOUT = 60


class Cluster(contextlib.ExitStack):
    def __init__(self, folder, transport):
        super().__init__()
        self.folder = folder
        self.transport = transport
        self.ports = {name: [self.enter_context(reserved_port()) for _ in "12"] for name in NAMES}
        self.programs = dict.fromkeys(NAMES, OLD)
        self.processes = {}
        self.tools = itertools.cycle([RELEASED / "hustings", CURRENT, CURRENT])

    def start(self, name):
        members = [f"{node}={port}/{admin}" for node, (port, admin) in self.ports.items()]
        command = [self.programs[name], self.transport, name, *members]
        process = start_logged(command, self.folder / f"{name}.log", cwd=self.folder)
        self.callback(process.wait)
        self.callback(process.kill)
        self.processes[name] = process

    def stop(self, name, number=signal.SIGTERM):
        return stop_process(self.processes[name], number, TIMEOUT)

    def cli(self, verb, *arguments):
        """Runs a command of either release, by turns."""
        command = [next(self.tools), verb, f"127.0.0.1:{self.ports['a'][1]}", *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def status(self, name):
        return json.loads(fetch(f"http://127.0.0.1:{self.ports[name][1]}/status", 5) or "{}")

    def worker(self):
        """Waits until the leader works, and knows the state of every member."""
        expected = {"a": "willing", "b": "willing", "c": "drained", "w": "witness"}

        def is_settled(name):
            status = self.status(name)
            known = {it["node"]: it["willingness"] for it in status.get("members", [])}
            return status.get("working") == "yes" and known == expected

        poll(lambda: all(self.status(name).get("ready") for name in NAMES), "for all", TIMEOUT)
        return poll(lambda: next(filter(is_settled, "ab"), None), "for a worker", TIMEOUT)

    def lines(self, what, names=NAMES):
        """Returns the time and the fence of each such line, in the order of time."""
        logs = [(self.folder / f"{name}.log").read_text() for name in names]
        rows = [line.split() for log in logs for line in log.split("\n")[:-1]]
        return sorted((int(row[1]), int(row[2])) for row in rows if row[:1] == [what])

    def wait_for_tick(self, name):
        before = len(self.lines("TICK", name))
        poll(lambda: len(self.lines("TICK", name)) > before, f"for a run on {name}", TIMEOUT)

    def hand_over(self):
        """Moves the work to the other worker. The drained member and the witness are refused."""
        successor = "b" if self.worker() == "a" else "a"
        for name, word in [("c", "drained"), ("w", "witness")]:
            refused = self.cli("transfer", "--to-member", name)
            assert refused.returncode != 0
            assert word in refused.stderr

        def transfer():
            return self.cli("transfer", "--to-member", successor).returncode == 0

        poll(transfer, "for the end of the successor's quarantine", TIMEOUT, 0.2)
        self.wait_for_tick(successor)

    def crash_leader(self):
        leader = self.worker()
        self.stop(leader, signal.SIGKILL)
        self.wait_for_tick("b" if leader == "a" else "a")
        self.start(leader)


@pytest.mark.parametrize("order", ["wcab", "abcw"])
@pytest.mark.parametrize("transport", ["tcp", "bytes"])
def test_a_cluster_works_at_each_step_of_an_upgrade(tmp_path, transport, order):
    with Cluster(tmp_path, transport) as cluster:
        for name in NAMES:
            cluster.start(name)
        poll(lambda: cluster.cli("drain", "c").returncode == 0, "for the drain", TIMEOUT, 0.2)
        work_before_drain = cluster.lines("WORK", "c")

        for name in order:
            cluster.worker()
            assert cluster.stop(name) == 0
            cluster.programs[name] = NEW
            cluster.start(name)

            cluster.hand_over()
            cluster.hand_over()
            cluster.crash_leader()

        cluster.worker()
        assert [cluster.stop(name) for name in NAMES] == [0] * len(NAMES)

    fences = [fence for _, fence in cluster.lines("WORK")]
    assert fences == sorted(fences), "a former leader worked after its successor"
    assert len(set(fences)) > 3 * len(order)
    assert cluster.lines("WORK", "cw") == work_before_drain

    due_times = [due for due, _ in cluster.lines("TICK")]
    assert len(due_times) == len(set(due_times)), "a run began twice as its first attempt"

    subprocess.run([CURRENT, "check", *NAMES], cwd=tmp_path, check=True)
