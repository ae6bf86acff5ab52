"""The facts of a random incident: what the harness did, and what the work wrote."""

import itertools
import math
from typing import Any, NamedTuple

from draw import CLOCKS, SCHEDULED, Plan
from judge import SLACK

PERIOD = 1  # of a scheduled job, in seconds
OUTAGE = 2  # seconds without work, beyond the period; a planned handover is shorter


class Act(NamedTuple):
    """A fault or a deploy on one member. `end` is infinite if it has not ended."""

    kind: str
    node: str
    begin: float
    end: float


class Line(NamedTuple):
    at: float
    node: str
    what: str


class Gap(NamedTuple):
    """A time without work."""

    begin: float
    end: float

    @property
    def length(self) -> float:
        return self.end - self.begin

    def within(self, begin: float, end: float) -> float:
        """Returns the seconds of this gap that lie between `begin` and `end`."""
        return max(0, min(end, self.end) - max(begin, self.begin))


class Truth:
    def __init__(self, stored: dict[str, Any], log: str) -> None:
        self.plan = Plan(**stored["plan"])
        # The time just before the first fault, and the time at which `why` was asked.
        self.calm: float = stored["calm"]
        self.end: float = stored["end"]
        self.period = PERIOD if self.plan.way in SCHEDULED else 0
        self.slack = SLACK + self.period
        self.acts = [
            Act(it["kind"], it["node"], it["begin"], it["end"] or math.inf)
            for it in stored["acts"]
            # A failing disk refuses a drain.
            if "not in effect" not in it.get("error", "")
        ]
        rows = map(str.split, log.splitlines())
        self.lines = [Line(float(at), node, what) for at, node, _, what in rows]
        self.lines.sort(key=lambda line: line.at)

        ticks = [it for it in self.lines if it.what == "tick" and not self.is_stale(it)]
        self.first_work = ticks[0].at
        times = [tick.at for tick in ticks if tick.at < self.end] + [self.end]
        pauses = itertools.starmap(Gap, itertools.pairwise(times))
        self.gaps = [gap for gap in pauses if gap.length > self.period + 0.3]

    def is_stale(self, tick: Line) -> bool:
        """Work that was frozen past its lease can write once more. A fence would refuse that."""
        thaws = [it.end for it in self.acts if (it.kind, it.node) == ("freeze_host", tick.node)]
        return any(abs(tick.at - thaw) < 0.2 for thaw in thaws)

    def outages(self) -> list[Gap]:
        return [gap for gap in self.gaps if gap.length > OUTAGE + self.period]

    def wrong_clocks(self) -> set[str]:
        return {act.node for act in self.acts if act.kind in CLOCKS}

    def span(self, begin: float, end: float) -> str:
        """Formats a period in seconds since the first fault."""
        to = f"{end - self.calm:.1f}" if end < self.end else "now"
        return f"{begin - self.calm:.1f}..{to}"

    def describe(self) -> str:
        plan = self.plan
        traits = [plan.way, "progress" if plan.reports_progress else "no progress"]
        traits += ["work_timeout"] * plan.has_timeout
        traits += [f"clock {plan.clock_ahead:+} s"] * bool(self.wrong_clocks())

        targets: dict[tuple[str, str], str] = {}
        for act in self.acts:
            key = (act.kind, self.span(act.begin, act.end))
            targets[key] = targets.get(key, "") + act.node
        faults = [f"{kind} {nodes} {span}" for (kind, span), nodes in targets.items()]
        return (
            f"{', '.join(traits)}; now is {self.end - self.calm:.1f}\n"
            f"  faults: {', '.join(faults)}\n"
            f"  true gaps: {', '.join(self.span(*gap) for gap in self.gaps) or 'none'}"
        )
