"""Tests agreement.py, which compares the verdicts of `status`, `why` and the alerts."""

import re

import pytest
from agreement import LAG, TRENDS, Sample, lasting_disagreements, time_to_agree
from prometheus import RULES, shorten_delays

# Each is the verdict that `hustings status` prints, and its exit code.
HEALTHY = ("HEALTHY", 0)
STALLED = ("DEGRADED (page): work_stalled; a rollout must wait", 1)
MISSED = ("DEGRADED (ticket): job_missed; a rollout may go on", 0)
PAUSED = ("DEGRADED (ticket): job_paused; a rollout may go on", 0)


def sample(status: tuple[str, int], why: str, *alerts: str, advises: bool = True) -> Sample:
    """`why` is "STATUS SEVERITY", and each alert is "NAME SEVERITY"."""
    return Sample(
        0,
        {"text": f"demo/main: a leads term 1\n  {status[0]}\n", "exit": status[1]},
        {
            "state": dict(zip(("status", "severity"), why.split(), strict=False)),
            "nothing_to_do": not advises,
        },
        [dict(zip(("alertname", "severity"), alert.split(), strict=False)) for alert in alerts],
    )


@pytest.mark.parametrize(
    "views",
    [
        sample(HEALTHY, "healthy", advises=False),
        sample(HEALTHY, "healthy", "RaftJobMissed ticket", "RaftLeadershipFlaps page"),
        sample(STALLED, "degraded page", "Any page", "Other ticket"),
        sample(MISSED, "degraded ticket", "RaftJobMissed ticket"),
        Sample(0, None, None, [{"alertname": "RaftNoLeader", "severity": "page"}]),
    ],
)
def test_one_verdict_is_agreement(views: Sample) -> None:
    assert lasting_disagreements([views]) == []


@pytest.mark.parametrize(
    ("views", "difference"),
    [
        (sample(HEALTHY, "degraded page"), "why says degraded"),
        (sample(HEALTHY, "unknown"), "why says unknown"),
        (sample(HEALTHY, "healthy", "Any ticket"), "the alerts are Any"),
        (sample(("HEALTHY", 1), "healthy"), "exits with 1"),
        (sample((STALLED[0], 0), "degraded page", "Any page"), "exits with 0"),
        (sample(STALLED, "healthy", "Any page"), "why says healthy"),
        (sample(STALLED, "degraded ticket", "Any page"), "why says degraded (ticket)"),
        (sample(STALLED, "degraded page", "Any page", advises=False), "nothing to do"),
        (sample(STALLED, "degraded page"), "are silent"),
        (sample(STALLED, "degraded page", "RaftLeadershipFlaps page"), "are silent"),
        (sample(STALLED, "degraded page", "Any ticket"), "Any (ticket)"),
        (sample(MISSED, "degraded ticket", "Any page"), "Any (page)"),
        (sample(PAUSED, "degraded ticket", "RaftJobMissed ticket"), "are silent"),
        (Sample(0, None, None, []), "are silent"),
    ],
)
def test_each_difference_is_found(views: Sample, difference: str) -> None:
    [found] = lasting_disagreements([views, views])
    assert difference in found


def test_a_view_may_trail() -> None:
    early = sample(STALLED, "healthy")
    [found] = lasting_disagreements([early, sample(STALLED, "degraded page")])
    assert "are silent" in found


def test_the_page_for_flapping_covers_only_a_verdict_that_keeps_changing() -> None:
    def differences(statuses: list[tuple[str, int]], *alerts: str) -> list[str]:
        return lasting_disagreements([sample(it, "degraded ticket", *alerts) for it in statuses])

    assert not differences([MISSED, STALLED, MISSED], "RaftLeadershipFlaps page")
    assert differences([MISSED, STALLED, MISSED])
    assert differences([STALLED, MISSED, MISSED], "RaftLeadershipFlaps page")


def test_only_delays_are_shortened() -> None:
    rule = "  expr: rate(x[10m]) > 6 and age > {} # seconds\n  for: {}\n"
    assert shorten_delays(rule.format(30, "1m30s")) == rule.format(6, "18000ms")


def test_each_trend_is_a_shipped_alert() -> None:
    assert set(TRENDS) <= set(re.findall(r"alert: (\w+)", RULES.read_text()))


def test_a_page_for_a_broken_link_gets_time_to_clear_but_is_not_excused() -> None:
    link = sample(("DEGRADED (ticket): unreachable", 1), "degraded ticket", "RaftNoSpare page")
    down = sample(("DEGRADED (page): unreachable", 1), "degraded page")

    assert time_to_agree([link]) > time_to_agree([down]) == LAG
    assert lasting_disagreements([link])
