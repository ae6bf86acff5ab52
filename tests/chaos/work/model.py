"""Derives the causes that `hustings why` may give for a random incident. It sees no answer.

From the injected faults (`acts`) and the work's log, `happened` finds every cause that may be
mentioned, and `expected` those that may be the headline. For the latter it samples each time
without work every `STEP` seconds, and finds what blocked the work at that moment.
"""

from collections import Counter, defaultdict

from draw import DISKS, LINKS, STANDBY
from truth import Act, Gap, Line, Truth

# The codes that name one obstacle. Any of them is right.
Blocker = frozenset[str]

NODES = set("abc")
STEP = 0.1
LEASE = 2.5  # seconds for which a lost leader surely blocks its successor
REJOIN = 3.5  # seconds until a repaired member votes again
ELECTION = 6  # seconds by which an election has surely followed a fault or its repair
BACKOFF = 6  # the longest wait of work that has failed, with its start
DISK_TIMEOUT = 10  # a write that hangs for longer has failed
RUN = 15  # outages with less work between them may be read as one

# The cause codes of `why` for each kind of fault of a member.
OF_MEMBER = {
    "kill": {"crash"},
    "kill_leaders": {"crash"},
    "stop": {"planned"},
    "deploy": {"planned"},
    "freeze": {"paused"},
    "freeze_host": {"paused"},
    "disk_slow": {"slow_disk"},
    "disk_fails": {"failed_disk"},
    "cut": {"cut"},
    "cut_out": {"one_way_cut", "cut"},
    "cut_in": {"one_way_cut", "cut"},
}
# The cause codes for each event in the work's log (application.py).
OF_WORK = {
    "failed": {"work_failed"},
    "waits": {"work_failed"},
    "died": {"work_failed"},
    "hangs": {"work_stalled"},
    "frozen": {"work_stalled"},
    "down": {"planned", "no_worker"},
}


class Model:
    def __init__(self, truth: Truth) -> None:
        self.truth = truth
        self.events = [line for line in truth.lines if line.what != "tick"]
        self.member_faults = [act for act in truth.acts if act.kind in OF_MEMBER]

    def happened(self) -> dict[str, set[str]]:
        """Returns each cause that a reading may mention, with the members that it may blame."""
        causes: dict[str, set[str]] = defaultdict(set, cold_start=set(NODES))
        for act in self.member_faults:
            for cause in self.codes(act):
                causes[cause] |= NODES if act.kind in LINKS else {act.node}
            if len(absent := {it.node for it in self.absent(act.begin, REJOIN)}) > 1:
                causes["no_quorum"] |= NODES if self.has(*LINKS) else absent

        for act in self.truth.acts:
            if self.restarts_on_failed_disk(act):
                causes["start_failed"].add(act.node)
            if act.kind == "drain":
                causes["drained"].add(act.node)
                causes["planned"].add(act.node)
        for line in self.events:
            for cause in OF_WORK.get(line.what, ()):
                causes[cause].add(line.node)
            # An application is also down while its member starts it again.
            is_restart = line.what == "up" and line.at > self.truth.calm
            if is_restart or line.what == "died" and self.truth.plan.way in STANDBY:
                causes["no_worker"].add(line.node)

        kills = Counter(act.node for act in self.member_faults if act.kind.startswith("kill"))
        for node, count in kills.items():
            if count >= 3:
                causes["restart_loop"].add(node)
        return dict(causes)

    def restarts_on_failed_disk(self, act: Act) -> bool:
        # The act ends a moment after the start.
        faults = {(it.kind, it.node) for it in self.absent(act.end, recovery=STEP)}
        return act.kind in ("kill", "kill_leaders", "stop") and ("disk_fails", act.node) in faults

    def expected(self) -> set[str]:
        """Returns the right causes. The crashes of one member may also be named as a loop."""
        causes = self.causes_of_outage()
        if "crash" in causes and "restart_loop" in self.happened():
            causes.add("restart_loop")
        return causes

    def causes_of_outage(self) -> set[str]:
        """Returns the causes of the outage that goes on, or else of the longest."""
        truth = self.truth
        outages = truth.outages()
        if not outages:
            return self.expected_without_outage()

        causes: set[str] = set()
        last = truth.gaps[-1]
        if last.end == truth.end:
            causes.update(*self.moments(last)[-1])
        if outages[-1].end == truth.end:
            return causes | self.longest([last]) | self.longest(self.run_around(last))

        most = max(gap.length for gap in outages)
        for gap in truth.gaps:
            if is_about_as_long(gap.length, most):
                causes |= self.longest([gap]) | self.longest(self.run_around(gap))
        if any(act.kind == "kill_leaders" and act.begin > truth.end - 6 for act in truth.acts):
            causes.add("crash")
        return causes

    def expected_without_outage(self) -> set[str]:
        """Any fault is right. So is none, unless a fault must have left a record."""
        causes = set(self.happened())
        if causes & {"crash", "paused", "work_failed", "work_stalled"}:
            causes.discard("cold_start")
            if not self.has("stop", "drain", "app_stopped"):
                causes.discard("planned")
        return causes

    def run_around(self, gap: Gap) -> list[Gap]:
        return [it for it in self.truth.gaps if it.within(gap.begin - RUN, gap.end + RUN)]

    def longest(self, gaps: list[Gap]) -> set[str]:
        """A cause is right unless another has surely blocked the work for clearly longer."""
        surely: Counter[str] = Counter()
        possibly: Counter[str] = Counter()
        for gap in gaps:
            for blockers in filter(None, self.moments(gap)):
                surely.update(frozenset.intersection(*blockers))
                possibly.update(frozenset.union(*blockers))

        most = STEP * max(surely.values(), default=0)
        share = max(possibly.values(), default=0) / 2
        return {
            cause
            for cause, steps in possibly.items()
            if is_about_as_long(STEP * steps, most) and steps >= share
        }

    def moments(self, gap: Gap) -> list[list[Blocker]]:
        """Returns the blockers at each step of a gap. A recovery counts as part of its fault."""
        moments: list[list[Blocker]] = [[]]
        for step in range(1, int(gap.length / STEP)):
            moments.append(self.blockers(gap.begin + step * STEP, gap) or moments[-1])
        return moments

    def blockers(self, at: float, gap: Gap) -> list[Blocker]:
        """Returns what may have blocked the work at `at`.

        It checks in order what work needs: a quorum, a leader, a member that can work, and
        progress. It stops at the first that is surely missing. After an uncertain one, the next
        counts too.
        """
        found = []
        attempt = self.last_attempt(at)

        # A quorum. A bad disk matters only once it is written to, and a repair takes an election.
        absent = self.absent(at)
        doubtful = [it for it in self.absent(at, ELECTION) if it.end > attempt[0].at]
        if len({it.node for it in doubtful}) > 1:
            found.append(Blocker({"no_quorum"}.union(*(self.codes(it) for it in doubtful))))
        if len({it.node for it in absent if it.kind not in DISKS}) > 1:
            return found

        # A leader, and its lease. Between attempts, any member may be the leader.
        is_over = attempt[-1].what in ("end", "failed", "died")
        for act in doubtful:
            is_holder = act.node == attempt[0].node
            is_planned = act.kind in ("stop", "deploy")
            is_recent = at < act.begin + (LEASE if is_planned else ELECTION)
            if act.kind in DISKS and is_holder:
                found.append(Blocker(self.codes(act)))
            elif is_recent and (is_holder or is_over and act.begin > attempt[0].at):
                found.append(Blocker(self.codes(act)))
                if len(attempt) == 1 and not is_planned and at < act.begin + LEASE:
                    return found

        # A member able to work. A holder that died keeps its lease first.
        reasons = [self.unable(node, at) for node in NODES - {it.node for it in absent}]
        if reasons and all(reasons):
            found.append(Blocker().union(*reasons))
            is_held = attempt[-1].what == "died" and at < attempt[-1].at + LEASE
            if not is_held and attempt[-1].what not in ("hangs", "frozen", "waits"):
                return found

        # Running work, and progress.
        for line in attempt:
            is_current = not is_over or at < attempt[-1].at + BACKOFF
            if line.what in OF_WORK and line.at >= gap.begin and is_current:
                found.append(Blocker(OF_WORK[line.what]))
        return found

    def codes(self, act: Act) -> set[str]:
        if act.kind == "disk_slow" and min(act.end, self.truth.end) > act.begin + DISK_TIMEOUT:
            return {"slow_disk", "failed_disk"}
        return OF_MEMBER[act.kind]

    def absent(self, at: float, recovery: float = 0) -> list[Act]:
        """Returns the faults of members that last at `at`, or ended within `recovery` before."""
        return [act for act in self.member_faults if act.begin <= at < act.end + recovery]

    def unable(self, node: str, at: float) -> set[str]:
        reasons = set()
        drains = [it for it in self.truth.acts if (it.kind, it.node) == ("drain", node)]
        if any(it.begin <= at < it.end for it in drains):
            reasons.add("drained")

        own = [it.what for it in self.events if it.node == node and it.at <= at]
        states = [what for what in own if what in ("up", "down", "died")]
        if self.truth.plan.way in STANDBY and states[-1:] != ["up"]:
            reasons.add("no_worker")
        return reasons

    def last_attempt(self, at: float) -> list[Line]:
        """Returns the newest start of the work, and what that attempt has logged since."""
        attempt: list[Line] = []
        for line in self.events:
            if line.at > at:
                break
            if line.what == "start":
                attempt = [line]
            elif attempt and line.node == attempt[0].node and attempt[-1].what != "died":
                attempt.append(line)
        return attempt

    def has(self, *kinds: str) -> bool:
        return any(act.kind in kinds for act in self.truth.acts)


def is_about_as_long(seconds: float, longest: float) -> bool:
    return seconds >= min(0.75 * longest, longest - 1)
