"""Drives a process that writes under one token, in any language.

The process gets its driver, a URL, its token and the hash of its cluster's bootstrap as arguments.
The hash is empty for a volatile member, and Rust draws its own. Each line of its input is a JSON
request. It serves them concurrently, each on a new connection, and prints `[id, state]`.

| op | meaning | states |
|---|---|---|
| `enter` | Enters `resource` for `attempt`. | `done`, `refused`, or the error's text |
| `write` | Runs `before`, the fence if there is a `resource`, and `steps` in a transaction. | `inside`, and then as `enter` |
| `retry` | Ends the newest attempt, and begins the next. The first is 0. | `done` |
| `go` | Ends every step `hold`. | `done` |

A request may name another `url`. With `times`, it is repeated on its connection, without `inside`.
With `is_pooled`, Node passes a pool. The text of a refusal goes to the log.
A step is SQL, a sleep in seconds, or `hold`. With asyncpg, `stall` leaves an exchange unfinished.
With `fails_attempt`, Rust returns the error from its work, and prints what the member has recorded.
"""

import fcntl
import itertools
import json
import os
import queue
import signal
import subprocess
import sys
import tempfile
import threading
from pathlib import Path
from typing import Any

from database import PATIENCE

HERE = Path(__file__).parent
RUST = ["sqlx", "tokio-postgres"]
DRIVERS = [*RUST, "psycopg", "asyncpg", "pg"]
# The commit of release 0.3.0. As a driver, it is that release's Python package with psycopg.
RELEASE = "e7fce0eb"
# As a driver, this is the manual's SQL recipe with psycopg. It has no shared mode and no attempts.
RECIPE = "recipe"


class Call:
    def __init__(self) -> None:
        self.states: queue.SimpleQueue[str] = queue.SimpleQueue()

    def inside(self) -> Call:
        state = self.states.get(timeout=PATIENCE)
        assert state == "inside", state
        return self

    def result(self) -> str:
        state = self.states.get(timeout=PATIENCE)
        return self.result() if state == "inside" else state


class Writer:
    """Each is a cluster of its own, unless it is given another's `bootstrap`.

    A Rust writer draws its own, and is volatile by default. `is_released` selects RELEASE's code.
    """

    def __init__(
        self,
        driver: str,
        url: str,
        token: int,
        is_volatile: bool | None = None,
        bootstrap: str = "",
        is_released: bool = False,
        program: list[str] | None = None,
    ) -> None:
        self.driver = driver
        self.token = token
        self.attempt = -1
        self._ids = itertools.count()
        self._calls: dict[int, Call] = {}
        self._log = tempfile.TemporaryFile("a+")  # noqa: SIM115 - `close` closes it
        self._folder = tempfile.TemporaryDirectory()
        is_volatile = driver in RUST if is_volatile is None else is_volatile
        bootstrap = "" if is_volatile else bootstrap or os.urandom(8).hex()

        is_released |= driver == RELEASE
        clients = clients_of(is_released)
        self._process: Any = subprocess.Popen(
            [*(program or _program(driver, is_released)), driver, url, str(token), bootstrap],
            cwd=self._folder.name,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._log,
            bufsize=0,
            env={**os.environ, "PYTHONPATH": str(clients / "python/src"), "CLIENTS": str(clients)},
        )
        threading.Thread(target=self._read, daemon=True).start()
        self.retry()

    def enter(self, **options: object) -> Call:
        return self._send("enter", **options)

    def write(self, *steps: str | float, attempt: int | None = None, **options: object) -> Call:
        attempt = self.attempt if attempt is None else attempt
        insert = f"INSERT INTO writes VALUES ({self.token}, {attempt})"
        return self._send("write", steps=[insert, *steps], attempt=attempt, **options)

    def repeat(self, *steps: str, **options: object) -> Call:
        """Repeats a transaction of just these steps, until its connection is closed."""
        return self._send("write", steps=steps, times=2**31, **options)

    def retry(self) -> None:
        self._send("retry").result()
        self.attempt += 1

    def go(self) -> None:
        self._send("go").result()

    def freeze(self) -> None:
        self._process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self._process.send_signal(signal.SIGCONT)

    def log(self) -> str:
        self._log.seek(0)
        return self._log.read()

    def close(self, prints_log: bool = True) -> None:
        self._process.kill()
        self._process.wait()
        if prints_log:
            print(self.log())
        self._log.close()
        self._folder.cleanup()

    def _send(self, op: str, **fields: object) -> Call:
        number = next(self._ids)
        call = self._calls[number] = Call()
        request = {"id": number, "op": op, "resource": "orders", "attempt": self.attempt, **fields}
        self._process.stdin.write(json.dumps(request).encode() + b"\n")
        return call

    def _read(self) -> None:
        for line in self._process.stdout:
            number, state = json.loads(line)
            self._calls[number].states.put(state)


def clients_of(is_released: bool) -> Path:
    root = Path(os.environ["RELEASED_CHECKOUTS"], RELEASE) if is_released else HERE.parents[2]
    return root / "clients"


def build_released_node_package() -> None:
    """Compiles it with this checkout's tools, unless another process has."""
    package = clients_of(is_released=True) / "node"
    with (package / "package.json").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (package / "node_modules").exists():
            (package / "node_modules").symlink_to(
                clients_of(is_released=False) / "node/node_modules"
            )
        if not (package / "dist").exists():
            build = ["npm", "run", "--silent", "build", "--", "--noCheck", "--declaration", "false"]
            subprocess.run(build, cwd=package, check=True)


def _program(driver: str, is_released: bool) -> list[str]:
    if driver in RUST:
        return [os.environ["RELEASED_RUST_WRITER" if is_released else "RUST_WRITER"]]
    if driver == "pg":
        return ["node", str(HERE / "node_writer.mjs")]
    return [sys.executable, str(HERE / "python_writer.py")]
