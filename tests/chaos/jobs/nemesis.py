"""Causes faults in one cluster, one at a time, and watches what its members commit.

Each fault is the method of its name. A job's mode ("fail", "die" or "hold", which keeps it running)
is described in worker.py. An "other list" is a release whose list of jobs lacks one.
"""

import contextlib
import os
import random
import threading
import time
from collections import Counter
from collections.abc import Callable
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM

from account import Answer
from cluster import APPLICATIONS, NODES, Cluster, until
from evidence import Entry, Job, Line, committed
from judge import Fault

# The moments at which a kill is aimed: just before or after the commit of an attempt's start, or of
# its outcome.
WINDOWS = ["before_start", "after_start", "before_outcome", "after_outcome"]
# A CLEAN fault may disturb no job, a LOCAL one only the chosen job, and a GLOBAL one all jobs.
CLEAN = ["deploy", "transfer"]
LOCAL = ["fail", "overrun", "hang", "other_list"]
GLOBAL = [
    *("kill_leader", "kill_application", "kill_all", "stop_all", "freeze", "die"),
    *("kill_into_other_list", "clock_offset", *WINDOWS),
]
# The faults under which the chosen job may use up its attempts.
BREAKING = ["fail", "die"]
# With a pause of the followers below the tolerance of 2 s, the leader keeps its lease.
AIM_TIMEOUT = 1
EXTRA_KILLS_MAX = 3


class Nemesis:
    def __init__(self, cluster: Cluster, seed: str) -> None:
        self.cluster = cluster
        self.random = random.Random(seed)
        self.faults: list[Fault] = []
        self.answers: list[Answer] = []
        self.windows: Counter[str] = Counter()
        self.entries: dict[str, list[Entry]] = {job.name: [] for job in cluster.jobs}
        self.stored: dict[str, set[Entry]] = {job.name: set() for job in cluster.jobs}
        self.finished = threading.Event()

    def watch(self) -> None:
        while not self.finished.wait(0.02):
            disks = [self.cluster.disk(node) for node in NODES]
            for disk in disks:
                for name, entry in disk.table.items():
                    self.stored[name].add(entry)

            for name, entry in committed(disks).items():
                if self.entries[name][-1:] != [entry]:
                    self.entries[name].append(entry)

    def cause(self, name: str) -> None:
        job = self.random.choice(self.cluster.jobs)
        time.sleep(self.random.random())
        self.leader = self.cluster.leader()
        self.followers = "".join(self.random.sample(NODES.replace(self.leader, ""), 2))

        disturbed = [job.name] if name in LOCAL else [] if name in CLEAN else list(self.entries)
        broken = job.name if name in BREAKING else None
        began = time.time()
        try:
            getattr(self, name)(job)
            self.settle()
        finally:
            self.faults.append(Fault(name, began, time.time(), disturbed, broken, name in GLOBAL))

    def settle(self) -> None:
        """Waits until every job has recovered, so that the next fault is judged by itself."""
        since = time.time()

        def is_on_time(job: Job) -> bool:
            if not self.entries[job.name]:
                return False
            entry = self.entries[job.name][-1]
            is_fresh = entry.outcome == "running" and entry.attempt == 1 and entry.due > since
            is_well = entry.outcome == "succeeded" or is_fresh and entry.at < entry.due + 0.5
            return is_well and entry.due <= time.time() < entry.next

        self.cluster.wait_until_ready()
        self.next_line(self.cluster.jobs[0], "end")
        until(lambda: all(map(is_on_time, self.cluster.jobs)), "every job to be on time")

    def await_successes(self) -> None:
        for job in self.cluster.jobs:
            self.next_entry(job, lambda entry: entry.outcome == "succeeded", restarts=False)

    # Clean faults.

    def deploy(self, _: Job) -> None:
        signals_application = self.random.random() < 0.5 and self.cluster.way in APPLICATIONS
        for node in self.random.sample(NODES, 3):
            # The leader stops during the longest run, which holds the frequent jobs back.
            if node == self.cluster.leader():
                line = self.next_line(self.cluster.jobs[-1], "step")
                if signals_application:
                    os.kill(line.pid, SIGTERM)
            self.restart(node)

    def transfer(self, job: Job) -> None:
        self.forget_failure(self.followers[0])
        self.next_line(job, self.random.choice(["start", "end"]))
        self.cluster.hand_over(self.followers[0], waits=self.random.random() < 0.5)

    # Faults of a job.

    def fail(self, job: Job) -> None:
        self.give_up(job, "fail")

    def die(self, job: Job) -> None:
        self.give_up(job, "die")

    def hang(self, job: Job) -> None:
        self.keep_mode(job, "hold", lambda entry: entry.attempt > 1 or entry.gave_up > 0)

    def overrun(self, job: Job) -> None:
        self.cluster.set_mode(job, "hold")
        time.sleep(3.5)
        self.cluster.set_mode(job, "")

    def other_list(self, job: Job) -> None:
        """A release without the job leads for a while."""
        self.restart(self.followers[0], without=job)
        self.cluster.hand_over(self.followers[0])
        time.sleep(2)
        self.restart(self.followers[0])

    # Faults of hosts.

    def kill_leader(self, job: Job) -> None:
        self.next_line(job, self.random.choice(["start", "step", "end"]))
        self.cluster.kill(self.leader, whole_host=self.random.random() < 0.5)
        self.cluster.start(self.leader)

    def kill_application(self, job: Job) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.next_line(job, "step").pid, SIGKILL)

    def kill_all(self, _: Job) -> None:
        self.cluster.kill(NODES)
        self.cluster.start(NODES)

    def stop_all(self, _: Job) -> None:
        self.cluster.stop(NODES)
        time.sleep(self.random.uniform(0, 4))
        self.cluster.start(NODES)

    def freeze(self, job: Job) -> None:
        # Only the fence stops a command that thaws together with its guard.
        whole_host = self.random.random() < 0.5 and self.cluster.way != "command"
        nodes = self.random.choice([self.leader, self.leader, self.followers])

        # The attempt is held, so that it would overlap its retry if nothing stopped it.
        self.cluster.set_mode(job, "hold")
        self.next_line(job, "step")
        self.cluster.signal(nodes, SIGSTOP, whole_host)
        time.sleep(self.random.uniform(1, 5))
        self.cluster.signal(nodes, SIGCONT, whole_host)
        self.cluster.set_mode(job, "")

    def kill_into_other_list(self, job: Job) -> None:
        """An interrupted run must outlast a leader that does not know its job."""
        for node in self.followers:
            self.restart(node, without=job)
        self.next_line(job, "start")
        self.cluster.kill(self.leader)
        self.next_line(next(other for other in self.cluster.jobs if other != job), "end")

        self.cluster.start(self.leader)
        self.cluster.wait_until_ready()
        for node in self.followers:
            self.restart(node)

    def clock_offset(self, _: Job) -> None:
        self.restart(self.followers[0], ahead=self.random.choice([-3600, -3, 3, 3600]))
        # A leader whose clock is far behind hands over at once, which can look like a refusal.
        with contextlib.suppress(RuntimeError):
            self.cluster.hand_over(self.followers[0])
        time.sleep(4)
        self.restart(self.followers[0])

    # Kills around the two commits of an attempt.

    def before_start(self, job: Job) -> None:
        self.kill_before(job, self.block_start(job))

    def after_start(self, job: Job) -> None:
        self.kill_after(job, self.block_start(job))

    def before_outcome(self, job: Job) -> None:
        self.kill_before(job, self.block_outcome(job))

    def after_outcome(self, job: Job) -> None:
        self.kill_after(job, self.block_outcome(job))

    def aim_at_missed_windows(self) -> None:
        """Adds kills for each window that was aimed at and not hit. All kills are judged."""
        aimed = {fault.name for fault in self.faults}
        for window in WINDOWS * EXTRA_KILLS_MAX:
            if window in aimed and not self.windows[window]:
                self.cause(window)

    def block_start(self, job: Job) -> Entry:
        """Freezes the followers just before a due time. Returns the leader's proposal."""
        time.sleep(-(time.time() + 0.15) % job.period)
        self.cluster.signal(self.followers, SIGSTOP)
        return self.await_disk(self.leader, job, "running")

    def block_outcome(self, job: Job) -> Entry:
        """Freezes the followers just before a run ends, and after the other jobs' commits."""
        self.next_line(job, "start")
        self.cluster.set_mode(job, "hold")
        time.sleep(job.length_ms / 1000 + 0.15)
        self.cluster.signal(self.followers, SIGSTOP)
        self.cluster.set_mode(job, "")
        return self.await_disk(self.leader, job, "succeeded")

    def kill_before(self, job: Job, proposal: Entry) -> None:
        # The followers die too, or they would read the proposal from their sockets.
        self.cluster.kill(NODES)
        self.count_window(job, proposal)

        # Without the former leader the proposal is lost. With it, it commits late.
        self.cluster.start(self.random.choice([self.followers, self.leader + self.followers[0]]))
        self.cluster.leader()
        self.cluster.start(self.cluster.exited())

    def kill_after(self, job: Job, proposal: Entry) -> None:
        # The leader never learns that its proposal is committed.
        self.cluster.signal(self.leader, SIGSTOP)
        self.cluster.signal(self.followers, SIGCONT)
        self.await_disk(self.followers[0], job, proposal.outcome)

        victims = self.random.choice([self.leader, NODES])
        self.cluster.kill(victims)
        self.count_window(job, proposal)
        self.cluster.start(victims)

    def await_disk(self, node: str, job: Job, outcome: str) -> Entry:
        def stored() -> Entry:
            return self.cluster.disk(node).table[job.name]

        # A kill that misses its aim is still a fault, but counts for no window.
        with contextlib.suppress(TimeoutError):
            until(lambda: stored().outcome == outcome, outcome, AIM_TIMEOUT)
        return stored()

    def count_window(self, job: Job, proposal: Entry) -> None:
        """Counts where the kill landed, by the disks and the log. No successor has a lease yet."""
        holders = [node for node in NODES if self.cluster.disk(node).table[job.name] == proposal]
        side = "before" if holders == [self.leader] else "after"
        run = (job.name, proposal.due, proposal.attempt)
        events = {it.event for it in self.cluster.lines() if (it.job, it.due, it.attempt) == run}

        if self.leader not in holders:
            return
        if proposal.outcome == "running" and not events:
            self.windows[f"{side}_start"] += 1
        elif proposal.outcome == "running" and side == "before":
            raise RuntimeError(f"{run} started before its commit")
        elif proposal.outcome == "succeeded" and "end" in events:
            self.windows[f"{side}_outcome"] += 1

    # Steps.

    def next_line(self, job: Job, event: str) -> Line:
        known = len(self.cluster.lines())

        def matches() -> list[Line]:
            lines = self.cluster.lines()[known:]
            return [line for line in lines if (line.job, line.event) == (job.name, event)]

        return until(matches, f"the next {event} of {job.name}")[0]

    def restart(self, node: str, without: Job | None = None, ahead: int = 0) -> None:
        self.cluster.stop(node)
        self.cluster.start(node, without, ahead)
        self.cluster.wait_until_ready()

    def forget_failure(self, node: str) -> None:
        """A member whose work has failed refuses a transfer until it restarts."""
        if self.cluster.status(node)["work"].get("last_failure"):
            self.restart(node)

    def give_up(self, job: Job, mode: str) -> None:
        """Breaks the job for all attempts of one run."""
        before = self.entries[job.name][-1].gave_up
        self.keep_mode(job, mode, lambda entry: entry.gave_up > before)

    def keep_mode(self, job: Job, mode: str, is_done: Callable[[Entry], bool]) -> None:
        """Sets the job's mode until `is_done`, and then waits for its next success."""
        restarts = mode == "die" and self.cluster.way == "embedded"
        self.cluster.set_mode(job, mode)
        self.next_entry(job, is_done, restarts)
        self.cluster.set_mode(job, "")
        self.next_entry(job, lambda entry: entry.outcome == "succeeded", restarts)

    def next_entry(self, job: Job, is_wanted: Callable[[Entry], bool], restarts: bool) -> None:
        known = len(self.entries[job.name])

        def is_committed() -> bool:
            if restarts:
                self.cluster.start(self.cluster.exited())
            return any(map(is_wanted, self.entries[job.name][known:]))

        until(is_committed, f"an outcome of {job.name}")
