"""Measures the lateness, CPU time and journal bytes of jobs under hustings, without faults."""

from __future__ import annotations

import os
import time
from pathlib import Path
from statistics import mean, median

from cluster import NODES, Cluster, until
from evidence import Job
from harness import Lab
from idle import WARM_UP, cpu_seconds

EACH_SECOND = Job("command", 1, 3, 0)
IDLE_JOBS = [Job(f"idle-{number}", 365 * 86400, 3, 0) for number in range(100)]
# Two equal clusters differ by several percent, so each figure is a mean.
COPIES = 4


def lateness(runs: int) -> None:
    print("| way in | other jobs | lateness p50, ms | disk sync p50, ms | target, ms |")
    print("|---" * 5 + "|")

    # One cluster at a time, because all would be due at the same instant.
    for way in ("embedded", "python", "command"):
        for others in ([], IDLE_JOBS):
            with Lab() as lab:
                late, sync = measure_lateness(start_beside(lab, way, others), runs)
            print(f"| {way} | {len(others)} | {late:.1f} | {sync:.2f} | {2 * sync + 10:.1f} |")


def start_beside(lab: Lab, way: str, others: list[Job]) -> Cluster:
    cluster = Cluster(lab, way, way, [EACH_SECOND, *others])

    # A command is a single job, so an earlier release leaves the others in the table.
    if way == "command" and others:
        cluster.way = "python"
        cluster.start(NODES)
        until(cluster.lines, "the first run")
        cluster.stop(NODES)
        cluster.way = way
        cluster.jobs = [EACH_SECOND]

    cluster.start(NODES)
    cluster.wait_until_ready()
    return cluster


def measure_lateness(cluster: Cluster, runs: int) -> tuple[float, float]:
    """Returns the medians of the lateness and of a disk sync between two runs, in milliseconds."""
    first = int(time.time()) + 4
    syncs = []
    for due in range(first, first + runs):
        time.sleep(max(0, due + 0.5 - time.time()))
        syncs.append(time_sync(cluster.folder / "sync"))

    starts = [line for line in cluster.lines() if line.event == "start" and line.due >= first]
    return 1000 * median(line.time - line.due for line in starts), 1000 * median(syncs)


def time_sync(path: Path) -> float:
    """Overwrites a block and syncs it, as a member does with its state file."""
    file = os.open(path, os.O_WRONLY | os.O_CREAT)
    began = time.perf_counter()
    os.write(file, bytes(4096))
    os.fdatasync(file)
    seconds = time.perf_counter() - began
    os.close(file)
    return seconds


def overhead(seconds: float) -> None:
    lists = {"plain": [], "idle": IDLE_JOBS, "busy": [EACH_SECOND]}
    ways = ("embedded", "python")
    with Lab() as lab:
        clusters = {
            (way, kind, copy): Cluster(lab, f"{way}-{kind}-{copy}", way, jobs)
            for copy in range(COPIES)
            for way in ways
            for kind, jobs in lists.items()
        }
        for cluster in clusters.values():
            cluster.start(NODES)
            cluster.wait_until_ready()
        time.sleep(WARM_UP)

        usages = {key: Usage(cluster) for key, cluster in clusters.items()}
        time.sleep(seconds)
        for usage in usages.values():
            usage.finish()

    print(
        "| way in | member | plain work, % of a core | 100 idle jobs | ratio | journal bytes a run |"
    )
    print("|---" * 6 + "|")
    for way in ways:
        plain, idle, busy = ([usages[way, kind, copy] for copy in range(COPIES)] for kind in lists)
        for role in ("leader", "follower"):
            cpu = [mean(it.cpu[role] for it in copies) for copies in (plain, idle)]
            shares = " | ".join(f"{100 * used / seconds:.3f}" for used in cpu)
            ratio = cpu[1] / cpu[0]

            idle_bytes = mean(it.journal[role] for it in plain)
            journal = mean((it.journal[role] - idle_bytes) / it.runs for it in busy)
            print(f"| {way} | {role} | {shares} | {ratio:.2f} | {round(journal):,} |")


class Usage:
    """A cluster's runs, and the CPU seconds and journal bytes of each role, until `finish`."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        leader = cluster.leader()
        self._roles = {"leader": leader, "follower": NODES.replace(leader, "")}
        self._term = cluster.disk("a").term
        self.runs = 0
        self.cpu = dict.fromkeys(self._roles, 0.0)
        self.journal = dict.fromkeys(self._roles, 0.0)
        self._add_totals(sign=-1)

    def finish(self) -> None:
        self._add_totals(sign=1)
        if self._cluster.disk("a").term != self._term:
            raise SystemExit("a leader changed: run this on a less busy machine")

    def _add_totals(self, sign: int) -> None:
        cluster = self._cluster
        self.runs += sign * sum(line.event == "end" for line in cluster.lines())
        for role, nodes in self._roles.items():
            pids = [cluster.processes[node].pid for node in nodes]
            journals = [cluster.folder / f"{node}.journal" for node in nodes]
            self.cpu[role] += sign * mean(map(cpu_seconds, pids))
            self.journal[role] += sign * mean(journal.stat().st_size for journal in journals)
