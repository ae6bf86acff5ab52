"""Runs one program of a manual with one build of the member and one client package.

Each run has its own folder. situations.py drives it, and its exit codes and health are collected in
`outcome`, which judge.py compares with that of another build.
"""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import health
from judge import RELEASED_STATUS, STATUS, Health, Outcome
from processes import WHOLE_LINES, descendants, poll, process_tree, reserved_port, signal_all

# A wrapper that records the program's process id in `pids`, and its exit code in `exits`.
RECORD_EXIT = shlex.quote(str(Path(__file__).resolve().parent / "record_exit.sh"))
# The limit of every wait. A healthy run never reaches it.
TIMEOUT = 120.0
# A fault counts if it lasts this long. The alert rules wait longer.
FAULT_DURATION = 15.0
# Above the default, so that a busy machine costs no client its lease.
TOLERATE_PAUSES = "5s"
# Limits the runs that start at once, because most of a run's CPU time is its start.
STARTS = threading.Semaphore(6)


@dataclass(frozen=True)
class Setup:
    member: Path
    # The released member, whose `status` a deploy script may still call.
    released_member: Path
    # Has `python/src`, and `node` with its build and its `node_modules`.
    clients: Path


class Deployment(contextlib.ExitStack):
    def __init__(self, folder: Path, setup: Setup, command: str, variables: dict[str, str]) -> None:
        """The last line of `command` is the member, or else a program that needs none."""
        super().__init__()
        self.folder = folder
        self.setup = setup
        self.command = command
        self.outcome = Outcome()
        self.address = f"127.0.0.1:{self.enter_context(reserved_port())}"
        self.environment = self._environment() | variables
        self._install()

    def start(self, application: str | None = None) -> None:
        """Starts the member, and beside it the application of a sidecar."""
        *variables, member = self.command.splitlines()
        member = member.replace(" -- ", f" -- {RECORD_EXIT} ", 1)
        # The manual's ports may be taken.
        member = re.sub(r"--port \S+", "--port 0", member)

        with STARTS:
            self.member = self._spawn("\n".join([*variables, f"exec {member}"]))
            if application:
                self._spawn(f"exec {RECORD_EXIT} {application}")
            self._wait(self._has_started, "for the program to start")

    def run_without_member(self) -> None:
        with STARTS:
            # A test runner's report has times, so it is not among the writes.
            code = self._spawn(f"exec {self.command} >&2").wait(TIMEOUT)
        self.outcome.exit_codes["program"] = {code}
        if code != 0:
            self.outcome.stopped_short = f"it exited with {code}"

    def stop(self) -> None:
        """Stops the member as a deploy does."""
        self.member.terminate()
        self._wait(lambda: self.member.poll() is not None, "for the member to exit")

        self.outcome.exit_codes["member"] = {self.member.returncode}
        self.outcome.exit_codes["program"] = set(map(int, self._lines("exits")))

    def stop_application(self) -> None:
        os.killpg(self._program_pid(), signal.SIGTERM)
        self.wait_for_exit()

    def output(self) -> list[str]:
        return self._lines("stdout")

    def wait_for_line(self, text: str) -> None:
        self._wait(lambda: any(text in line for line in self.output()), f"for the line {text!r}")

    def wait_for_output(self) -> None:
        """Waits for a line that the program has not printed yet."""
        count = len(self.output())
        self._wait(lambda: len(self.output()) > count, "for more output")

    def wait_for_work(self) -> None:
        self._wait(lambda: health.passes(self.address, "/ready/work"), "for the application")

    def wait_for_exit(self) -> None:
        self._wait(lambda: bool(self._lines("exits")), "for the program to exit")

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        program = descendants(self._program_pid())
        signal_all(program, signal.SIGSTOP)
        try:
            yield
        finally:
            signal_all(program, signal.SIGCONT)

    def observe(self, moment: str) -> None:
        """Records the faults that last. It returns as soon as there are none."""
        deadline = time.monotonic() + FAULT_DURATION
        best = self._sample()
        while has_fault(best) and time.monotonic() < deadline:
            time.sleep(1)
            best = best.best_with(self._sample())
        self.outcome.moments[moment] = best

    def observe_probes(self, moment: str) -> None:
        self.outcome.moments[moment] = Health(health.passing_probes(self.address))

    def observe_briefly(self, moment: str) -> None:
        """Records a state of a few seconds: a probe acts on it, but no alert rule pages."""
        now = self._sample()
        self.outcome.moments[moment] = Health(now.passing, now.conditions)

    def _environment(self) -> dict[str, str]:
        """Inherits only PATH, so no key, proxy or collector of the user is reached."""
        path = [self.folder / "bin", Path(sys.executable).parent, os.environ["PATH"]]
        # A command for a single member is complete. One for a cluster runs alone here.
        alone = {"HUSTINGS_SINGLE": "true", "HUSTINGS_DATA": "data"}
        return {
            **({} if "--single" in self.command else alone),
            "PATH": os.pathsep.join(map(str, path)),
            "HOME": str(self.folder),
            "TMPDIR": str(self.folder),
            "PYTHONPATH": f"{self.folder}:{self.setup.clients / 'python/src'}:{WHOLE_LINES}",
            "HUSTINGS_LISTEN": self.address,
            "HUSTINGS_TOLERATE_PAUSES": TOLERATE_PAUSES,
            "UVICORN_PORT": "0",
            "OTEL_SDK_DISABLED": "true",
            "LANGSMITH_TRACING": "false",
        }

    def _install(self) -> None:
        (self.folder / "bin").mkdir()
        (self.folder / "bin/hustings").symlink_to(self.setup.member)

        package = self.setup.clients / "node"
        modules = self.folder / "node_modules"
        modules.mkdir()
        (modules / "hustings").symlink_to(package)
        for name in ("pg", "drizzle-orm", "knex"):
            (modules / name).symlink_to(package / "node_modules" / name)

    def _spawn(self, script: str) -> subprocess.Popen[bytes]:
        with (self.folder / "stdout").open("ab") as out, (self.folder / "stderr").open("ab") as err:
            process = subprocess.Popen(
                ["sh", "-c", script],
                cwd=self.folder,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=err,
                start_new_session=True,
            )
        self.callback(kill_tree, process)
        return process

    def _has_started(self) -> bool:
        if self.member.poll() is not None:
            raise ChildProcessError(f"the member exited with {self.member.returncode}")
        return bool(self.output()) or health.passes(self.address, "/leader")

    def _sample(self) -> Health:
        programs = {STATUS: self.setup.member, RELEASED_STATUS: self.setup.released_member}
        return health.sample(self.address, programs)

    def _program_pid(self) -> int:
        return int(self._lines("pids")[-1])

    def _lines(self, name: str) -> list[str]:
        """Returns the complete lines of a file that may not exist yet."""
        path = self.folder / name
        return path.read_text().split("\n")[:-1] if path.exists() else []

    def _wait(self, condition: Callable[[], bool], what: str) -> None:
        poll(condition, what, TIMEOUT, interval=0.2)


def has_fault(sample: Health) -> bool:
    return bool(sample.pages) or sample.passing != {*health.PROBES, STATUS, RELEASED_STATUS}


def kill_tree(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        signal_all(process_tree(process.pid), signal.SIGKILL)
        process.wait()
