"""Injects the faults of a plan into real processes, and records when each began and ended."""

import itertools
import json
import signal
import struct
import sys
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

from draw import CLOCKS, DISKS, LINKS, STANDBY, Fault, Plan
from hosts import NODES, Hosts, Lab
from link import Link
from processes import descendants, process_tree, signal_all
from stage import HERE, PROGRAM, Disturbed, cli, until
from truth import Truth

EPOCH = time.time() - time.monotonic()
WATCH = 9  # seconds from the last start or end of a fault to the reading


class RandomStage(Hosts):
    def __init__(self, plan: Plan, directory: Path, lab: Lab) -> None:
        setup = "DRAIN_LIMIT=2s" + " WORK_TIMEOUT=2s" * plan.has_timeout
        super().__init__(setup, plan.way, directory, lab)
        self.plan = plan
        self.taken = {node: threading.Lock() for node in NODES}

        if any(fault.kind in LINKS for fault in plan.faults):
            for source, target in itertools.permutations(NODES, 2):
                self.proxies[source, target] = Link(self.port(target))

    def play(self) -> None:
        self.prepare()
        pool = ThreadPoolExecutor(9)
        try:
            self.start_cluster()
            calm = time.time()
            injections = self.inject_all(pool)
            if self.plan.deploys:
                until(lambda: all(it.done() for it in injections), "the faults to end")
                self.deploy()
            for injection in injections:
                if injection.done():
                    injection.result()
            self.collect(calm)
        finally:
            self.over.set()
            pool.shutdown()
            self.close()

    def start_cluster(self) -> None:
        for fault in self.plan.faults:
            if fault.kind == "clock_offset":
                self.set_clock(fault.kind, NODES["LFG".index(fault.targets)])

        self.start(*NODES)
        until(self.last_start, "the first work")
        self.wait(4)
        self.await_scrapes()

    def inject_all(self, pool: ThreadPoolExecutor) -> list[Future[None]]:
        began = time.time()
        injections = []
        for fault in self.plan.faults:
            self.wait(began + fault.start - time.time())
            leader = self.last_start()[1]
            roles = dict(zip("LFG", leader + NODES.replace(leader, ""), strict=True))
            injections += [pool.submit(self.inject, fault, roles[it]) for it in fault.targets]

        last = max(fault.start + (fault.length or 4) for fault in self.plan.faults)
        self.wait(began + last + WATCH - time.time())
        return injections

    def deploy(self) -> None:
        for node in NODES:
            with self.act("deploy", node):
                self.stop(node)
                self.start(node)
            # A member that has just started cannot vote for one election timeout.
            self.wait(4)

    def collect(self, calm: float) -> None:
        answering = [node for node in self.running() if not self.taken[node].locked()]
        truth = {"plan": self.plan._asdict(), "acts": self.acts, "calm": calm}
        truth.update(self.read_views(answering, self.dir))

        outages = Truth(truth, (self.dir / "work.log").read_text()).outages()
        if any(outage.end < calm for outage in outages):
            raise Disturbed("the work stopped before the first fault")
        (self.dir / "truth.json").write_text(json.dumps(truth))

    # The faults. Each target has a thread of its own.

    def inject(self, fault: Fault, node: str) -> None:
        if fault.kind in CLOCKS:
            if fault.kind == "clock_step":
                self.set_clock(fault.kind, node)
        elif fault.kind in LINKS:
            self.cut(fault, node)
        elif fault.kind in DISKS:
            self.break_disk(fault, node)
        elif fault.kind == "drain":
            self.keep_drained(fault, node)
        elif fault.kind == "kill_leaders":
            self.kill_leaders(fault)
        elif fault.kind.startswith(("app_", "db_")):
            self.break_application(fault, node)
        else:
            self.take_down(fault, node)

    def take_down(self, fault: Fault, node: str) -> None:
        if node not in self.running() or not self.taken[node].acquire(blocking=False):
            return

        with self.act(fault.kind, node):
            if fault.kind.startswith("freeze"):
                pid = self.processes[node].pid
                pids = process_tree(pid) if fault.kind == "freeze_host" else [pid]
                signal_all(pids, signal.SIGSTOP)
                self.hold(fault.length)
                signal_all(pids, signal.SIGCONT)
            else:
                (self.stop if fault.kind == "stop" else self.kill)(node)
                self.hold(fault.length)
                self.start(node)
        self.taken[node].release()

    def kill_leaders(self, fault: Fault) -> None:
        deadline = time.time() + (fault.length or float("inf"))
        while time.time() < deadline:
            self.take_down(fault._replace(length=0.5), self.last_start()[1])
            killed = self.last_start()
            while self.last_start() == killed and time.time() < deadline:
                self.hold(0.2)
            self.hold(1.5)

    def keep_drained(self, fault: Fault, node: str) -> None:
        if self.taken[node].locked():
            return

        with self.act(fault.kind, node) as act:
            act["error"] = cli("drain", self.address[node], node, "--force").stderr
            self.hold(fault.length)
            while cli("undrain", self.address[node], node).returncode:
                self.hold(0.5)

    def cut(self, fault: Fault, node: str) -> None:
        ends = {"cut": slice(2), "cut_out": slice(1), "cut_in": slice(1, 2)}[fault.kind]
        links = [link for pair, link in self.proxies.items() if node in pair[ends]]
        with self.act(fault.kind, node):
            for link in links:
                link.cuts.append(node)
            self.hold(fault.length)
            for link in links:
                link.cuts.remove(node)

    def break_disk(self, fault: Fault, node: str) -> None:
        order = self.dir / f"{node}.disk"
        if order.exists():
            return

        with self.act(fault.kind, node):
            order.write_text("hang" if fault.kind == "disk_slow" else "fail")
            self.hold(fault.length)
            order.unlink()
            # A member cannot start on a failing disk. Its supervisor would have tried again.
            if node not in self.running() and not self.taken[node].locked():
                self.start(node)

    def break_application(self, fault: Fault, node: str) -> None:
        order = self.dir / f"{node}.{fault.kind}"
        if order.exists():
            return

        with self.act(fault.kind, node):
            order.touch()
            self.hold(fault.length)
            order.unlink(missing_ok=True)
            if fault.kind == "app_frozen" and node in self.running():
                signal_all(descendants(self.processes[node].pid), signal.SIGCONT)

    def set_clock(self, kind: str, node: str) -> None:
        self.acts.append({"kind": kind, "node": node, "begin": time.time(), "end": None})
        with open(self.dir / f"{node}.clock", "r+b") as file:
            file.write(struct.pack("q", self.plan.clock_ahead))

    # The processes.

    def launch(self, node: str, command: list[str], env: dict[str, str], **options: Any) -> None:
        command = [PROGRAM, "run"]
        command += ["--standby"] * (self.way in STANDBY)
        command += ["--schedule=1s"] * (self.way == "schedule")
        command += ["--", sys.executable, "-BS", str(HERE / "application.py")]
        command += [node, self.way, str(self.plan.reports_progress), str(EPOCH)]
        super().launch(node, command, env, **options)
