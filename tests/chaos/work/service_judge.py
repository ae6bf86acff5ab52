"""Judges `why` and `status` against the truth of an incident of the reference workload.

That workload is service.py. service_draw.py lists the right causes of each incident. A *breach* is
a false statement, such as "nothing to do" after a lost run. A *control* is a harmless incident,
such as a clean deploy, which must raise no alarm.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Any

from agreement import Sample, health_of
from random_judge import Verdict
from service_truth import ServiceTruth


def judge_why(truth: ServiceTruth, why: dict[str, Any], has_all_journals: bool) -> Verdict:
    if "error" in why:
        return Verdict("wrong", "no answer", [why["error"].strip()])

    headline = why["cause"] or {"cause": "cold_start", "about": []}
    cause = headline["cause"]
    if cause == "job_lost":
        cause += f":{main_reason(why)}"
    said = f"{cause} {''.join(headline['about'])}"
    breaches = list(false_statements(truth, why))
    if cause == "unknown":
        return Verdict("unknown", f"{said} {headline['candidates']}", breaches)

    causes = truth.kind.causes.split()
    if not has_all_journals:
        causes += truth.kind.seen_by_peers.split()
    is_right = cause in causes and set(headline["about"]) <= truth.culprits
    return Verdict("right" if is_right else "wrong", said, breaches)


def main_reason(why: dict[str, Any]) -> str:
    counts: Counter[str] = Counter()
    for loss in why["state"]["jobs"]["lost"]:
        counts[loss["reason"]] += loss["count"]
    return max(counts, key=counts.__getitem__, default="none")


def false_statements(truth: ServiceTruth, why: dict[str, Any]) -> Iterator[str]:
    if truth.harm() and why["nothing_to_do"]:
        yield "nothing to do after a lost run or an outage"
    if truth.is_broken() and why["state"]["status"] == "healthy":
        yield "healthy while the fault lasts"
    is_clean = truth.kind.effect == "control" and not (truth.harm() or truth.has_cut_off_run())
    if is_clean and not why["nothing_to_do"]:
        yield f"a false alarm: {why['advice']}"

    trigger = why.get("trigger") or {}
    if trigger.get("cause") == "planned" and not truth.began_with_handover():
        yield "says that it began with the operator, who came later"


def false_views(truth: ServiceTruth, sample: Sample) -> Iterator[str]:
    """Views that agree can all be wrong."""
    health = health_of(sample.status)
    if truth.is_broken() and health.verdict == "healthy":
        yield "status is healthy while the fault lasts"

    if truth.kind.effect == "control":
        if truth.pages:
            yield f"a clean deploy paged: {', '.join(truth.pages)}"
        if truth.harm():
            yield "a clean deploy did harm"
        if health.verdict != "healthy":
            yield f"status says {health} after a clean deploy"
