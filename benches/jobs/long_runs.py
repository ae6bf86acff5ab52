"""Puts a nightly run of 60 s through deploys and database outages, under each system."""

import contextlib
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from cluster import NODES, Cluster, until
from costs import use_checkout
from evidence import Line
from harness import PROGRAM, Lab

from servers import Servers, scratch_folder

# Seconds. The platform kills a replica `GRACE` after its drain limit.
OUTAGE = 40
GRACE = 5
START_LIMIT = 180
# The time that loaded replicas get to declare the job.
NOTICE = 20
# A run that has not ended this long after its due time, and makes no progress, is lost.
LOST_AFTER = 150


class Scenario(NamedTuple):
    name: str
    is_deploy: bool
    # Seconds after the due time.
    begins: int
    drain_limit: int = 10


SCENARIOS = [
    Scenario("deploy that waits", is_deploy=True, begins=15, drain_limit=90),
    Scenario("deploy with a limit of 10 s", is_deploy=True, begins=15),
    Scenario("outage during the run", is_deploy=False, begins=15),
    Scenario("outage at the due time", is_deploy=False, begins=-2),
]


class Trial(Cluster):
    """Three replicas of one system and their PostgreSQL, in one scenario."""

    due: int

    def __init__(self, lab: Lab, servers: Servers, system: str, scenario: Scenario) -> None:
        super().__init__(lab, f"{system}-{SCENARIOS.index(scenario)}", system, [])
        self.scenario = scenario
        self.has_members = system in ("hustings", "baseline")
        self.settings["HUSTINGS_DRAIN_LIMIT"] = f"{scenario.drain_limit}s"

        [self.database], [self.port] = servers.postgres()
        until(lambda: "ready to accept" in self.database.log_tail(), "PostgreSQL")

    def command(self) -> list[str]:
        member = [self.program, "run", "--standby", "--"] if self.has_members else []
        script = Path(__file__).resolve().with_name("nightly.py")
        arguments = [script, self.way, self.port, self.scenario.drain_limit]
        return [*member, sys.executable, *map(str, arguments)]

    def prepare(self) -> None:
        for node in NODES:
            self.start_replica(node)

    def play(self, due: int) -> None:
        self.due = due
        time.sleep(self.due + self.scenario.begins - time.time())
        if self.scenario.is_deploy:
            self.deploy()
        else:
            self.database.close()
            time.sleep(OUTAGE)
            self.database.start()

        while not self.is_decided():
            time.sleep(1)
        self.ended = time.time()
        if self.exited():
            raise RuntimeError(f"a replica of {self.folder.name} has exited by itself")

    def deploy(self) -> None:
        """Restarts every replica, beginning with the one that has the run."""
        first = until(lambda: self.events("nightly", "start"), "the run")[0].node
        for node in first + NODES.replace(first, ""):
            self.signal(node, signal.SIGTERM)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.processes[node].wait(self.scenario.drain_limit + GRACE)
            self.kill(node)

            self.start_replica(node)
            self.wait_for_members()

    def start_replica(self, node: str) -> None:
        known = len(self.events("replica", "ready"))
        self.start(node)

        deadline = time.monotonic() + START_LIMIT
        while len(self.events("replica", "ready")) == known:
            if node in self.exited() or time.monotonic() > deadline:
                log = (self.folder / f"{node}.log").read_text()
                raise RuntimeError(f"{node} of {self.folder.name} did not start:\n{log[-2000:]}")
            time.sleep(0.25)

    def wait_for_members(self) -> None:
        if self.has_members:
            until(lambda: all(map(self.can_work, NODES)), "/ready/work")

    def is_decided(self) -> bool:
        now = time.time()
        is_working = any(line.time > now - 5 for line in self.events("nightly", "step"))
        is_lost = now > self.due + LOST_AFTER and not is_working
        return is_lost or bool(self.events("nightly", "end"))

    def events(self, job: str, event: str) -> list[Line]:
        return [line for line in self.lines() if line.job == job and line.event == event]

    def score(self) -> list[str]:
        ends = self.events("nightly", "end")
        done = f"{ends[0].time - self.due:.0f}" if ends else "lost"
        counts = [len(self.events("nightly", event)) for event in ("start", "step", "end")]

        pause = "-"
        if self.scenario.is_deploy and (ticks := self.events("consumer", "step")):
            times = [self.due, self.ended]
            times += [line.time for line in ticks if self.due < line.time < self.ended]
            pause = f"{max(after - before for before, after in pairwise(sorted(times))):.2f}"
        return [self.scenario.name, self.way, done, *map(str, counts), pause]


def long_runs(baseline: Path | None) -> None:
    systems = ["hustings", "APScheduler", "DBOS", *(["baseline"] if baseline else [])]
    with Lab() as lab, scratch_folder() as template, Servers(Path(PROGRAM), template) as servers:
        trials = [Trial(lab, servers, system, it) for it in SCENARIOS for system in systems]
        for trial in trials:
            if baseline and trial.way == "baseline":
                use_checkout(trial, baseline)

        with ThreadPoolExecutor(len(trials)) as pool:
            list(pool.map(Trial.prepare, trials))

            due = int(time.time()) + NOTICE
            (lab.directory / "due.new").write_text(str(due))
            (lab.directory / "due.new").rename(lab.directory / "due")
            list(pool.map(lambda trial: trial.play(due), trials))

        print("| fault | system | done after, s | starts | steps | ends | consumer's pause, s |")
        print("|---" * 7 + "|")
        for trial in trials:
            print("|", " | ".join(trial.score()), "|")

        if any(len(it.events("nightly", "end")) != 1 for it in trials if it.way == "hustings"):
            raise SystemExit("hustings has lost or repeated a run")
