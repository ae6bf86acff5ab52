"""Checks the rows that a service's jobs wrote to PostgreSQL. Times are seconds since 1970.

Each job must write exactly one row for each due time, on time and with a fencing token that never
falls. Only a recorded `Outage` excuses a missing or late row.
"""

import itertools
import math
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from stalls import Stall

# As the services declare them.
JOBS = ("bill", "chat")
PERIOD = 2
JOB_TIMEOUT = 4
# The delay of a row that a handover and a busy machine may cause.
SLACK = 3


class Row(NamedTuple):
    job: str
    due: int
    fence: int
    release: str
    written: float


class Outage(NamedTuple):
    """A fault that may stop the work. A deploy is not an outage, so it may miss no due time."""

    began: float
    length_max: float
    # Due times from `began` to this time may be missed.
    missed_until: float
    jobs: tuple[str, ...] = JOBS


class Violation(NamedTuple):
    rule: str
    detail: str


def stall_outages(stall: Stall, reported: dict[str, list[tuple[float, float]]]) -> Iterator[Outage]:
    """A stall of the machine excuses late rows, and the missing ones that a member has reported.

    `reported` has the first and the last due time of each loss in the job table, by job.
    """
    began = stall.began - PERIOD
    yield Outage(began, stall.recovered() - began, missed_until=-math.inf)

    for job, losses in reported.items():
        for first, last in losses:
            since, until = max(first, began), min(last, stall.recovered())
            if since <= until:
                yield Outage(since, 0, until, (job,))


def judge_rows(rows: list[Row], outages: list[Outage], ended: float) -> Iterator[Violation]:
    for job in JOBS:
        own = [row for row in rows if row.job == job]
        if not own:
            yield Violation("no rows", job)
            continue

        excuses = [it for it in outages if job in it.jobs]
        yield from judge_due_times(job, rows, excuses)
        yield from judge_gaps(job, [*(row.written for row in own), ended], excuses)
        for before, after in itertools.pairwise(own):
            if after.fence < before.fence:
                yield Violation("fence went back", f"{after} follows fence {before.fence}")


def judge_due_times(job: str, rows: list[Row], outages: list[Outage]) -> Iterator[Violation]:
    counts = Counter(row.due for row in rows if row.job == job)
    # The jobs share a schedule, so each begins when the first does.
    first = min(row.due for row in rows)
    for due in range(first, max(counts) + 1, PERIOD):
        if counts[due] > 1:
            yield Violation("repeated", f"{job} has {counts[due]} rows for {due}")
        if counts[due] == 0 and not any(it.began <= due <= it.missed_until for it in outages):
            yield Violation("missed", f"{job} has no row for {due}")


def judge_gaps(job: str, times: list[float], outages: list[Outage]) -> Iterator[Violation]:
    for before, after in itertools.pairwise(times):
        # The next row is expected after a period, or at the end of an outage that has begun.
        ends = [it.began + it.length_max for it in outages if it.began < after]
        if after > max([before + PERIOD, *ends]) + SLACK:
            yield Violation("gap", f"{job} has no row for {after - before:.1f} s from {before:.0f}")


def judge_conversation(checkpoints: list[list[str]], rows: list[Row]) -> Iterator[Violation]:
    for before, after in itertools.pairwise(checkpoints):
        if lost := set(before) - set(after):
            yield Violation("conversation shrank", f"a checkpoint lost {sorted(lost)}")

    for row in rows:
        if row.job == "chat" and f"answer-{row.due}" not in checkpoints[-1]:
            yield Violation("answer lost", f"the last checkpoint has none for {row.due}")
