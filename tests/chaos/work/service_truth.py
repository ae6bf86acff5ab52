"""Finds the outages and lost runs of the reference workload (service.py) in its own log.

A *reading* is a moment at which the harness asked `status`, `why` and the alerts: "fault" after the
fault, or "repair" after its repair. `calm` is the time just before the first fault.
"""

import itertools
from typing import Any, NamedTuple

from service_draw import KINDS, ServicePlan
from truth import OUTAGE, Act, Gap

PERIOD = 2  # of the job `frequent`, in seconds
DRAIN_LIMIT = 2
NIGHTLY_RUN = 6
GRACE = 7  # seconds after which a due time without success is lost: a handover can hold it for less
HANDOVERS = ("deploy", "restart", "shut", "operate", "drain")


class Effect(NamedTuple):
    at: float
    job: str
    due: int
    what: str


class ServiceTruth:
    def __init__(self, stored: dict[str, Any], log: str, reading: str) -> None:
        self.plan = ServicePlan(**stored["plan"])
        self.kind = KINDS[self.plan.kind]
        self.is_repaired = reading == "repair"
        self.calm: float = stored["calm"]
        self.end: float = stored["readings"][reading]["end"]
        self.pages: list[str] = stored["pages"]
        self.acts = [Act(it["kind"], it["node"], it["begin"], it["end"]) for it in stored["acts"]]
        self.culprits = {stored["roles"][it] for it in self.kind.culprits.replace("*", "LFG")}

        rows = (line.replace("@", " ").split() for line in log.splitlines())
        effects = (Effect(float(at), job, int(due), what) for at, _, job, due, what in rows)
        self.effects = sorted(it for it in effects if it.at <= self.end)

    def outages(self) -> list[Gap]:
        """Returns the consumer's gaps. A handover may also take the drain limit."""
        times = [it.at for it in self.logged("consumer", "done")] + [self.end]
        gaps = itertools.starmap(Gap, itertools.pairwise(times))
        return [it for it in gaps if it.length > OUTAGE + DRAIN_LIMIT * self.is_handover(it)]

    def is_handover(self, gap: Gap) -> bool:
        return any(act.kind in HANDOVERS and gap.within(act.begin, act.end) for act in self.acts)

    def lost_frequent(self) -> list[int]:
        done = {it.due for it in self.logged("frequent", "done")}
        due = range(min(done), int(self.end - GRACE), PERIOD) if done else range(0)
        return [it for it in due if it not in done]

    def lost_nightly(self) -> list[int]:
        if "job cancel nightly" in self.plan.fault:
            return []

        done = {it.due for it in self.logged("nightly", "done")}
        last_starts = {it.due: it.at for it in self.logged("nightly", "start")}
        over = [due for due, at in last_starts.items() if at + NIGHTLY_RUN + 1 < self.end]
        return [due for due in over if due not in done]

    def has_cut_off_run(self) -> bool:
        """Whether a run began again, although it had neither succeeded nor met a staged fault."""
        last: dict[tuple[str, int], str] = {}
        for it in (it for it in self.effects if it.job != "consumer"):
            if it.what == "start" == last.get((it.job, it.due)):
                return True
            last[it.job, it.due] = it.what
        return False

    def harm(self) -> list[str]:
        lost = {"frequent": self.lost_frequent(), "nightly": self.lost_nightly()}
        outages = [f"an outage of {gap.length:.1f} s" for gap in self.outages()]
        return outages + [f"{len(runs)} lost of {job}" for job, runs in lost.items() if runs]

    def is_harm_lasting(self) -> bool:
        is_out = any(gap.end == self.end for gap in self.outages())
        return is_out or any(due > self.end - GRACE - 3 * PERIOD for due in self.lost_frequent())

    def is_broken(self) -> bool:
        """Whether no view may call the group healthy."""
        if self.is_repaired:
            return any(gap.end == self.end for gap in self.outages())
        is_lasting = self.kind.effect in ("lasting", "maybe") and self.is_harm_lasting()
        return is_lasting or self.kind.effect == "spare"

    def began_with_handover(self) -> bool:
        return any(step.split()[0] in (*HANDOVERS, "job") for step in self.plan.fault)

    def flaw(self) -> str | None:
        """Returns why this is not the incident that was drawn, if it is not."""
        if any(gap.end < self.calm for gap in self.outages()):
            return "the work stopped before the first fault"
        if self.kind.effect == "lasting" and not self.is_harm_lasting():
            return "the fault did no lasting harm"
        if self.kind.effect == "past" and not self.harm():
            return "the fault did no harm"
        return None

    def logged(self, job: str, what: str) -> list[Effect]:
        return [it for it in self.effects if (it.job, it.what) == (job, what)]

    def describe(self) -> str:
        acts = [it for it in self.acts if it.kind != "wait" and it.begin < self.end]
        steps = [f"{it.begin - self.calm:.0f} {it.kind} {it.node}".strip() for it in acts]
        return (
            f"{self.plan.kind}.{self.plan.way}{', timeouts' * self.plan.has_timeouts}; "
            f"now is {self.end - self.calm:.1f}\n"
            f"  steps: {'; '.join(steps)}\n"
            f"  true harm: {', '.join(self.harm()) or 'none'}"
        )
