"""Three real members that run the same jobs.

The *way in* (`WAYS`) is how they run them: embedded in a Rust program, as the command of `hustings
run --schedule`, or in a Python or Node application under `--standby`. Members have names of one
letter, so a `nodes` argument such as "ab" names several.
"""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from evidence import Disk, Job, Line, parse_line, read_disk
from harness import PROGRAM, Lab
from processes import descendants, poll, signal_all

HERE = Path(__file__).resolve().parent
EMBEDDED = Path(os.environ.get("HUSTINGS_EMBEDDED", Path(PROGRAM).parent / "examples/embedded"))
APPLICATIONS = {
    "python": [sys.executable, "-B", str(HERE / "worker.py")],
    "blocking": [sys.executable, "-B", str(HERE / "worker.py"), "--blocking"],
    "node": ["node", str(HERE / "worker.mjs")],
}
WAYS = ["embedded", "command", *APPLICATIONS]
NODES = "abc"
TIMEOUT = 60


def until[T](condition: Callable[[], T | None], what: str, timeout: float = TIMEOUT) -> T:
    return poll(condition, f"for {what}", timeout)


class Cluster:
    def __init__(self, lab: Lab, name: str, way: str, jobs: Sequence[Job]) -> None:
        self.lab = lab
        self.way = way
        self.jobs = jobs
        self.members = {member.name: member for member in lab.cluster()}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.settings: dict[str, str] = {}
        self.program: str = PROGRAM
        self.embedded = EMBEDDED

        self.folder: Path = lab.directory / name
        for node in NODES:
            (self.folder / node).mkdir(parents=True)
        for job in jobs:
            self.set_mode(job, "")
        self._log = lab.keep((self.folder / "runs.txt").open("a+"))
        self._unread = ""
        self._lines: list[Line] = []

    def start(self, nodes: str, without: Job | None = None, ahead: int = 0) -> None:
        """Starts members that lack the job `without`, with wall clocks `ahead` by seconds."""
        jobs = [job.spec() for job in self.jobs if job != without]
        for node in nodes:
            environment = self.settings | {
                "HUSTINGS_CLUSTER": self.folder.name,
                "HUSTINGS_ID": node,
                "HUSTINGS_DATA": node,
                "HUSTINGS_JOURNAL": f"{node}.journal",
                "HUSTINGS_PEERS": ",".join(f"{peer}={self.address(peer)}" for peer in NODES),
                "OTEL_TRACES_EXPORTER": "none",
                "OTEL_METRICS_EXPORTER": "none",
                "JOBS": " ".join(jobs),
                "JOBS_HOST": f"{node} {ahead}",
                "LC_ALL": "C",
            }
            if ahead:
                environment.update(LD_PRELOAD=self._clock_library(), CHAOS_WALL_AHEAD_S=str(ahead))

            command = ["env", "--chdir", str(self.folder), *self.command()]
            log = f"{self.folder.name}/{node}"
            self.processes[node] = self.lab.spawn(log, command, environment)

    def command(self) -> list[str]:
        if self.way == "embedded":
            return [str(self.embedded.resolve())]
        if self.way == "command":
            [job] = self.jobs
            options = [f"--schedule={job.period}s"]
            if job.attempts:
                options.append(f"--attempts={job.attempts}")
            if job.retry_for:
                options.append(f"--retry-for={job.retry_for}s")
            return [self.program, "run", *options, "--", "bash", str(HERE / "worker.sh")]
        return [self.program, "run", "--standby", "--", *APPLICATIONS[self.way]]

    def stop(self, nodes: str) -> None:
        self.signal(nodes, signal.SIGTERM)
        for node in nodes:
            if status := self.processes[node].wait(TIMEOUT):
                raise RuntimeError(f"{self.folder.name}: {node} exited with {status} after SIGTERM")

    def kill(self, nodes: str, whole_host: bool = True) -> None:
        self.signal(nodes, signal.SIGKILL, whole_host)
        for node in nodes:
            self.processes[node].wait()

    def signal(self, nodes: str, number: int, whole_host: bool = False) -> None:
        # The members come first, or one could see its application end and hand over.
        pids = [self.processes[node].pid for node in nodes if node not in self.exited()]
        if whole_host:
            pids += [child for pid in pids for child in descendants(pid)]
        signal_all(pids, number)

    def set_mode(self, job: Job, mode: str) -> None:
        """Makes the job "fail", "die" or "hold" (keep running). With "", it runs normally."""
        (self.folder / "mode").write_text(mode)
        (self.folder / "mode").rename(self.folder / f"{job.name}.mode")

    @contextlib.contextmanager
    def without_database(self, nodes: str) -> Iterator[None]:
        files = [self.folder / f"{node}.outage" for node in nodes]
        for file in files:
            file.touch()
        try:
            yield
        finally:
            for file in files:
                file.unlink()

    def cli(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [PROGRAM, *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)

    def hand_over(self, node: str, waits: bool = False) -> None:
        """Unless it `waits` for the runs in progress, they get only the drain limit."""
        # A restarted member may vote before its application has loaded.
        until(lambda: self.can_work(node), f"the application on {node}")

        flags = [] if waits else ["--now"]
        done = self.cli("transfer", self.address(node), "--to-member", node, *flags)
        if done.returncode:
            raise RuntimeError(f"the transfer to {node} failed: {done.stderr}")

    def address(self, node: str) -> str:
        return f"127.0.0.1:{self.members[node].port}"

    def exited(self) -> str:
        return "".join(node for node, it in self.processes.items() if it.poll() is not None)

    def is_ready(self, node: str) -> bool:
        return self._get(node, "/ready") is not None

    def can_work(self, node: str) -> bool:
        return self._get(node, "/ready/work") is not None

    def wait_until_ready(self) -> None:
        deadline = time.monotonic() + TIMEOUT
        for node in NODES:
            while not self.is_ready(node):
                if self.exited() or time.monotonic() > deadline:
                    raise RuntimeError(f"{node} is not ready; exited: {self.exited() or 'none'}")
                time.sleep(0.2)

    def status(self, node: str) -> dict[str, Any]:
        return self._get(node, "/status") or {}

    def leader(self) -> str:
        def leaders() -> list[str]:
            return [node for node in NODES if self.status(node).get("role") == "leader"]

        return until(leaders, "a leader")[0]

    def disk(self, node: str) -> Disk:
        return read_disk(self.folder / node / "group-main.state")

    def lines(self) -> list[Line]:
        *complete, self._unread = (self._unread + self._log.read()).split("\n")
        self._lines += map(parse_line, complete)
        return self._lines

    def _get(self, node: str, path: str) -> Any:
        try:
            code, body = self.members[node].get(path)
        except json.JSONDecodeError:
            # A member that is still starting answers without JSON.
            return None
        return body if code == 200 else None

    def _clock_library(self) -> str:
        """Builds the chaos harness's offset of the wall clock. The monotonic clocks stay true."""
        library = self.folder / "wall.so"
        if not library.exists():
            headers = [f"-include{name}.h" for name in ("stdlib", "unistd", "sys/syscall")]
            command = ["cc", "-shared", "-fPIC", "-D_GNU_SOURCE", *headers, "-o", str(library)]
            subprocess.run([*command, str(HERE / "wall.c")], check=True)
        return str(library)
