"""Three real members that run the same jobs in Rust, as a command, in Python or in Node."""

import contextlib
import json
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from harness import PROGRAM, Lab
from processes import http_get, poll

HERE = Path(__file__).resolve().parent
EMBEDDED = str(Path(PROGRAM).parent / "examples/embedded")
# Cancelled work gets as long to end, in place of the usual 10 s.
DRAIN_LIMIT = 3
FEEDER_TIMEOUT = 10
# The limit of a wait that nothing should delay, in seconds.
PATIENCE = 30
NODES = ("a", "b", "c")
COMMANDS = {
    "rust": [EMBEDDED],
    "command": [PROGRAM, "run", "--schedule=@yearly", "--", "bash", str(HERE / "worker.sh")],
    "python": [PROGRAM, "run", "--standby", "--", sys.executable, "-B", str(HERE / "worker.py")],
    "node": [PROGRAM, "run", "--standby", "--", "node", str(HERE / "worker.mjs")],
}


class Note(NamedTuple):
    at: float
    node: str
    pid: int


class Stage:
    def __init__(self, lab: Lab, way: str) -> None:
        self.lab, self.way = lab, way
        self.ports = {node: lab.port() for node in NODES}
        self.members: dict[str, subprocess.Popen[bytes]] = {}
        self._environment: dict[str, str] = {}
        lab.enter_context(contextlib.chdir(lab.directory))
        Path("notes").touch()

    def start(self, plan: str, **variables: str) -> None:
        """Starts the members with the jobs of `plan` and the feeder, which `worker.py` describes."""
        self._environment = variables | {
            "PLAN": f"{plan} feeder,wait,{FEEDER_TIMEOUT}",
            "HUSTINGS_CLUSTER": "table",
            "HUSTINGS_PEERS": ",".join(f"{node}={self.address(node)}" for node in NODES),
            "HUSTINGS_DRAIN_LIMIT": f"{DRAIN_LIMIT}s",
        }
        if self.way == "command":
            self._environment["HUSTINGS_TIMEOUT"] = plan.split()[0].split(",")[2] + "s"

        for node in NODES:
            self.spawn(node)
        self.until(lambda: all(self.probe(it, "/ready/work") for it in NODES), "all are ready")
        self.until(self.leader, "a member leads")

    def spawn(self, node: str, **variables: str) -> None:
        own = {"HUSTINGS_ID": node, "HUSTINGS_DATA": f"data/{node}", "CHAOS_DISK": f"{node}.disk"}
        environment = self._environment | own | variables
        self.members[node] = self.lab.spawn(node, COMMANDS[self.way], environment)

    def address(self, node: str) -> str:
        return f"127.0.0.1:{self.ports[node]}"

    def others(self, node: str) -> list[str]:
        return [other for other in NODES if other != node]

    def probe(self, node: str, path: str) -> bool:
        try:
            return http_get(self.ports[node], path, PATIENCE)[0] == 200
        except ConnectionError:
            return False

    def status(self, node: str) -> Any:
        return json.loads(http_get(self.ports[node], "/status", PATIENCE)[1])

    def leader(self) -> str | None:
        return next((node for node in NODES if self.probe(node, "/leader")), None)

    def severity(self, node: str, kind: str) -> str | None:
        """Returns the severity of the member's condition, if it has that."""
        conditions = self.status(node)["conditions"]
        return next((it["severity"] for it in conditions if it["kind"] == kind), None)

    def stuck(self, node: str) -> str | None:
        return self.severity(node, "work_stuck")

    def command(self, *words: str) -> subprocess.Popen[bytes]:
        return self.lab.spawn("commands", [PROGRAM, *words])  # type: ignore[no-any-return]

    def order(self, action: str, job: str) -> None:
        name = "command" if self.way == "command" else job
        assert self.command("job", action, self.address("a"), name).wait(PATIENCE) == 0

    def run(self, job: str) -> Note:
        self.order("run", job)
        return self.start_of(job, 1)

    def start_of(self, job: str, number: int, after: float = 0) -> Note:
        """Waits for a start of the job, which is expected `after` that many seconds."""
        later = self.until(lambda: self.notes(job, "start")[number - 1 :], "a start", after)
        return later[0]

    def finish(self, job: str) -> Note:
        Path(f"{job}.done").touch()
        return self.until(lambda: self.notes(job, "end"), f"{job} has ended")[0]

    def watch_steps(self, job: str, start: Note, seconds: float) -> None:
        """Waits until the attempt has gone on for that much longer."""
        until = time.time() + seconds
        self.until(lambda: self.last_step(job, start) > until, f"{job} has gone on", seconds)

    def last_step(self, job: str, start: Note) -> float:
        return max((it.at for it in self.notes(job, "step") if it.pid == start.pid), default=0)

    def notes(self, job: str, event: str) -> list[Note]:
        lines = map(str.split, Path("notes").read_text().split("\n")[:-1])
        return [Note(float(it[0]), it[1], int(it[2])) for it in lines if it[3:] == [job, event]]

    def until[T](self, condition: Callable[[], T | None], what: str, after: float = 0) -> T:
        return poll(condition, f"until {what}", after + PATIENCE, 0.1)

    def output(self, *words: str) -> str:
        return subprocess.run([PROGRAM, *words], check=False, capture_output=True, text=True).stdout

    def why(self) -> str:
        return self.output("why", "data")
