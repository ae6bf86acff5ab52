"""Runs hustings, APScheduler and DBOS side by side, under the same restarts and kills."""

import random
import statistics
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from cluster import NODES, Cluster, until
from evidence import Job
from harness import PROGRAM, Lab

from servers import Servers, scratch_folder

# A job's fields are its name, its period in seconds, its attempts and its length in milliseconds.
# One period is longer than a failover of hustings, and one is shorter.
JOBS = [Job("slow", 5, 3, 2000), Job("fast", 1, 3, 200)]
# Seconds: a round has one rolling deploy or one kill, and time to recover.
ROUND = 20
RESTART_INTERVAL = 6
DOWNTIME = 1


class Step(NamedTuple):
    """Restarts `nodes`. If that is empty, it restarts the last one to start the slow job."""

    at: float
    # True for SIGTERM, as in a deploy, and False for SIGKILL.
    is_clean: bool
    # One letter for each replica.
    nodes: str


class Rival(Cluster):
    """Three replicas of another scheduler, and their PostgreSQL."""

    def __init__(self, lab: Lab, system: str, servers: Servers) -> None:
        super().__init__(lab, system, system, JOBS)
        [server], [self.port] = servers.postgres()
        until(lambda: "ready to accept" in server.log_tail(), "PostgreSQL")

    def command(self) -> list[str]:
        script = Path(__file__).resolve().with_name("schedulers.py")
        return [sys.executable, str(script), self.way, str(self.port)]


def compare(rounds: int, seed: int) -> None:
    with Lab() as lab, scratch_folder() as template, Servers(Path(PROGRAM), template) as servers:
        clusters = [Cluster(lab, "hustings", "python", JOBS)]
        clusters += [Rival(lab, system, servers) for system in ("APScheduler", "DBOS")]
        for cluster in clusters:
            cluster.start(NODES)
            until(cluster.lines, f"the first run under {cluster.folder.name}")

        # The deploys and the kills begin on a due time, with a quiet time before and after each.
        first = (int(time.time()) // 5 + 2) * 5
        length = rounds * ROUND + 10
        deploys = range(first, first + length)
        kills = range(deploys.stop, deploys.stop + length)
        steps = plan(random.Random(seed), rounds, deploys.start, kills.start)
        with ThreadPoolExecutor() as pool:
            list(pool.map(play, clusters, [steps] * len(clusters)))
        time.sleep(max(0, kills.stop + 3 - time.time()))

        print(
            "| faults | period | system | due | skipped | unfinished | repeated | p50, ms | p99, ms |"
        )
        print("|---" * 9 + "|")
        for faults, span in (("deploys", deploys), ("kills", kills)):
            for job in JOBS:
                for cluster in clusters:
                    row = [faults, f"{job.period} s", cluster.folder.name]
                    print("|", " | ".join(row + score(cluster, job, span)), "|")


def plan(rng: random.Random, rounds: int, deploys_at: int, kills_at: int) -> list[Step]:
    """Plans a rolling deploy and a kill for each round. Every third kill takes all replicas."""
    steps = []
    for number in range(rounds):
        at = deploys_at + number * ROUND + rng.uniform(0, 2)
        for position, node in enumerate(rng.sample(NODES, 3)):
            steps.append(Step(at + position * RESTART_INTERVAL, True, node))

        at = kills_at + number * ROUND + rng.uniform(0, 5)
        steps.append(Step(at, False, NODES if number % 3 == 2 else ""))
    return sorted(steps)


def play(cluster: Cluster, steps: list[Step]) -> None:
    for step in steps:
        time.sleep(max(0, step.at - time.time()))
        if cluster.exited():
            raise RuntimeError(f"a replica of {cluster.folder.name} has exited by itself")

        nodes = step.nodes or [line.node for line in cluster.lines() if line.job == "slow"][-1]
        if step.is_clean:
            cluster.stop(nodes)
        else:
            cluster.kill(nodes)
            time.sleep(DOWNTIME)
        cluster.start(nodes)


def score(cluster: Cluster, job: Job, span: range) -> list[str]:
    due_times = span[:: int(job.period)]
    lines = [line for line in cluster.lines() if line.job == job.name and line.due in due_times]
    starts = Counter(line.due for line in lines if line.event == "start")
    ended = {line.due for line in lines if line.event == "end"}
    repeated = sum(count > 1 for count in starts.values())
    counts = [len(due_times), len(due_times) - len(starts), len(starts) - len(ended), repeated]

    first_starts = {line.due: line.time for line in reversed(lines)}
    lateness = sorted(1000 * (at - due) for due, at in first_starts.items())
    p99 = lateness[-1 - len(lateness) // 100]
    return [*map(str, counts), f"{statistics.median(lateness):,.1f}", f"{p99:,.0f}"]
