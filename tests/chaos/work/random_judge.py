"""Compares one answer of `why --json` with the truth of a random incident.

The verdict has two parts: whether the headline names an expected cause (model.py), and the
*breaches*, which are false statements such as an invented fault or wrong bounds on a gap.
"""

import math
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from draw import STANDBY
from judge import unix
from model import Model
from truth import OUTAGE, Gap, Truth

SIGN_OF_LIFE = 5  # seconds by which the evidence of a running member may lag
WRONG_CLOCK = re.compile(r"\b(?:clock of|clocks differ on) ([abc])\b|\b([abc])'s clock (?:is|was)")


class Verdict(NamedTuple):
    cause: str  # right, unknown or wrong
    said: str
    breaches: list[str]


class Claim(NamedTuple):
    """A period of the answer, and its bounds on the time without work."""

    begin: float
    end: float
    least: float
    most: float


def judge(truth: Truth, why: dict[str, Any], witnesses: str = "abc") -> Verdict:
    """`witnesses` are the members whose records the reading had."""
    if "error" in why:
        return Verdict("wrong", "no answer", [why["error"].strip()])

    model = Model(truth)
    breaches = [*inventions(model, why), *bad_advice(truth, why)]

    # Without a majority of true clocks, a reading may use either time.
    shifts = [0]
    if len(witnesses) < 3 and truth.wrong_clocks() & set(witnesses):
        shifts.append(truth.plan.clock_ahead)
    else:
        breaches += false_clocks(truth, why)
    fewest = min((list(false_gaps(truth, why, shift)) for shift in shifts), key=len)
    breaches += fewest

    headline = why["cause"] or {"cause": "cold_start", "about": []}
    said = f"{headline['cause']} {''.join(headline['about'])}"
    if headline["cause"] == "unknown":
        return Verdict("unknown", f"{said} {headline['candidates']}", breaches)
    return Verdict("right" if headline["cause"] in model.expected() else "wrong", said, breaches)


def inventions(model: Model, why: dict[str, Any]) -> list[str]:
    happened = model.happened()
    findings = [(key, why.get(key)) for key in ("cause", "trigger")]
    findings += [(key, it) for key in ("also", "stretches", "incidents") for it in why.get(key, [])]

    invented = set()
    for key, finding in findings:
        if not finding or finding["cause"] in (None, "unknown"):
            continue
        if is_start_up_handover(model.truth, finding):
            continue

        cause = finding["cause"]
        # One end of a link can be several members, as "a and b".
        about = {node for entry in finding["about"] for node in entry.split(" and ")}
        if cause not in happened or about - happened[cause]:
            innocent = "".join(sorted(about - happened.get(cause, set())))
            invented.add(f"`{key}` invents {cause} {innocent}")
    return sorted(invented)


def is_start_up_handover(truth: Truth, finding: dict[str, Any]) -> bool:
    """The first leader hands over, with no fault staged, if its application is slow to connect."""
    if finding["cause"] != "planned" or truth.plan.way not in STANDBY or not finding.get("at"):
        return False
    return bool(unix(finding["at"]) < truth.first_work)


def bad_advice(truth: Truth, why: dict[str, Any]) -> Iterator[str]:
    if truth.outages() and why["nothing_to_do"]:
        yield "nothing to do after an outage"


def false_clocks(truth: Truth, why: dict[str, Any]) -> Iterator[str]:
    for note in why["notes"]:
        named = {"".join(match) for match in WRONG_CLOCK.findall(note)}
        if named - truth.wrong_clocks():
            yield f"blames a true clock: {note}"


def false_gaps(truth: Truth, why: dict[str, Any], shift: float) -> Iterator[str]:
    # An answer is held to the end of its evidence, which must be recent unless it says otherwise.
    now = unix(why["state"]["at"]) - shift
    is_stale = now < truth.end - SIGN_OF_LIFE - truth.slack and not why["state"]["silent_for_s"]
    if is_stale and why["state"]["status"] != "stopped" or now > truth.end + truth.slack:
        yield f"the evidence ends {now - truth.end:+.1f} s from the reading"

    claims = []
    for period in filter(None, [why.get("gap"), *why.get("incidents", [])]):
        # A fault that cost no work has no bounds.
        if period["min_s"] is None or period["max_s"] == 0:
            continue
        end = unix(period["to"]) - shift if period["to"] else now
        most = math.inf if period["max_s"] is None else period["max_s"]
        claims.append(Claim(unix(period["from"]) - shift, end, period["min_s"], most))

    gaps = [Gap(gap.begin, min(gap.end, now)) for gap in truth.gaps if gap.begin < now]
    for gap in gaps:
        if gap.length > OUTAGE + truth.period and not any(touches(it, gap) for it in claims):
            yield f"omits the outage {truth.span(*gap)}"
    for claim in claims:
        yield from false_bounds(truth, claim, claims, gaps)


def false_bounds(truth: Truth, claim: Claim, claims: list[Claim], gaps: list[Gap]) -> Iterator[str]:
    own = [gap for gap in gaps if touches(claim, gap)]
    idle = sum(gap.length for gap in own)
    slack = truth.slack * max(1, len(own))
    before_work = max(0, min(claim.end, truth.first_work) - claim.begin)

    # An answer may divide a true gap among incidents. Together they must account for it.
    parts = [it for it in claims if it is claim or any(touches(it, gap) for gap in own)]
    if claim.least > idle + before_work + slack or idle > sum(it.most for it in parts) + slack:
        bounds = f"{claim.least:.1f} to {claim.most:.1f} s"
        yield f"says {bounds} for {truth.span(claim.begin, claim.end)}, truly {idle:.1f} s"


def touches(claim: Claim, gap: Gap) -> bool:
    return claim.begin <= gap.end and gap.begin <= claim.end
