"""Decides whether `status`, `why` and the alerts give one verdict on health.

These three are the *views*. The verdict of `hustings status` is the reference. An unhealthy verdict
has a severity: `page` or the less urgent `ticket`.
"""

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Any, NamedTuple

LAG = 8  # seconds by which a view may trail: a sign of life, or a scrape and an evaluation
LINK_GRACE = 28  # seconds until a member reports a broken link: ten election timeouts
VERDICT = re.compile(r"(?m)^  (HEALTHY|DEGRADED|LEADERLESS|UNKNOWN)(?: \((page|ticket)\))?(.*)")

# These alerts sum up a past window or measure the host, so a healthy group may have them. One
# counts as a present problem only if `status` reports the condition that it maps to.
# With None, it never counts.
TRENDS = {
    "RaftAlarm": None,
    "RaftDriverLag": None,
    "RaftElectionsFail": None,
    "RaftJobMissed": "job_missed",
    "RaftJobRunLost": None,
    "RaftLeaderlessBudget": None,
    "RaftLeadershipFlaps": None,
    "RaftSlowDisk": "storage_slow",
    "RaftSlowFailover": None,
    "RaftTelemetryDropped": None,
}


class Sample(NamedTuple):
    """The views at one moment. The commands have no answer if no member runs."""

    at: float
    status: dict[str, Any] | None
    why: dict[str, Any] | None
    alerts: list[dict[str, str]]


class Health(NamedTuple):
    verdict: str
    severity: str | None = None
    problems: str = ""

    def __str__(self) -> str:
        return f"{self.verdict}{f' ({self.severity})' if self.severity else ''}{self.problems}"


def lasting_disagreements(samples: list[Sample]) -> list[str]:
    """The views are not read at one instant, so a pair must differ in every sample."""
    found = [dict(disagreements(sample)) for sample in samples]

    # No scrape can follow a verdict that changes every few seconds. The page for flapping covers it.
    alerts = {(it["alertname"], it["severity"]) for it in samples[-1].alerts}
    if is_flapping(samples) and ("RaftLeadershipFlaps", "page") in alerts:
        found[-1].pop("alerts", None)

    return [text for pair, text in found[-1].items() if all(pair in each for each in found)]


def time_to_agree(samples: list[Sample]) -> float:
    # `status` sees a broken link at once. Until the member reports it, the rules see only a lost
    # spare, whose page is then pending but far from firing.
    health = health_of(samples[-1].status)
    if health.severity == "ticket" and re.search("unreachable|other_leader", health.problems):
        return LINK_GRACE + LAG

    # The alert for flapping takes seven terms.
    return 4 * LAG if is_flapping(samples) else LAG


def is_flapping(samples: list[Sample]) -> bool:
    """Whether the verdict of `status` changed more than once."""
    verdicts = [health_of(sample.status) for sample in samples]
    return sum(earlier != later for earlier, later in pairwise(verdicts)) > 1


def disagreements(sample: Sample) -> Iterator[tuple[str, str]]:
    """Yields each view that differs from the verdict of `status`, and how."""
    health = health_of(sample.status)
    if sample.status:
        may_go_on = health.verdict == "healthy" or "may go on" in health.problems
        if may_go_on != (sample.status["exit"] == 0):
            yield "exit", f"status says {health}, and exits with {sample.status['exit']}"

    if sample.why:
        state = sample.why.get("state", {"status": "nothing"})
        said = Health(state["status"], state.get("severity"))
        if (said.verdict, said.severity) != (health.verdict, health.severity):
            yield "why", f"status says {health}, why says {said}"
        if health.verdict != "healthy" and sample.why.get("nothing_to_do"):
            yield "advice", f"status says {health}, why has nothing to do"

    present = [it for it in sample.alerts if is_present(it["alertname"], health)]
    if not alerts_fit(health, {it["severity"] for it in present}):
        names = sorted({f"{it['alertname']} ({it['severity']})" for it in present})
        yield "alerts", f"status says {health}, the alerts are {', '.join(names) or 'silent'}"


def health_of(status: dict[str, Any] | None) -> Health:
    if not status:
        return Health("leaderless", "page")
    if match := VERDICT.search(status["text"]):
        return Health(match[1].lower(), match[2], match[3])

    # Without an answer from any member, `status` prints no verdict.
    return Health("degraded" if status["exit"] else "healthy")


def is_present(alert: str, health: Health) -> bool:
    return alert not in TRENDS or TRENDS[alert] in re.findall(r"\w+", health.problems)


def alerts_fit(health: Health, severities: set[str]) -> bool:
    if health.verdict == "healthy":
        return not severities
    worst = "page" if "page" in severities else "ticket"
    return bool(severities) and health.severity in (None, worst)
