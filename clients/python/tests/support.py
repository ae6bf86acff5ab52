"""Real processes for the tests: members and services."""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from processes import WHOLE_LINES, fetch, poll, reserved_port, start_logged, stop_process

ROOT = Path(__file__).resolve().parents[3]
PROGRAM = Path(os.environ.get("HUSTINGS_PROGRAM", ROOT / "target/debug/hustings")).absolute()
PATIENCE = 60
_reserved_ports = contextlib.ExitStack()


def wait_for(what, condition):
    """Returns the first true result of `condition`."""
    return poll(condition, f"for {what}", PATIENCE)


def free_port() -> int:
    """Reserves a port until the tests end."""
    return _reserved_ports.enter_context(reserved_port())


def http_json(port: int, path: str, method: str = "GET"):
    """Returns None until the server answers with success."""
    body = fetch(f"http://127.0.0.1:{port}{path}", PATIENCE, method)
    return None if body is None else json.loads(body)


def find(program: str) -> str:
    found = shutil.which(program)
    assert found, f"{program} is not on PATH: see docs/internals/contributing.md"
    return found


def copy_blocks(page: str, folder: Path) -> None:
    """Writes each Python block of a page to the file that its first line names."""
    for block in re.findall(r"```python\n(.*?)```", (ROOT / page).read_text(), re.DOTALL):
        name = re.match(r"# ([\w.]+\.py)", block)
        assert name, f"a block of {page} does not begin with its file's name"
        (folder / name[1]).write_text(block)


class Process:
    """A child whose output goes to a file, which is printed at its end."""

    def __init__(self, command, log: Path, env=None, **options) -> None:
        path = os.pathsep.join([str(PROGRAM.parent), str(Path(sys.executable).parent)])
        env = {
            **os.environ,
            "PATH": path + os.pathsep + os.environ["PATH"],
            "PYTHONPATH": os.pathsep.join([str(ROOT / "clients/python/src"), WHOLE_LINES]),
            **(env or {}),
        }
        self._log = log
        # An earlier process may have used the same log.
        log.write_text("")
        options.setdefault("cwd", log.parent)
        self.child = start_logged(command, log, stdin=subprocess.DEVNULL, env=env, **options)

    def output(self) -> str:
        return self._log.read_text()

    def wait_for(self, pattern: str) -> re.Match[str]:
        def found():
            has_ended = self.child.poll() is not None
            match = re.search(pattern, self.output())
            assert match or not has_ended, f"it ended without printing {pattern!r}"
            return match

        return wait_for(pattern, found)

    def stop(self, how: int = signal.SIGTERM) -> int:
        return stop_process(self.child, how, PATIENCE)

    def __enter__(self):
        return self

    def __exit__(self, *_) -> None:
        try:
            self.stop()
        finally:
            print(f"--- {self._log.name}\n{self.output()}")


class Member(Process):
    """A cluster of one. Without a command, it is a sidecar on the socket `folder/socket`."""

    def __init__(self, folder: Path, *arguments, env=None) -> None:
        assert PROGRAM.is_file(), (
            f"{PROGRAM} is missing: run `cargo build -p hustings-cli`, or set HUSTINGS_PROGRAM"
        )
        self.port, self.socket = free_port(), folder / "socket"
        settings = ["--single", "--cluster", "planner", "--id", "a", "--data", folder / "data"]
        settings += ["--listen", f"127.0.0.1:{self.port}"]
        if "--" not in arguments:
            settings += ["--socket", self.socket]
        super().__init__(
            [PROGRAM, "run", *settings, *arguments], folder / f"member-{self.port}.log", env
        )

    def work(self) -> dict:
        """The field `work` of `/status`."""
        return wait_for("the member's status", lambda: http_json(self.port, "/status"))["work"]

    def wait_until_idle(self) -> dict:
        """Waits until no client holds the leadership, and returns `work`."""
        busy = ("running", "stopping")
        return wait_for("the work's end", lambda: (it := self.work())["state"] not in busy and it)
