"""Judges what `hustings why` and `hustings stats` say about a staged incident (kinds.py).

One such pair of answers is a *reading*. It is compared with what the harness did (truth.json) and
what the work wrote (work.log). The judge reads no trace. A *gap* is a time without work, and the
*mark* is the time at which the incident begins.
"""

import math
from datetime import datetime

SLACK = 0.6  # seconds for each start or end of work: a tick, and the start of a process
WIDTH = 3.5  # the widest range that is a right gap: one lease
STALL = 4  # seconds until hung work is stopped: its timeout, and the tolerance
ROUTINE = ("cold_start", "planned")


def unix(text):
    return datetime.fromisoformat(text).timestamp()


class Reading:
    """Collects the `false` and the `unknown` statements of one reading.

    `since` is the start of the window, if there is one. `is_complete` is false if the reading lacks
    the journal of a member.
    """

    def __init__(self, truth, log, since=0, is_complete=True):
        self.has_end_of_work = is_complete and "kill *" not in truth["steps"]
        self.truth, self.since, self.false, self.unknown = truth, since, [], []
        self.lines = [(float(at), *rest) for at, *rest in map(str.split, log.splitlines())]
        runs = {}
        for at, node, run, what in self.lines:
            if what == "tick":
                runs.setdefault((node, run), [at, at, node])[1] = at
        # Each run of the work, as its first tick, its last tick and its member.
        self.runs = sorted(runs.values())

    def judge(self, why, stats):
        """Returns `right`, `unknown` or `false`, and the reasons."""
        if "error" in why or "error" in stats:
            refused = "(tls: " in why.get("error", "")
            return "unknown" if refused else "false", [why.get("error") or stats["error"]]
        self.end = unix(why["state"]["at"])
        self.state(why["state"].get("work", {}))
        self.causes(why)
        self.gap(why.get("gap"))
        self.share(stats)
        verdict = "false" if self.false else "unknown" if self.unknown else "right"
        return verdict, self.false + self.unknown

    def expect(self, holds, what):
        self.false += [] if holds else [what]

    def worked(self, begin, end):
        return sum(max(0, min(end, last) - max(begin, first)) for first, last, _ in self.runs)

    def unproven(self, failures):
        """In a run of failures, an attempt that reported no progress counts only in `max_s`."""
        attempt = SLACK + STALL * ("hang" in self.truth["steps"])
        return (failures + 1) * attempt if failures > 1 else 0

    def state(self, work):
        state = self.truth["state"]
        if work.get("state") == "unknown":
            return self.unknown.append("the state of the work")
        self.expect(work.get("state") == state, f"work is {work.get('state')}, not {state}")
        first, last, node = [run for run in self.runs if run[0] < self.truth["end"]][-1]
        if state != "failing":
            works = last > self.truth["end"] - SLACK
            self.expect(works == (state == "running"), "the work's log contradicts the kind")
        if work.get("state") == state == "running":
            self.expect(work["node"] == node, f"work runs on {node}, not {work['node']}")
            late = unix(work["since"]) - first
            self.expect(
                -SLACK < late and (late < SLACK or first < self.since + SLACK), "running since"
            )

    def causes(self, why):
        """Checks that `why` leads with the expected cause, invents none, and omits no fault."""
        causes = [(cause, set(nodes)) for one in self.truth["causes"] for cause, *nodes in one]
        found = list(filter(None, [why["cause"], why.get("trigger"), *why.get("also", [])]))

        def names(finding, cause, nodes):
            about = set(finding["about"])
            if finding["cause"] == "unknown":
                return cause in finding["candidates"] and about <= nodes
            return finding["cause"] == cause and about <= nodes

        for finding in found:
            said = f"{finding['cause']} {finding['about']} {finding['candidates'] or ''}"
            self.expect(any(names(finding, *cause) for cause in causes), f"names {said}")
            self.unknown += [said] * (finding["cause"] == "unknown")
        headline = causes[: len(self.truth["causes"][0])]
        is_quiet = not found and self.since and ("cold_start", set()) in headline
        self.expect(is_quiet or found and any(names(found[0], *it) for it in headline), "headline")
        dropped = {it["node"] for it in why["dropped_work"] if it["cause"] == "drain_limit"}
        self.expect(dropped == dict(causes).get("dropped", set()), f"dropped work on {dropped}")
        lengths = [it["workless_s"] for it in why["dropped_work"]]
        if self.truth["state"] == "running" and None in lengths:
            self.unknown.append("when dropped work resumed")
        faults = [cause for cause in causes if cause[0] not in ROUTINE]
        for cause, nodes in faults:
            named = {node for it in found if names(it, cause, nodes) for node in it["about"]}
            self.expect(cause == "dropped" or named == nodes, f"omits {cause} of {nodes - named}")
        is_whole = len(self.truth["running"]) == 3
        if faults or not is_whole:
            self.expect(not why["nothing_to_do"], "says that there is nothing to do")
        elif not self.unknown:
            self.expect(why["nothing_to_do"], f"a false alarm: {why['advice']}")

    def gap(self, gap):
        """Checks the reported time without work against the gaps in the work's log.

        The gap spans all that follow the mark, or any one of them if all were planned.
        """
        runs = [run for run in self.runs if run[0] < self.end]
        starts = [first for first, _, _ in runs[1:]] + [self.end]
        gaps = [(run[1], start) for run, start in zip(runs, starts, strict=False)]
        is_running = self.truth["state"] != "none" and gaps[-1][0] > self.end - 0.3
        gaps = [
            it for it in gaps[: -1 if is_running else None] if it[0] > self.truth["mark"] - SLACK
        ]
        if not gap:
            return self.expect(all(b - a < SLACK for a, b in gaps), "omits the gap")
        begin, end = unix(gap["from"]), unix(gap["to"]) if gap["to"] else self.end
        slack = SLACK * max(1, sum(a < end + SLACK and begin < b + SLACK for a, b in gaps))
        idle = end - begin - self.worked(begin, end)
        least, most = gap["min_s"], math.inf if gap["max_s"] is None else gap["max_s"]
        self.expect(least - slack < idle < most + slack, f"{idle:.2f} s without work, not {gap}")
        if all(b - a < SLACK for a, b in gaps) and end < self.truth["mark"]:
            return None  # the first start
        # No record shows when a killed process stopped working. A true bound is the right answer.
        width = most - least - self.unproven(gap["failures"])
        if width > WIDTH * slack / SLACK and self.has_end_of_work:
            self.unknown.append(f"the gap is {least:.2f} to {most:.2f} s")
        if self.truth["causes"][0][0][0] not in ROUTINE and gaps:
            gaps = [(gaps[0][0], gaps[-1][1])]
        reach = SLACK + (WIDTH if most == math.inf else most - least)
        # While the work keeps failing, the evidence can end in any phase of a run.
        is_open = self.truth["state"] == "failing"
        fits = [abs(a - begin) < reach and abs(b - end) < reach + 5 * is_open for a, b in gaps]
        self.expect(any(fits), f"the gaps are {[(a - begin, b - begin) for a, b in gaps]}: {gap}")
        failures = [
            at for at, _, _, what in self.lines if what == "failed" and at > self.truth["mark"]
        ]
        if failures and "delete_program" not in self.truth["steps"]:
            least, most = (sum(at < self.end + off for at in failures) for off in (-SLACK, 0))
            least *= gap["max_s"] is not None  # or else the failed leader's records may be missing
            self.expect(least <= gap["failures"] <= most, f"{most} failures: {gap}")
        return None

    def share(self, stats):
        """Checks the share of time with work that `stats` reports."""
        begin, end, shares = unix(stats["from"]), unix(stats["to"]), stats["availability"]
        least = shares["work"] * (end - begin)
        most = least + shares["unobserved"] * (end - begin)
        worked = self.worked(begin, end)
        slack = SLACK * (1 + sum(begin < first < end for first, _, _ in self.runs))
        self.expect(least - slack < worked < most + slack, f"worked {worked:.1f} s: {least:.1f}")
