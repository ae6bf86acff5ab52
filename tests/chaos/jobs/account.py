"""Checks the job table's account of one job, and that retries and orders kept their rules.

The job table is the members' replicated record of runs, losses and orders (docs/jobs.md). The truth
is the jobs' log, the faults and the operator's answers. Times are seconds since 1970. Each `check_`
method yields its violations.

An attempt is *charged* if it counts against the run's limit of attempts: by default a failure or a
crash does, and a planned stop does not. A start is *withdrawn* if the leader commits it, but then
may no longer run it, and restores the entry from before.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

from evidence import Entry, Job, Line, Loss, Record
from judge import FAR, Fault, overlaps

# The time that a committed decision may take to reach the job's code, or the reverse.
SLACK = 1
# The limits in docs/jobs.md.
DEFAULT_ATTEMPTS = 3
PLANNED_STOPS_MAX = 10
LOSSES_MAX = 10


class Answer(NamedTuple):
    """The result of one `hustings job`. A refused order has no record."""

    id: str
    job: str
    time: float
    record: Record | None


@dataclass
class Run:
    due: float
    order: Record | None
    # The lines of each attempt, in the order of their starts.
    attempts: list[list[Line]] = field(default_factory=list)
    entries: list[Entry] = field(default_factory=list)

    def last_event(self) -> str | None:
        return self.attempts[-1][-1].event if self.attempts else None

    def failures(self) -> list[Line]:
        return [lines[-1] for lines in self.attempts if lines[-1].event == "fail"]

    def starts(self) -> int:
        logged = [lines[0].attempt for lines in self.attempts]
        return max([0, *logged, *(entry.attempt for entry in self.entries)])

    def span(self) -> tuple[float, float]:
        times = [line.time for lines in self.attempts for line in (lines[0], lines[-1])]
        times += [entry.at for entry in self.entries]
        return min(times, default=self.due), max(times, default=self.due)


@dataclass
class Account:
    job: Job
    lines: list[Line]
    # The committed entries, in order. Polling can miss one that is soon replaced.
    entries: list[Entry]
    faults: list[Fault]
    answers: list[Answer]
    drain_limit: float

    def __post_init__(self) -> None:
        newest = {record.id: record for entry in self.entries for record in entry.orders}
        self.orders = sorted(newest.values(), key=lambda record: record.at)
        self.losses = recorded_losses(self.entries)

        self.runs: dict[tuple[float, Record | None], Run] = {}
        for line in self.lines:
            run = self.run_at(line.due, line.time)
            if line.event == "start":
                run.attempts.append([line])
            elif run.attempts and run.attempts[-1][0].attempt == line.attempt:
                run.attempts[-1].append(line)
        for entry in self.entries:
            # A successful `retry` rewrites the outcome of the run that it repeats.
            if not any(it.due == entry.due and it.action == "retry" for it in entry.orders):
                self.run_at(entry.due, 0).entries.append(entry)
            if entry.ordered:
                self.run_at(entry.ordered.due, entry.ordered.at).entries.append(entry.ordered)

    def violations(self) -> list[str]:
        found = [*overlaps(self.lines), *self.check_answers(), *self.check_pauses()]
        if self.job.period:
            found += [*self.check_due_times(), *self.check_history(), *self.check_orders()]
            for run in self.runs.values():
                found += [f"{run.due} {text}" for text in self.check_attempts(run)]
                found += [f"{run.due} {text}" for text in self.check_outcomes(run)]
        return [f"{self.job.name}: {text}" for text in dict.fromkeys(found)]

    # Attempts.

    def check_attempts(self, run: Run) -> Iterator[str]:
        if run.attempts and not run.order and run.due % self.job.period:
            yield "is neither on the schedule nor ordered"
        if run.attempts and run.attempts[0][0].time < run.due - 0.002:
            yield "started early"

        for before, after in pairwise(run.attempts):
            last = before[-1]
            has_outlasted = last.time - before[0].time > self.drain_limit - SLACK
            if after[0].attempt <= last.attempt:
                yield f"attempt {after[0].attempt} started twice"
            elif not has_outlasted and not self.may_be_charged(run, last.attempt):
                yield f"attempt {last.attempt} was repeated without a cause"

        failures = run.failures()
        if len(failures) > DEFAULT_ATTEMPTS and not self.job.retry_for:
            yield f"failed {len(failures)} times"

    def check_outcomes(self, run: Run) -> Iterator[str]:
        for entry in run.entries:
            if entry.outcome == "succeeded" and entry.attempt < run.starts():
                yield "started after a committed success"
            elif entry.outcome == "succeeded" and run.last_event() != "end":
                yield "is recorded as a success, but did not end"

            is_blamed = entry.reason in ("failed", "timed_out", "crashed")
            if is_blamed and not self.may_be_charged(run, entry.attempt):
                yield f"attempt {entry.attempt} is recorded as {entry.reason} without a cause"

            earlier = sum(self.may_be_charged(run, number) for number in range(1, entry.attempt))
            if entry.charged > earlier + (entry.reason != "planned_stop"):
                yield "was charged for a planned stop"

    def may_be_charged(self, run: Run, number: int) -> bool:
        """Whether the attempt has failed, or a fault may have crashed it."""
        for *_, last in run.attempts:
            if last.attempt == number:
                return last.event == "fail" or self.may_crash(last.time, last.time)
        return self.may_crash(*run.span())

    # Reasons.

    def check_due_times(self) -> Iterator[str]:
        """Each due time that the table has passed has succeeded, or has a true reason."""
        period = int(self.job.period)
        wrong_clocks = [it for it in self.faults if it.name == "clock_offset"]
        # A clock that is far ahead records the future as lost, until the next leader undoes that.
        losses = [it for it in self.losses if it.last < self.entries[-1].next + FAR]

        for due in range(self.entries[0].next, self.entries[-1].next, period):
            if any(it.began - period <= due <= it.ended for it in wrong_clocks):
                continue

            run = self.run_at(due, 0)
            if loss := next((it for it in losses if it.first <= due <= it.last), None):
                yield from self.check_loss(run, loss)
            elif not has_succeeded(run) and due != self.entries[-1].due:
                yield f"{due} did not succeed, and has no recorded reason"

    def check_history(self) -> Iterator[str]:
        """A loss stays until it is retried, or newer ones replace it."""
        for before, after in pairwise(self.entries):
            # A withdrawn start and an undone jump of the clock take their missed due times back.
            if len(after.lost) >= LOSSES_MAX or after.missed < before.missed:
                continue

            retried = {it.due for it in after.orders if it.action == "retry"}
            for due in {loss.last for loss in before.lost} - retried:
                is_true_time = self.entries[0].next <= due <= self.entries[-1].next
                if is_true_time and not any(it.first <= due <= it.last for it in after.lost):
                    yield f"the loss of {due} was forgotten"

    def check_loss(self, run: Run, loss: Loss) -> Iterator[str]:
        if not self.is_true(run, loss):
            verb = "gave up" if run.attempts else "was skipped"
            yield f"{run.due} {verb} with the false reason {loss.reason}"
        if run.last_event() == "end" and not loss.uncertain:
            yield f"{run.due} ended, but its loss is recorded as certain"
        if loss.reason in ("failed", "crashed") and self.has_attempts_left(run, loss):
            yield f"{run.due} gave up with attempts left"

    def is_true(self, run: Run, loss: Loss) -> bool:
        """Whether the log, the faults and the orders bear out the reason that `loss` records."""
        if loss.reason == "cancelled":
            cancels = [it for it in self.orders if it.action == "cancel"]
            return any(self.run_at(it.due, it.at) is run for it in cancels)
        if loss.reason == "failed":
            return self.may_be_charged(run, run.starts())
        if loss.reason == "crashed":
            return self.may_crash(*run.span())
        if loss.reason == "timed_out":
            return run.last_event() != "fail" and bool(self.causes(*run.span()))
        if loss.reason == "planned_stop":
            return run.starts() >= (self.job.attempts or PLANNED_STOPS_MAX) or self.is_overtaken(
                run
            )
        return not run.attempts and not run.order and self.explains_skip(run.due, loss)

    def explains_skip(self, due: float, loss: Loss) -> bool:
        if loss.reason == "paused":
            # A pause also takes the due times with which the job was behind.
            later = [it.span()[0] for it in self.scheduled() if it.due > due]
            passed = min(later, default=math.inf)
            return any(pause.at <= passed and due <= end for pause, end in self.pauses())

        # A due time is skipped once the next has come.
        overtaken = loss.first + self.job.period
        spans = [(run, *run.span()) for run in self.runs.values() if run.attempts]
        busy = [run for run, began, ended in spans if began < overtaken <= ended + SLACK]
        if loss.reason == "overrun":
            return bool(busy)
        if loss.reason == "retrying":
            return any(run.starts() > 1 or not has_succeeded(run) for run in busy)
        return loss.reason in ("downtime", "delayed") and bool(self.causes(loss.first, overtaken))

    def has_attempts_left(self, run: Run, loss: Loss) -> bool:
        # `History` judges an explicit limit.
        if self.job.attempts:
            return False

        charged = sum(self.may_be_charged(run, number + 1) for number in range(run.starts()))
        if charged < DEFAULT_ATTEMPTS:
            return True
        if not run.failures() or loss.reason == "crashed":
            return False

        ended = run.span()[1]
        window_end = run.failures()[0].time + self.job.retry_for
        return ended + SLACK < window_end and not self.is_overtaken(run)

    def is_overtaken(self, run: Run) -> bool:
        """Whether the next due time may have ended the retries under `retry_for`."""
        if not self.job.retry_for or not run.failures():
            return False

        began, ended = run.span()
        next_due = (began if run.order else run.due) // self.job.period * self.job.period
        next_due += self.job.period
        backoff = min(self.job.period / 20, 10) * 2.0 ** (run.starts() - 1)
        return ended + backoff + SLACK >= next_due or self.is_paused_at(next_due)

    # Orders.

    def check_answers(self) -> Iterator[str]:
        records = {it._replace(result=None) for entry in self.entries for it in entry.orders}
        for answer in self.answers:
            own = {it for it in records if it.id == answer.id}
            if answer.record is None:
                if own:
                    yield f"order {answer.id} was refused, but is committed"
            elif not own:
                yield f"order {answer.id} was acknowledged, but not committed"
            elif own != {answer.record._replace(result=None)}:
                yield f"order {answer.id} was committed twice"

    def check_orders(self) -> Iterator[str]:
        for order in (it for it in self.orders if it.due):
            run = self.run_at(order.due, order.at)
            if order.result is None:
                yield f"order {order.id} has no result"
            elif order.result == "succeeded":
                if run.last_event() != "end":
                    yield f"order {order.id} has succeeded, but its run did not end"
            else:
                yield from self.check_loss(run, Loss(run.due, run.due, order.result, True))

            if order.action == "retry" and not self.was_lost(order):
                yield f"order {order.id} repeated a success"
            if order.action == "cancel":
                restarts = [
                    it for it in run.entries if it.outcome == "running" and it.at > order.at
                ]
                is_late = run.attempts and run.attempts[-1][-1].time > self.in_effect(order)
                if restarts or is_late:
                    yield f"{run.due} ran after its cancel"

    def was_lost(self, retry: Record) -> bool:
        same_due = [it for it in self.orders if it.due == retry.due and it.at < retry.at]
        is_made_up = any(it.result == "succeeded" for it in same_due)
        return not is_made_up and any(it.first <= retry.due <= it.last for it in self.losses)

    def check_pauses(self) -> Iterator[str]:
        # A scheduled attempt may finish, and a continuous one must stop.
        starts = [lines[0] for run in self.scheduled() for lines in run.attempts]
        forbidden = starts if self.job.period else self.lines

        for pause, end in self.pauses():
            began = self.in_effect(pause)
            commits = [
                it for it in self.entries if it.outcome == "running" and pause.at < it.at < end
            ]
            if commits or any(began < line.time < end for line in forbidden):
                yield f"ran during the pause {pause.id}"
            for line in starts:
                if pause.at < line.due < end < line.time:
                    yield f"{line.due} was made up after a pause"

    def pauses(self) -> Iterator[tuple[Record, float]]:
        """Yields each pause, and the time of the next resume."""
        resumes = [it.at for it in self.orders if it.action == "resume"]
        for pause in (it for it in self.orders if it.action == "pause"):
            yield pause, next((at for at in resumes if at > pause.at), math.inf)

    def is_paused_at(self, time: float) -> bool:
        return any(pause.at <= time <= end for pause, end in self.pauses())

    def in_effect(self, order: Record) -> float:
        """Returns the time by which the order must have reached the job's code."""
        answered = [it.time for it in self.answers if it.id == order.id]
        return min(answered, default=math.inf) + SLACK

    # Look-ups.

    def run_at(self, due: float, time: float) -> Run:
        """Returns the run of the latest order for this due time, or else that of the schedule."""
        orders = [it for it in self.orders if it.action != "cancel" and it.due and it.due == due]
        order = next((it for it in reversed(orders) if it.at <= time), None)
        return self.runs.setdefault((due, order), Run(due, order))

    def scheduled(self) -> list[Run]:
        return [run for run in self.runs.values() if run.attempts and not run.order]

    def causes(self, since: float, until: float) -> list[Fault]:
        return [it for it in self.faults if it.disturbs(self.job, since, until)]

    def may_crash(self, since: float, until: float) -> bool:
        return any(fault.crashes for fault in self.causes(since, until + SLACK))


def recorded_losses(entries: list[Entry]) -> list[Loss]:
    """Returns every loss in the order of its commit, unless a withdrawn start took it back."""
    losses = dict.fromkeys(loss for entry in entries[:1] for loss in entry.lost)
    for before, after in pairwise(entries):
        if after.missed < before.missed:
            for loss in set(before.lost) - set(after.lost):
                if loss.last >= after.due:
                    del losses[loss]
        losses.update(dict.fromkeys(after.lost))
    return list(losses)


def has_succeeded(run: Run) -> bool:
    if run.last_event() != "end":
        return False
    outcomes = {it.outcome for it in run.entries if it.attempt >= run.attempts[-1][0].attempt}
    return outcomes <= {"running", "succeeded"}
