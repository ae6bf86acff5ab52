"""Measures the lateness, CPU time and journal bytes of jobs under hustings, without faults.

A `way` (the column "way in") is how the jobs are run: "embedded" in a Rust program, through the
"python" client, or as the "command" of `hustings run`. `baseline` is a checkout of another commit,
which is measured alongside for comparison.
"""

import math
import os
import time
from pathlib import Path
from statistics import mean, median

from cluster import NODES, Cluster, until
from evidence import Job
from harness import Lab
from idle import WARM_UP, cpu_seconds

# A job's fields are its name, its period in seconds, its attempts and its length in milliseconds.
EACH_SECOND = Job("command", 1, 3, 0)
IDLE_JOBS = [Job(f"idle-{number}", 365 * 86400, 3, 0) for number in range(100)]
# Two equal clusters differ by several percent, so each figure is a mean.
COPIES = 4
# Clusters that run side by side get different periods, so that they are rarely due together.
PERIODS = (1.013, 1.031, 1.049, 1.069)


def use_checkout(cluster: Cluster, checkout: Path) -> None:
    """Selects the release build and the Python client of another commit."""
    cluster.program = str(checkout / "target/release/hustings")
    cluster.embedded = checkout / "target/release/examples/embedded"
    cluster.settings["PYTHONPATH"] = str(checkout / "clients/python/src")


def lateness(runs: int, baseline: Path | None) -> None:
    columns = ["way in", "other jobs", "lateness p50, ms", "disk sync p50, ms", "target, ms"]
    print_heading(columns, baseline)

    checkouts = [None, baseline] if baseline else [None]
    for way in ("embedded", "python", "command"):
        with Lab() as lab:
            periods = iter(PERIODS)
            rows = {
                len(others): [start_beside(lab, way, others, next(periods), it) for it in checkouts]
                for others in ([], IDLE_JOBS)
            }
            time.sleep(4)
            began = time.time()
            sync = measure_sync(lab.directory / "sync", runs)

            for others, clusters in rows.items():
                late, *older = (median_lateness(cluster, began) for cluster in clusters)
                row = f"| {way} | {others} | {late:.2f} | {sync:.2f} | {2 * sync + 10:.1f} |"
                print(row, *(f"{it:.2f} | {late / it:.2f} |" for it in older))


def print_heading(columns: list[str], baseline: Path | None) -> None:
    if baseline:
        columns = [*columns, "baseline", "ratio to it"]
    print("|", " | ".join(columns), "|")
    print("|---" * len(columns) + "|")


def start_beside(
    lab: Lab, way: str, others: list[Job], period: float, checkout: Path | None
) -> Cluster:
    job = EACH_SECOND._replace(period=period)
    cluster = Cluster(lab, f"{way}-{period}", way, [job, *others])
    if checkout:
        use_checkout(cluster, checkout)

    # A command is a single job. So the cluster first runs all jobs through the Python client, which
    # leaves the others in the members' job table, and then restarts with the command.
    if way == "command" and others:
        cluster.way = "python"
        cluster.start(NODES)
        until(cluster.lines, "the first run")
        cluster.stop(NODES)
        cluster.way = way
        cluster.jobs = [job]

    cluster.start(NODES)
    cluster.wait_until_ready()
    return cluster


def median_lateness(cluster: Cluster, since: float) -> float:
    """In milliseconds. An older worker logs its due time in whole seconds, so that is restored."""
    period = cluster.jobs[0].period
    starts = [line for line in cluster.lines() if line.event == "start" and line.time >= since]
    return 1000 * median(it.time - math.ceil((it.due - 0.001) / period) * period for it in starts)


def measure_sync(path: Path, runs: int) -> float:
    """Waits for that many runs, and returns the median disk sync meanwhile, in milliseconds."""
    syncs = []
    for _ in range(runs):
        time.sleep(max(PERIODS))
        syncs.append(time_sync(path))
    return 1000 * median(syncs)


def time_sync(path: Path) -> float:
    """Overwrites a block and syncs it, as a member does with its state file."""
    file = os.open(path, os.O_WRONLY | os.O_CREAT)
    began = time.perf_counter()
    os.write(file, bytes(4096))
    os.fdatasync(file)
    seconds = time.perf_counter() - began
    os.close(file)
    return seconds


def overhead(seconds: float, baseline: Path | None) -> None:
    """Compares the members' CPU time and journal bytes between clusters with different work.

    "plain" has work without jobs, "idle" has 100 yearly jobs, and "busy" has one run a second.
    """
    lists = {"plain": [], "idle": IDLE_JOBS, "busy": [EACH_SECOND]}
    if baseline:
        lists["baseline"] = IDLE_JOBS
    ways = ("embedded", "python")
    with Lab() as lab:
        clusters = {
            (way, kind, copy): Cluster(lab, f"{way}-{kind}-{copy}", way, jobs)
            for copy in range(COPIES)
            for way in ways
            for kind, jobs in lists.items()
        }
        for (_, kind, _), cluster in clusters.items():
            if baseline and kind == "baseline":
                use_checkout(cluster, baseline)
            cluster.start(NODES)
            cluster.wait_until_ready()
        time.sleep(WARM_UP)

        usages = {key: Usage(cluster) for key, cluster in clusters.items()}
        time.sleep(seconds)
        for usage in usages.values():
            usage.finish()

    columns = ["way in", "member", "plain work, % of a core", "100 idle jobs", "ratio"]
    print_heading([*columns, "journal bytes a run"], baseline)
    for way in ways:
        kinds = ([usages[way, kind, copy] for copy in range(COPIES)] for kind in lists)
        plain, idle, busy, *older = kinds
        for role in ("leader", "follower"):
            cpu = [mean(it.cpu[role] for it in copies) for copies in (plain, idle)]
            shares = " | ".join(f"{100 * used / seconds:.3f}" for used in cpu)
            ratio = cpu[1] / cpu[0]

            idle_bytes = mean(it.journal[role] for it in plain)
            journal = mean((it.journal[role] - idle_bytes) / it.runs for it in busy)
            row = f"| {way} | {role} | {shares} | {ratio:.2f} | {round(journal):,} |"

            older_cpu = [mean(it.cpu[role] for it in copies) for copies in older]
            print(row, *(f"{100 * it / seconds:.3f} | {cpu[1] / it:.2f} |" for it in older_cpu))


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
