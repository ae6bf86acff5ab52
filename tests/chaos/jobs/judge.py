"""Checks the history of one job with explicit `attempts` against the promise in docs/jobs.md.

The jobs' log says what ran. The tables on the members' disks say only what was committed.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

from evidence import Entry, Job, Line
from stalls import Stall

# The manual's limit for a clock that is far off, in seconds.
FAR = 60
# A longer gap between two leaders is downtime.
HANDOVER_MAX = 5
# No run of these jobs takes longer, with its commits.
HELD_RUN_MAX = 5


class Fault(NamedTuple):
    """A fault lasts until every job is on time again. A clean one disturbs no job."""

    name: str
    began: float
    ended: float
    # The jobs that may repeat or miss runs.
    disturbed: list[str]
    # The job that may use up several attempts, and give up.
    broken: str | None = None
    # It may end a process or a lease.
    crashes: bool = False

    def disturbs(self, job: Job, since: float, until: float) -> bool:
        return job.name in self.disturbed and self.began <= until and since <= self.ended


def stall_fault(stall: Stall, jobs: list[str]) -> Fault:
    """A stall of the machine is a cause for missed runs, which the members must still record."""
    return Fault("stall", stall.began, stall.recovered(), jobs, crashes=stall.may_end_a_lease())


@dataclass
class History:
    job: Job
    lines: list[Line]
    # The committed entries, in order. Polling can miss one that is soon replaced.
    entries: list[Entry]
    # The entries of any single disk. A successor can commit such a start, and replace it at once.
    stored: set[Entry]
    faults: list[Fault]

    def __post_init__(self) -> None:
        self.starts = [line for line in self.lines if line.event == "start"]
        self.ends = {(line.due, line.attempt) for line in self.lines if line.event == "end"}
        self.far_off = {line.due for line in self.starts if abs(line.ahead) > FAR}
        self.successes = [entry for entry in self.entries if entry.outcome == "succeeded"]

        # An attempt is used once it runs, or its start is committed and not withdrawn.
        self.used: dict[float, int] = defaultdict(int)
        given_up = {entry.gave_up for entry in self.entries}
        spent = [it for it in self.entries if it.outcome != "running"]
        spent += [it for it in self.stored if it.due in given_up]
        for attempts in (self.starts, spent):
            for each in attempts:
                self.used[each.due] = max(self.used[each.due], each.attempt)

    def violations(self) -> list[str]:
        found = [*self.check_starts(), *overlaps(self.lines), *self.check_entries()]

        # A leader whose clock is far off runs due times outside the period that is judged.
        successes = [entry for entry in self.successes if entry.due not in self.far_off]
        if len(successes) < 2:
            found.append("too few successes to judge")
        for before, after in pairwise(successes):
            found += self.check_due_times(before, after)
        return [f"{self.job.name}: {text}" for text in found]

    def check_starts(self) -> Iterator[str]:
        for (due, attempt), count in Counter((it.due, it.attempt) for it in self.starts).items():
            if count > 1:
                yield f"{due} attempt {attempt} started {count} times"

        succeeded = {entry.due: entry.attempt for entry in reversed(self.successes)}
        for line in self.starts:
            run = f"{line.due} attempt {line.attempt}"
            if line.attempt > succeeded.get(line.due, line.attempt):
                yield f"{run} started after a committed success"
            if not 1 <= line.attempt <= self.job.attempts:
                yield f"{run} is beyond the limit"
            if line.due % self.job.period:
                yield f"{run} is not on the schedule"
            if line.time + line.ahead < line.due:
                yield f"{run} started early"
            if line.attempt > 1 and not self.causes(line.time, line.time):
                yield f"{run} was repeated without a cause"

        for before, after in pairwise(it for it in self.starts if it.due not in self.far_off):
            if (after.due, after.attempt) < (before.due, before.attempt):
                yield f"{after.due} attempt {after.attempt} started out of order"

    def check_entries(self) -> Iterator[str]:
        for entry in self.successes:
            if (entry.due, entry.attempt) not in self.ends:
                yield f"{entry.due} is recorded as a success, but did not end"

        for due in {entry.gave_up for entry in self.entries} - {0}:
            if self.used[due] < self.job.attempts:
                yield f"{due} gave up with attempts left"

        for before, after in pairwise(self.entries):
            begins_run = after.outcome == "running" and after.attempt == 1
            follows_gap = (
                after.due - before.due == (after.missed - before.missed + 1) * self.job.period
            )
            is_late = after.at >= after.due + self.job.period and not self.follows_held_runs(after)
            if begins_run and after.missed > before.missed and follows_gap and is_late:
                yield f"{after.due} ran after a gap, but was not the newest due time"

    def follows_held_runs(self, entry: Entry) -> bool:
        """Whether older runs were being made up when that due time was still the newest."""
        starts = [it.time + it.ahead for it in self.starts if is_made_up(it) and it.due < entry.due]
        since = entry.due - HELD_RUN_MAX
        return any(since < at < entry.due + self.job.period for at in starts)

    def check_due_times(self, before: Entry, after: Entry) -> Iterator[str]:
        """Between two successes, each due time succeeded, gave up or is counted as missed."""
        unsuccessful = {
            (entry.due, entry.attempt)
            for entry in self.entries
            if entry.outcome not in ("running", "succeeded")
        }

        missed = 0
        period = int(self.job.period)
        for due in range(int(before.due) + period, int(after.due), period):
            last = (due, self.used[due])
            if last in self.ends and last not in unsuccessful:
                continue

            times = [line.time for line in self.lines if line.due == due]
            times += [entry.at for entry in self.stored if entry.due == due]
            causes = self.causes(due, max([due, *times]) + self.job.period)
            if not self.used[due]:
                missed += 1
                if not causes:
                    yield f"{due} was skipped without a cause"
            elif self.used[due] < self.job.attempts:
                yield f"{due} is unfinished, and was not retried"
            elif not any(self.job.attempts == 1 or it.broken == self.job.name for it in causes):
                yield f"{due} gave up without a cause"

        counted = after.missed - before.missed - self.missed_far_ahead(before, after)
        if missed != counted:
            yield f"{before.due} to {after.due}: {missed} never started, {counted} counted as missed"

    def missed_far_ahead(self, before: Entry, after: Entry) -> int:
        """Counts the due times that a leader with a fast clock has skipped between its runs."""
        if not self.far_off:
            return 0

        period = int(self.job.period)
        return sum(
            min(self.far_off) < due < max(self.far_off) and due not in self.far_off
            for loss in set(after.lost) - set(before.lost)
            for due in range(int(loss.first), int(loss.last) + 1, period)
            if due > after.due + FAR
        )

    def causes(self, since: float, until: float) -> list[Fault]:
        return [it for it in self.faults if it.disturbs(self.job, since, until)]


def is_made_up(start: Line) -> bool:
    return start.time + start.ahead > start.due + HANDOVER_MAX


def overlaps(lines: list[Line]) -> Iterator[str]:
    newest = None
    for line in sorted(lines, key=lambda line: line.time):
        attempt = (line.due, line.attempt, line.pid)
        if line.event == "start":
            newest = attempt
        elif attempt != newest:
            yield f"{line.due} attempt {line.attempt} overlaps a later one at {line.time:.3f}"
