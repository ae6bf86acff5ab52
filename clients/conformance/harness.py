"""Starts members and drivers as real processes, and talks to them."""

import contextlib
import ctypes
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

# The modules that use this harness also find `processes` through this entry.
sys.path.append(str(Path(__file__).resolve().parents[2] / "tests/support"))

from processes import (
    WHOLE_LINES,
    descendants,
    http_get,
    poll,
    reserved_port,
    signal_all,
    start_logged,
)

HERE = Path(__file__).resolve().parent
DRIVERS = HERE / "drivers"
PROGRAM = os.path.abspath(
    os.environ.get("HUSTINGS_PROGRAM") or HERE.parent.parent / "target/debug/hustings"
)
# The limit of every wait, in seconds. A test passes without ever reaching it.
TIMEOUT = 20.0
# With a lease longer than TIMEOUT, whatever a test sees happen did not wait for the lease.
LONG_LEASE = "--tolerate-pauses=60s"
SHORT_LEASE, SHORT_LEASE_SECONDS = "--tolerate-pauses=1s", 1.6
PR_SET_CHILD_SUBREAPER = 36


@dataclass(frozen=True)
class Client:
    command: list[str]
    # Whether the client interrupts the work when the leadership is lost.
    cancels: bool = True
    # Whether the driver has the command `fork`.
    forks: bool = False
    # Arguments without which the driver does not handle SIGTERM.
    for_sigterm: tuple[str, ...] = ()

    @property
    def stoppable(self):
        return [*self.command, *self.for_sigterm]


CLIENTS = {
    "node": Client(["node", str(DRIVERS / "node.mjs")]),
    "python": Client([sys.executable, str(DRIVERS / "python_async.py")], forks=True),
    "blocking": Client(
        [sys.executable, str(DRIVERS / "python_blocking.py")],
        cancels=False,
        forks=True,
        for_sigterm=("--background",),
    ),
}
NODE_CLUSTER = ["node", str(DRIVERS / "node_cluster.mjs")]

now = time.monotonic


def wait_until(condition, what, timeout=TIMEOUT):
    return poll(condition, f"until {what}", timeout)


class Lines:
    """JSON lines on a socket."""

    def __init__(self, connection):
        self.socket, self._unread = connection, b""

    def send(self, value):
        self.socket.sendall(json.dumps(value).encode() + b"\n")

    def receive(self, timeout=TIMEOUT):
        """Returns the next value, or None at the end of the stream."""
        self.socket.settimeout(timeout)
        while b"\n" not in self._unread:
            try:
                data = self.socket.recv(65_536)
            except ConnectionResetError:
                data = b""
            if not data:
                return None
            self._unread += data
        line, self._unread = self._unread.split(b"\n", 1)
        return json.loads(line)

    def is_silent(self, seconds):
        try:
            self.receive(seconds)
        except TimeoutError:
            return True
        return False


class Connection(Lines):
    """A client that the test plays."""

    def request(self, op, **fields):
        self.sent = now()
        self.send({"v": 1, "op": op, **fields})

    def ask(self, op, **fields):
        self.request(op, **fields)
        return self.receive()

    def lease_end(self, answer):
        return self.sent + answer["lease_ms"] / 1000


class Driver(Lines):
    """The test's end of a driver's control socket."""

    def __init__(self, connection):
        super().__init__(connection)
        self.was_cancelled = False
        self.pid = self.expect("ready")["pid"]

    def expect(self, name):
        event = self.receive()
        while event == {"event": "cancelled"}:
            self.was_cancelled = True
            if name == "cancelled":
                break
            event = self.receive()
        assert event and event["event"] == name, f"expected {name}, and got {event}"
        return event

    def started(self):
        """Waits for the work to start, and returns its fence."""
        fence = self.expect("started")["fence"]
        self.was_cancelled = False
        return fence

    def tell(self, command, argument=None):
        self.send([command, argument])

    def ask(self, command, argument=None):
        self.tell(command, argument)
        return self.expect("done")["value"]

    def signal(self, number):
        os.kill(self.pid, number)


class Member:
    def __init__(self, lab, name, port, arguments, environment):
        self.lab, self.name, self.port = lab, name, port
        self.socket = str(lab.directory / f"{name}.sock")
        self.arguments = ["--data", str(lab.directory / name), "--listen", f"127.0.0.1:{port}"]
        self.arguments += arguments
        self.environment = environment

    def start(self):
        # Under --standby the member chooses the socket, unless the test names one. A witness has none.
        where = (
            [] if {"--standby", "--witness"} & set(self.arguments) else ["--socket", self.socket]
        )
        command = [PROGRAM, "run", *where, *self.arguments]
        self.process = self.lab.spawn(self.name, command, self.environment)
        return self

    def signal(self, number):
        self.process.send_signal(number)
        if number == signal.SIGSTOP:
            os.waitpid(self.process.pid, os.WUNTRACED)
        if number == signal.SIGKILL:
            self.process.wait()

    def connect(self):
        connection = self.lab.keep(socket.socket(socket.AF_UNIX))
        wait_until(lambda: connection.connect_ex(self.socket) == 0, f"{self.name} listens")
        return Connection(connection)

    def get(self, path):
        """Returns the status and the body, or (None, None) if nothing listens."""
        try:
            status, body = http_get(self.port, path, TIMEOUT)
        except ConnectionError:
            return None, None
        return status, json.loads(body)

    def is_ready(self):
        return self.get("/ready")[0] == 200

    def work(self):
        return self.get("/status")[1]["work"]

    def job(self, name):
        jobs = self.get("/status")[1].get("jobs", [])
        return next((job for job in jobs if job["name"] == name), {})

    def order(self, action, job):
        command = [PROGRAM, "job", action, f"127.0.0.1:{self.port}", job]
        assert self.lab.spawn("orders", command).wait(TIMEOUT) == 0

    def admin(self, command, flag="--alone"):
        return self.lab.spawn(command, [PROGRAM, command, f"127.0.0.1:{self.port}", flag])


class Lab(contextlib.ExitStack):
    """A directory, and the processes and sockets that end with it. One lab to a process."""

    def __init__(self):
        super().__init__()
        if not os.access(PROGRAM, os.X_OK):
            remedy = "run `cargo build -p hustings-cli`, or set HUSTINGS_PROGRAM"
            raise FileNotFoundError(f"{PROGRAM} is missing: {remedy}")
        # The path of a socket must be short, so pytest's directories will not do.
        self.directory = Path(tempfile.mkdtemp(prefix="hustings-"))
        self.callback(shutil.rmtree, self.directory, ignore_errors=True)
        # Orphans become children of this process, so none outlives the lab.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        self._processes = []
        self.callback(self._end_processes)
        self.keep = self.enter_context
        self.control = self.listen("control")
        inherited = {
            k: v
            for k, v in os.environ.items()
            if not k.startswith(("HUSTINGS_", "OTEL_")) and k not in ("TZ", "CRON_TZ")
        }
        python_path = [os.environ.get("PYTHONPATH"), str(HERE.parent / "python/src"), WHOLE_LINES]
        self.environment = inherited | {
            "DRIVER_CONTROL": self.control.getsockname(),
            "DRIVER_LOG": str(self.directory / "work.txt"),
            "PYTHONPATH": os.pathsep.join(filter(None, python_path)),
            "TMPDIR": str(self.directory),
        }

    def listen(self, name):
        listener = self.keep(socket.socket(socket.AF_UNIX))
        listener.bind(str(self.directory / name))
        listener.listen(64)
        listener.settimeout(TIMEOUT)
        return listener

    def port(self):
        return self.keep(reserved_port())

    def spawn(self, name, command, environment=None):
        process = start_logged(
            command,
            self.directory / f"{name}.log",
            env=self.environment | (environment or {}),
            stdin=subprocess.DEVNULL,
            process_group=0,
        )
        self._processes.append(process)
        return process

    def member(self, *arguments, environment=None):
        """Starts a cluster of one."""
        return Member(self, "a", self.port(), ["--single", *arguments], environment).start()

    def cluster(self, *arguments, prefix="", route=lambda source, target, port: port):
        """Returns three members, not started. `route` gives the port to dial for a peer."""
        ports = {prefix + letter: self.port() for letter in "abc"}
        members = []
        for name, port in ports.items():
            others = [other for other in ports if other != name]
            peers = [f"--peer={it}=127.0.0.1:{route(name, it, ports[it])}" for it in others]
            members.append(Member(self, name, port, ["--id", name, *peers, *arguments], None))
        return members

    def driver(self, command, path):
        environment = {} if path is None else {"HUSTINGS_SOCKET": path}
        process = self.spawn("drivers", command, environment)
        driver = self.accept()
        driver.process = process
        return driver

    def accept(self):
        return Driver(self.keep(self.control.accept()[0]))

    def logs(self):
        files = sorted(self.directory.glob("*.log"))
        return "".join(f"--- {it.name}\n{it.read_text(errors='replace')}" for it in files)

    def _end_processes(self):
        while pids := descendants(os.getpid()):
            signal_all(pids, signal.SIGKILL)
            for process in self._processes:
                process.wait()
            for pid in pids:
                with contextlib.suppress(ChildProcessError):
                    os.waitpid(pid, 0)
