"""Plays an incident of the reference workload on real processes, and records the views."""

import contextlib
import itertools
import json
import socket
import sys
import time
from collections import defaultdict
from pathlib import Path
from typing import Any

from hosts import NODES, Hosts, Lab
from processes import open_url
from service_draw import JOBS, KINDS, ServicePlan
from service_truth import DRAIN_LIMIT, NIGHTLY_RUN, PERIOD, ServiceTruth
from stage import EMBEDDED, HERE, HOST, PORTS, PROGRAM, Disturbed, cli, until

DUSK = 13  # seconds from the start to the earliest nightly run
RECOVERY = 8  # seconds from the repair to the second reading
RESTART_DELAY = 3  # of the members' supervisor


def night_period(earliest: int, periods: range) -> int:
    """Returns the period that is due first from `earliest` on. Periods count from 1970."""
    return next(it for due in itertools.count(earliest) for it in periods if due % it == 0)


class ServiceStage(Hosts):
    def __init__(self, plan: ServicePlan, directory: Path, lab: Lab) -> None:
        super().__init__(f"DRAIN_LIMIT={DRAIN_LIMIT}s", plan.way, directory, lab)
        self.plan = plan
        self.traits = KINDS[plan.kind].setup
        self.web = {node: f"{HOST}:{next(PORTS)}" for node in NODES}
        self.supervised: dict[str, float] = {}  # the last start of each member that should run
        self.faults = contextlib.ExitStack()

        periods = range(18, 28) if "short_night" in self.traits else range(40_000, 170_000)
        self.night = night_period(int(time.time()) + DUSK, periods)

        # These take effect at a member's next start.
        self.settings: dict[str, dict[str, str]] = defaultdict(dict)
        self.jobs = {node: self.reference_jobs() for node in NODES}

    def reference_jobs(self) -> dict[str, dict[str, Any]]:
        jobs: dict[str, dict[str, Any]] = {
            "consumer": {"length": 0},
            "frequent": {"length": 0.1, "schedule": f"{PERIOD}s"},
            "nightly": {"length": NIGHTLY_RUN, "schedule": f"{self.night}s"},
            "monthly": {"length": 1, "schedule": "@monthly"},
        }
        if "at_most_once" in self.traits:
            jobs["nightly"]["attempts"] = 1
        if self.plan.has_timeouts:
            for job in jobs.values():
                job["timeout"] = job["length"] + 3
        return jobs if self.way in JOBS else {}

    def play(self) -> None:
        self.prepare()
        try:
            self.start_cluster()
            calm = time.time()

            self.perform(self.plan.fault)
            readings = {"fault": self.read_views(self.answering(), self.dir / "fault")}
            if self.plan.repair:
                self.perform(self.plan.repair)
                self.wait(RECOVERY)
                readings["repair"] = self.read_views(self.answering(), self.dir / "repair")
            self.store(calm, readings)
        finally:
            self.close()
            self.faults.close()

    def start_cluster(self) -> None:
        self.boot(*NODES)
        until(self.last_start, "the first work")
        self.wait(4 + self.plan.delay)
        self.await_scrapes()

        leader = self.last_start()[1]
        self.roles.update(zip("LFG", leader + NODES.replace(leader, ""), strict=True))

    def perform(self, steps: list[str]) -> None:
        for step in steps:
            self.roles["W"] = self.last_start()[1]
            name, *words = self.cast_all(step.split())
            with self.act(name, " ".join(words)):
                getattr(self, name)(*words)

    def answering(self) -> list[str]:
        """Leaves out a member in a restart loop, which may be gone before it is asked."""
        settled = time.time() - RESTART_DELAY
        return [node for node in self.running() if self.supervised[node] < settled]

    def store(self, calm: float, readings: dict[str, Any]) -> None:
        stored = {"plan": self.plan._asdict(), "acts": self.acts, "roles": self.roles, "calm": calm}
        stored.update(readings=readings, pages=self.prometheus.pages(self.dir.name, calm))

        truth = ServiceTruth(stored, (self.dir / "work.log").read_text(), "fault")
        if flaw := truth.flaw():
            raise Disturbed(flaw)
        (self.dir / "truth.json").write_text(json.dumps(stored))

    # Faults.

    def fault(self, jobs: str, fault: str, *nodes: str) -> None:
        for node, job in itertools.product(nodes, jobs.split(",")):
            order = self.dir / f"{node}.{job}"
            order.write_text(fault)
            self.faults.callback(order.unlink)

    def slow_disks(self, rounds: str) -> None:
        for _ in range(int(rounds)):
            self.fault("disk", "hang", *NODES)
            self.wait(4)
            self.mend()
            self.wait(0.01)

    def occupy_port(self, node: str) -> None:
        squatter = socket.create_server((HOST, self.port(node)))
        self.faults.enter_context(squatter)

    def configure(self, node: str, key: str, value: str) -> None:
        self.settings[node][f"HUSTINGS_{key}"] = value

    def add_job(self) -> None:
        for jobs in self.jobs.values():
            jobs["added"] = {"length": 0.1, "schedule": "5s"}

    def drop_job(self, node: str) -> None:
        del self.jobs[node]["frequent"]

    def shorten_timeout(self, node: str) -> None:
        self.jobs[node]["frequent"].update(length=1, timeout=0.3)

    def mend(self) -> None:
        self.faults.close()
        self.settings.clear()
        self.jobs = {node: self.reference_jobs() for node in NODES}

    # The operator. A command may be refused: its effect is in the work's log.

    def operate(self, command: str, *words: str) -> None:
        done = cli(*command.split(), self.address[self.running()[0]], *words)
        self.acts[-1]["output"] = done.stdout + done.stderr

    def job(self, order: str, *words: str) -> None:
        self.operate(f"job {order}", *words)

    def deploy(self, *nodes: str) -> None:
        for node in nodes:
            self.restart(node)

    def restart(self, node: str) -> None:
        if node not in self.supervised:
            return

        self.shut(node)
        self.boot(node)
        until(lambda: node not in self.running() or self.serves(node), "the web server")
        # A member that has just started cannot vote for one election timeout.
        self.wait(3.5)

    def serves(self, node: str) -> bool:
        with contextlib.suppress(OSError), open_url(f"http://{self.web[node]}/", timeout=5):
            return True
        return self.plan.way == "command"

    def nightfall(self) -> None:
        until(lambda: self.nightly("start"), "the nightly run")
        if self.nightly("start")[0] < time.time() - 1.5:
            raise Disturbed("the nightly run began before the cluster was ready")

    def daybreak(self) -> None:
        until(lambda: self.nightly("done"), "a nightly success")

    def nightly(self, event: str) -> list[float]:
        rows = map(str.split, (self.dir / "work.log").read_text().splitlines())
        return [float(at) for at, _, run, what in rows if "nightly" in run and what == event]

    # The supervisor, which restarts a member that exits by itself.

    def boot(self, *nodes: str) -> None:
        for node in nodes:
            if node not in self.running():
                self.supervised[node] = time.time()
                self.start(node)

    def shut(self, *nodes: str) -> None:
        for node in nodes:
            del self.supervised[node]
            self.processes[node].terminate()
        for node in nodes:
            self.processes[node].wait(40)

    def crash(self, *nodes: str) -> None:
        for node in nodes:
            del self.supervised[node]
        self.kill(*nodes)

    def wait(self, seconds: float | str) -> None:
        deadline = time.time() + float(seconds)
        while (now := time.time()) < deadline:
            self.boot(*(it for it, last in self.supervised.items() if now > last + RESTART_DELAY))
            super().wait(min(0.5, deadline - now))

    def launch(self, node: str, command: list[str], env: dict[str, str], **options: Any) -> None:
        command = [PROGRAM, "run", *["--standby"] * (self.way != "command")]
        command += ["--", sys.executable, str(HERE / "service.py")]
        if self.way.startswith("embedded"):
            command = [str(EMBEDDED)]

        jobs = [{"name": name, **job} for name, job in self.jobs[node].items()]
        env.update(SERVICE_JOBS=json.dumps(jobs), SERVICE_NODE=node, SERVICE_WEB=self.web[node])
        # Compiled modules make a start cheap, and this keeps them out of the source tree.
        env["PYTHONPYCACHEPREFIX"] = str(self.library.parent / "pycache")
        env.pop("HUSTINGS_JOURNAL", None)
        if self.plan.has_timeouts and not jobs:
            env["HUSTINGS_WORK_TIMEOUT"] = "3s"
        super().launch(node, command, env | self.settings[node], **options)
