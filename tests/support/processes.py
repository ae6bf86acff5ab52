"""Waits, ports, HTTP, process trees and PostgreSQL for the Python tests and benchmarks.

The harnesses run in different environments, so this module needs only Linux and the standard
library. Each harness chooses its own timeouts, which are in seconds.
"""

import contextlib
import http.client
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

NOBODY = 65534
# Options for `subprocess`. PostgreSQL refuses to run as root.
POSTGRES_USER: dict[str, Any] = {"user": NOBODY, "group": NOBODY} if os.geteuid() == 0 else {}
# This only names the Unix socket of `running_postgres`.
POSTGRES_PORT = 5432
# For the PYTHONPATH of a program whose log a test reads.
WHOLE_LINES = str(Path(__file__).resolve().with_name("whole_lines"))

# Like `urlopen`, but it ignores the proxy settings of the environment.
open_url = urllib.request.build_opener(urllib.request.ProxyHandler({})).open


def poll[T](
    condition: Callable[[], T | None], what: str, timeout: float, interval: float = 0.02
) -> T:
    """Returns the first true result of `condition`, or raises TimeoutError.

    `what` completes the message "waited 20 s", as in "for a leader".
    """
    deadline = time.monotonic() + timeout
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {timeout:g} s {what}")
        time.sleep(interval)
    return result


@contextlib.contextmanager
def reserved_port() -> Iterator[int]:
    """Yields a loopback port. During the block, Linux gives it only to a server that names it."""
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        yield reserved.getsockname()[1]


def fetch(url: str, timeout: float | None, method: str = "GET") -> bytes | None:
    """Returns the body, or None unless the server answers with success."""
    request = urllib.request.Request(url, method=method)
    with contextlib.suppress(OSError), open_url(request, timeout=timeout) as response:
        return bytes(response.read())
    return None


def http_get(port: int, path: str, timeout: float) -> tuple[int, bytes]:
    """Returns the status and the body from a loopback port, also if the status is an error."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)
    with contextlib.closing(connection):
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read()


def start_logged(command: Iterable[object], log: Path, **options: Any) -> subprocess.Popen[bytes]:
    """Starts a process that appends its output and its errors to `log`."""
    with log.open("ab") as output:
        return subprocess.Popen(list(map(str, command)), stdout=output, stderr=output, **options)


def stop_process(process: subprocess.Popen[bytes], number: int, timeout: float) -> int:
    """Signals a process, even a frozen one, and returns its exit code.

    After the timeout, it kills the process and raises TimeoutExpired.
    """
    process.send_signal(number)
    process.send_signal(signal.SIGCONT)
    try:
        return process.wait(timeout)
    finally:
        process.kill()


@contextlib.contextmanager
def running_process(command: Iterable[object], **options: Any) -> Iterator[subprocess.Popen[Any]]:
    """Runs a process during the block, and then kills it."""
    with subprocess.Popen(list(map(str, command)), **options) as process:
        try:
            yield process
        finally:
            process.kill()


def process_tree(pid: int) -> list[int]:
    """Returns the process, and then its descendants."""
    return [pid, *descendants(pid)]


def descendants(pid: int) -> list[int]:
    """Returns the children of a process, and then their descendants."""
    children: list[int] = []
    # The process, or one of its threads, may end at any time.
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                children += map(int, (thread / "children").read_text().split())
    return [*children, *(below for child in children for below in descendants(child))]


def is_running(pid: int) -> bool:
    """Whether the process exists, and is no zombie."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError, ProcessLookupError:
        return False


def signal_all(pids: Iterable[int], number: int) -> None:
    """Signals the processes in order, and skips those that have ended."""
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def postgres_programs() -> Path:
    """Returns the folder of Debian's newest server, which is not on PATH, or else of PATH's."""
    debian = Path("/usr/lib/postgresql").glob("*/bin/initdb")
    newest = max(debian, key=lambda path: float(path.parents[1].name), default=None)
    initdb = newest or shutil.which("initdb")
    if initdb is None:
        raise FileNotFoundError("PostgreSQL's initdb is missing: run .ci/scripts/install")
    return Path(initdb).parent


@contextlib.contextmanager
def postgres_folder(prefix: str | None = None) -> Iterator[Path]:
    """Yields a temporary folder that PostgreSQL can write to."""
    with tempfile.TemporaryDirectory(prefix=prefix) as folder:
        if POSTGRES_USER:
            shutil.chown(folder, **POSTGRES_USER)
        yield Path(folder)


def init_postgres(programs: Path, folder: Path, superuser: str, *options: str) -> None:
    """Creates the data directory `folder/data`, whose roles need no password."""
    command = [str(programs / "initdb"), f"--username={superuser}", "--auth=trust", "--no-sync"]
    command += [*options, "-D", "data"]
    subprocess.run(command, check=True, cwd=folder, stdout=subprocess.DEVNULL, **POSTGRES_USER)


@contextlib.contextmanager
def running_postgres(programs: Path, folder: Path, role: str, timeout: float) -> Iterator[None]:
    """Serves `folder/data` without fsync, and only on a socket in `folder`.

    The block begins once the server answers `role`. The log is `folder/postgres.log`.
    """
    port = str(POSTGRES_PORT)
    command = [programs / "postgres", "-D", "data", "-p", port, "-k", folder, "-h", "", "-F"]
    probe = [str(programs / "pg_isready"), "--quiet", "-h", str(folder), "-p", port, "-U", role]

    server = start_logged(command, folder / "postgres.log", cwd=folder, **POSTGRES_USER)
    try:
        poll(lambda: subprocess.run(probe, check=False).returncode == 0, "for PostgreSQL", timeout)
        yield
    finally:
        # SIGTERM would wait for the clients to disconnect.
        stop_process(server, signal.SIGQUIT, timeout)
