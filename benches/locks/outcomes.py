"""Derives the outcome of a trial from the steps that its work logged."""

import itertools
from dataclasses import dataclass

from faults import Fault
from work import Step

# How long a successor is awaited, in seconds after the fault, or after its end if it has one.
WAIT_MAX = 12.0
# A holder that takes no step for this many seconds does not work.
SILENCE = 1.0


@dataclass(frozen=True)
class Outcome:
    # None if the work did not resume within `WAIT_MAX`, or did not last to the end of the trial.
    without_work_ms: float | None
    has_kept_holder: bool
    has_overlap: bool

    @property
    def is_interrupted(self) -> bool:
        return not self.has_kept_holder or self.without_work_ms != 0


@dataclass(frozen=True)
class Incident:
    """A fault that has begun, and the last step before it."""

    fault: Fault
    at: float
    before: Step

    @property
    def deadline(self) -> float:
        return self.at + self.fault.lasts + WAIT_MAX

    def is_recovery(self, step: Step) -> bool:
        may_work = self.fault.end is not None or step.candidate != self.before.candidate
        return may_work and step.at > self.at + max(self.fault.lasts, self.fault.lingers)

    def outcome(self, steps: list[Step], ended: float) -> Outcome:
        has_resumed = any(self.is_recovery(step) and step.at <= self.deadline for step in steps)
        has_recovered = has_resumed and ended - steps[-1].at < SILENCE
        tenures = {step.tenure for step in steps if step.at >= self.before.at}
        return Outcome(
            without_work_ms=1000 * self._time_without_work(steps) if has_recovered else None,
            has_kept_holder=has_recovered and len(tenures) == 1,
            has_overlap=has_overlap(steps),
        )

    def _time_without_work(self, steps: list[Step]) -> float:
        """Adds up the changes of holder and the silences, as far as they lie after the fault."""
        return sum(
            later.at - max(earlier.at, self.at)
            for earlier, later in itertools.pairwise(steps)
            if later.at > self.at
            and (later.tenure != earlier.tenure or later.at - earlier.at > SILENCE)
        )


def has_overlap(steps: list[Step]) -> bool:
    """Whether a holder took a step between two steps of another's tenure."""
    runs = [tenure for tenure, _ in itertools.groupby(step.tenure for step in steps)]
    return len(runs) != len(set(runs))
