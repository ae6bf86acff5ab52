"""Causes faults in clusters that run jobs, and judges what the jobs wrote.

See tests/chaos/README.md. The seed fixes the faults and their order, but not their exact timing.

A *reference* cluster runs a typical service's jobs under deploys, outages and orders
(reference.py). A *window* is a moment at which a kill is aimed: just before or after the commit of
an attempt's start or outcome (nemesis.py).
"""

import argparse
import multiprocessing
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

sys.path.append(str(Path(__file__).resolve().parents[3] / "clients/conformance"))
sys.path.append(str(Path(__file__).resolve().parents[3] / "tests/support"))

import reference
from account import Account
from cluster import NODES, WAYS, Cluster
from evidence import Job
from harness import PROGRAM, Lab
from judge import History, stall_fault
from nemesis import CLEAN, GLOBAL, LOCAL, WINDOWS, Nemesis
from stalls import Stall, measuring_stalls

# Each job has a name, a period in seconds, a limit of attempts, and a length in milliseconds.
# From the most frequent job to the longest. A command is the only job of its cluster.
JOBS = [Job("often", 1, 3, 150), Job("once", 1, 1, 150), Job("long", 4, 3, 2400)]
COMMANDS = [Job("command", 1, 3, 300), Job("command", 1, 1, 300), Job("command", 3, 3, 1500)]
KINDS = [*CLEAN, *LOCAL, *GLOBAL, *reference.KINDS]
# The faults that do not apply to a way in, which is how a cluster runs its jobs (cluster.py).
INAPPLICABLE = {"embedded": ["kill_application"], "command": ["other_list", "kill_into_other_list"]}


class Plan(NamedTuple):
    """One cluster and its faults. `is_reference` selects the jobs and faults of reference.py."""

    name: str
    way: str
    jobs: list[Job]
    faults: list[str]
    is_reference: bool = False


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/chaos/jobs", description=__doc__)
    parser.add_argument("--faults", type=int, default=20, help="in each cluster (20)")
    parser.add_argument("--clusters", type=int, default=1, help="for each way in, side by side (1)")
    parser.add_argument("--rounds", type=int, default=1, help="of the reference faults (1)")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--ways", nargs="+", choices=WAYS, default=WAYS)
    # KINDS includes CLEAN, so deploys and transfers are drawn twice as often by default.
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=KINDS + CLEAN)
    options = parser.parse_args()

    plans = [plan(options, way, index) for way in options.ways for index in range(options.clusters)]
    plans += [plan_reference(options, way) for way in options.ways]
    plans = [each for each in plans if each.faults]
    if not plans:
        parser.error("these options leave no fault to cause")

    counts: dict[str, Counter[str]] = {way: Counter() for way in options.ways}
    failures = []
    # More clusters at once would saturate the machine, and jobs that are due each second would skip.
    workers = min(len(plans), 5 * (os.cpu_count() or 1))
    delays = [index % workers for index in range(len(plans))]
    # Only a forked worker can find the functions of `__main__.py`.
    with ProcessPoolExecutor(workers, multiprocessing.get_context("fork")) as pool:
        for each, count in zip(plans, pool.map(play, plans, delays), strict=True):
            counts[each.way] += count

    total = sum(counts.values(), Counter[str]())
    columns = ["faults", "attempts", "retries", "orders", *WINDOWS, "violations"]
    print(" " * 8, *columns, sep="  ")
    for way, count in [*counts.items(), ("total", total)]:
        print(f"{way:8}", *(f"{count[name]:{len(name)}}" for name in columns), sep="  ")

    # A window that was aimed at and never hit is untested, so it fails the run.
    for way, count in counts.items():
        aimed = {fault for each in plans if each.way == way for fault in each.faults} & {*WINDOWS}
        failures += [f"{way}: no kill landed {window}" for window in aimed if not count[window]]
    if total["violations"]:
        failures.append(f"{total['violations']} violations")
    if failures:
        sys.exit(f"FAILED: {'; '.join(failures)}")


def plan(options: argparse.Namespace, way: str, index: int) -> Plan:
    name = f"{way}-{options.seed}-{index}"
    excluded = reference.KINDS + INAPPLICABLE.get(way, [])
    kinds = [kind for kind in options.kinds if kind not in excluded]
    random.Random(name).shuffle(kinds)
    jobs = [COMMANDS[index % len(COMMANDS)]] if way == "command" else JOBS
    return Plan(name, way, jobs, (kinds * options.faults)[: options.faults])


def plan_reference(options: argparse.Namespace, way: str) -> Plan:
    name = f"{way}-{options.seed}-reference"
    kinds = [kind for kind in options.kinds if kind in reference.KINDS] * options.rounds
    random.Random(name).shuffle(kinds)
    jobs = [reference.NIGHTLY._replace(name="command")] if way == "command" else reference.JOBS
    return Plan(name, way, jobs, kinds, is_reference=True)


def play(plan: Plan, delay: int) -> Counter[str]:
    # If all clusters started at once, the load would make the first runs late.
    time.sleep(delay)
    with Lab() as lab:
        cluster = Cluster(lab, plan.name, plan.way, plan.jobs)
        if plan.is_reference:
            cluster.settings["HUSTINGS_DRAIN_LIMIT"] = f"{reference.DRAIN_LIMIT}s"
            nemesis: Nemesis = reference.Reference(cluster, plan.name)
        else:
            cluster.settings["HUSTINGS_WORK_TIMEOUT"] = "6s"
            nemesis = Nemesis(cluster, plan.name)

        violations = []
        with measuring_stalls(lab.directory) as stalls:
            try:
                cause_faults(nemesis, plan.faults)
            except (OSError, RuntimeError, subprocess.SubprocessError) as error:
                violations.append(f"in {nemesis.faults[-1:]}: {error}")
        cluster.kill(NODES)

        violations += judge(nemesis, stalls)
        if violations:
            # A busy machine also makes jobs skip runs, so the other violations come first.
            violations.sort(key=lambda text: "skipped" in text)
            heading = f"{plan.name}, with its evidence in {keep_evidence(nemesis)}:"
            print(heading, *violations[:20], sep="\n  ", flush=True)

        starts = [line for line in cluster.lines() if line.event == "start"]
        retries = sum(line.attempt > 1 for line in starts)
    counts = Counter(faults=len(nemesis.faults), attempts=len(starts), retries=retries)
    counts["orders"] = len({answer.id for answer in nemesis.answers if answer.record})
    return counts + nemesis.windows + Counter(violations=len(violations))


def cause_faults(nemesis: Nemesis, faults: list[str]) -> None:
    nemesis.cluster.start(NODES)
    nemesis.cluster.wait_until_ready()
    with ThreadPoolExecutor() as pool:
        watcher = pool.submit(nemesis.watch)
        try:
            # Due times are judged between successes, so each job needs one at either end.
            nemesis.await_successes()
            for fault in faults:
                nemesis.cause(fault)
            nemesis.aim_at_missed_windows()
            nemesis.await_successes()
        finally:
            nemesis.finished.set()
            watcher.result()
    nemesis.cluster.stop(NODES)


def judge(nemesis: Nemesis, stalls: list[Stall]) -> list[str]:
    faults = [*nemesis.faults, *(stall_fault(it, list(nemesis.entries)) for it in stalls)]

    violations = []
    for job in nemesis.cluster.jobs:
        lines = [line for line in nemesis.cluster.lines() if line.job == job.name]
        entries = nemesis.entries[job.name]
        answers = [answer for answer in nemesis.answers if answer.job == job.name]
        account = Account(job, lines, entries, faults, answers, reference.DRAIN_LIMIT)

        if not entries:
            violations.append(f"{job.name}: nothing was committed")
        # `History` judges a job with an explicit limit of attempts, and `Account` the defaults.
        elif job.attempts:
            history = History(job, lines, entries, nemesis.stored[job.name], faults)
            violations += history.violations()
            reasons = [*account.check_due_times(), *account.check_history()]
            violations += [f"{job.name}: {text}" for text in reasons]
        else:
            violations += account.violations()

    command = [PROGRAM, "check", *map(str, nemesis.cluster.folder.glob("?.journal"))]
    check = subprocess.run(command, capture_output=True, text=True, check=False)
    if check.returncode:
        violations.append(f"hustings check: {check.stdout}{check.stderr}")
    return violations


def keep_evidence(nemesis: Nemesis) -> Path:
    folder = Path(tempfile.mkdtemp(prefix=f"jobs-{nemesis.cluster.folder.name}-"))
    sockets = shutil.ignore_patterns("*.sock")
    shutil.copytree(nemesis.cluster.folder, folder, ignore=sockets, dirs_exist_ok=True)
    (folder / "faults.txt").write_text("".join(f"{fault}\n" for fault in nemesis.faults))
    for job, entries in nemesis.entries.items():
        (folder / f"{job}.commits").write_text("".join(f"{entry}\n" for entry in entries))
    return folder


if __name__ == "__main__":
    main()
