"""Moves the work of two clusters in turns, and times each move by the log of their jobs."""

import os
import random
import signal
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median

from cluster import NODES, TIMEOUT, Cluster, until
from evidence import Job, Line
from harness import Lab

# A job's fields are its name, its period in seconds, its attempts and its length in milliseconds.
CONSUMER = Job("consumer", 0, 0, 0)
REPORT = Job("report", 365 * 86400, 0, 0)
COMMANDS = ("transfer", "drain")
# A move takes a tenth of the time of a failover, so each round has several.
MOVES_PER_ROUND = 4
# The limit, in seconds, from the end of the last run until the successor works.
TARGET = 0.3
# The due times of another job that are judged while a move waits, and the seconds that count as on time.
DUE_TIMES = 9
ON_TIME = 2


class Subject(Cluster):
    """Three members of one program, which also sends their admin commands."""

    def __init__(self, lab: Lab, name: str, program: Path, *more_jobs: Job) -> None:
        super().__init__(lab, name, "python", [CONSUMER, REPORT, *more_jobs])
        self.program = str(program)
        self.random = random.Random(1)

    def cli(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [self.program, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=TIMEOUT)
        if done.returncode:
            raise RuntimeError(f"{' '.join(command)} failed: {done.stderr}")
        return done

    def next_line(self, since: float, job: Job, event: str) -> Line:
        def matches() -> list[Line]:
            lines = (line for line in self.lines() if line.time >= since)
            return [line for line in lines if (line.job, line.event) == (job.name, event)]

        return until(matches, f"the next {event} of {job.name}")[0]

    def settle(self) -> Line:
        """Waits until all members could work, and returns a step of the one that does."""
        self.wait_until_ready()
        until(lambda: all(map(self.can_work, NODES)), "every application")

        # Otherwise each move would meet the same phase of the heartbeats.
        time.sleep(self.random.uniform(0.3, 0.6))
        return self.next_line(time.time(), CONSUMER, "step")

    def time_move(self, command: str) -> float:
        address = self.address(self.settle().node)
        began = time.time()
        self.cli(command, address)
        took = self.next_line(began, CONSUMER, "start").time - began

        if command == "drain":
            self.cli("undrain", address)
        return took

    def time_move_after_run(self, command: str) -> float:
        address = self.address(self.settle().node)
        began = time.time()
        self.set_mode(REPORT, "hold")
        self.cli("job", "run", address, REPORT.name)
        self.next_line(began, REPORT, "start")

        with ThreadPoolExecutor(1) as pool:
            moved = pool.submit(self.cli, command, address)
            # The command repeats its order every 2 s, and the run ends at any phase of that.
            time.sleep(self.random.uniform(1, 3))
            self.set_mode(REPORT, "")
            moved.result()

        ended = self.next_line(began, REPORT, "end")
        if ended.attempt != 1:
            raise SystemExit(f"the {command} has cut off a run")
        took = self.next_line(began, CONSUMER, "start").time - ended.time

        if command == "drain":
            self.cli("undrain", address)
        return took

    def time_failover(self) -> float:
        leader = self.settle().node
        began = time.time()
        self.kill(leader)
        took = self.next_line(began, CONSUMER, "start").time - began

        self.start(leader)
        return took

    def time_frozen_holder(self) -> float:
        holder = self.settle().pid
        began = time.time()
        os.kill(holder, signal.SIGSTOP)
        return self.next_line(began, CONSUMER, "start").time - began

    def count_timely_runs(self, job: Job) -> int:
        """Counts the job's runs that start on time while a drain waits for a much longer run."""
        address = self.address(self.settle().node)
        self.set_mode(REPORT, "hold")
        self.cli("job", "run", address, REPORT.name)

        # The job gets a history, and the drain begins just after one of its runs.
        first = (time.time() // job.period + 1) * job.period
        time.sleep(first - time.time() + job.length_ms / 1000)
        self.next_line(first, job, "end")

        with subprocess.Popen([self.program, "drain", address], stderr=subprocess.DEVNULL) as drain:
            time.sleep(first + DUE_TIMES * job.period + ON_TIME - time.time())
            drain.terminate()

        starts = [it for it in self.lines() if (it.job, it.event) == (job.name, "start")]
        return sum(it.due > first and it.time - it.due < ON_TIME for it in starts)


def compare_schedules(program: Path, baseline: Path, period: int) -> None:
    job = Job("sync", period, 0, max(11_000, period * 100))
    with Lab() as lab:
        subjects = [Subject(lab, "program", program, job), Subject(lab, "baseline", baseline, job)]
        for subject in subjects:
            subject.start(NODES)

        # This only waits for timers, so both can do it at once.
        with ThreadPoolExecutor(len(subjects)) as pool:
            counts = pool.map(partial(Subject.count_timely_runs, job=job), subjects)
            cells = [f"{count} of {DUE_TIMES}" for count in counts]

    print("| runs that start on time while a drain waits | program | baseline |")
    print("|---|---|---|")
    print("|", " | ".join([f"{job.length_ms // 1000} s, every {period} s", *cells]), "|")


def compare(program: Path, baseline: Path, rounds: int) -> None:
    with Lab() as lab:
        subjects = [Subject(lab, "program", program), Subject(lab, "baseline", baseline)]
        for subject in subjects:
            subject.start(NODES)

        print("| until the successor works, s: median (range) | trials | program | baseline |")
        print("|---|---|---|---|")
        for command in COMMANDS:
            move = partial(Subject.time_move, command=command)
            print_row(f"{command}, no run", in_turns(subjects, move, rounds * MOVES_PER_ROUND))

        medians = []
        for command in COMMANDS:
            times = [subjects[0].time_move_after_run(command) for _ in range(rounds)]
            print_row(f"{command}, from the end of the last run", [times, []])
            medians.append(median(times))

        print_row("failover, no run", in_turns(subjects, Subject.time_failover, rounds))

        # This only waits for a timer, so both can do it at once.
        with ThreadPoolExecutor(len(subjects)) as pool:
            frozen = pool.map(Subject.time_frozen_holder, subjects)
            print_row("frozen holder, no run", [[took] for took in frozen])

    if max(medians) >= TARGET:
        raise SystemExit(f"after the last run, the successor took {TARGET} s or more")


def in_turns(
    subjects: list[Subject], measure: Callable[[Subject], float], trials: int
) -> list[list[float]]:
    """Returns the times of each subject. They take turns to go first."""
    times: dict[Subject, list[float]] = {subject: [] for subject in subjects}
    for trial in range(trials):
        for subject in reversed(subjects) if trial % 2 else subjects:
            times[subject].append(measure(subject))
    return list(times.values())


def print_row(name: str, columns: list[list[float]]) -> None:
    cells = [f"{median(it):.3f} ({min(it):.3f} to {max(it):.3f})" if it else "-" for it in columns]
    print("|", " | ".join([name, str(len(columns[0])), *cells]), "|", flush=True)
