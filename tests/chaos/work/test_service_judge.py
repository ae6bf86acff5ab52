"""Tests service_judge.py: it finds harm in the work's log, and rejects answers that deny it.

A line of the log has a time, a member, JOB@DUE and an event. Each incident is read at second 100,
and has a restart from 70 to 75. A gap above 2 s is an outage, or above 4 s at that restart. A
*breach* is a false statement in an answer.
"""

import random
from collections.abc import Container
from typing import Any

import pytest
from agreement import Sample
from random_judge import Verdict
from random_run import DECK, deal, tally
from random_score import Score
from service_draw import KINDS, ServicePlan, draw_service
from service_judge import false_views, judge_why
from service_truth import ServiceTruth

NOW = 100
HEALTHY = Sample(NOW, {"text": "  HEALTHY", "exit": 0}, None, [])


def log(idle: Container[int] = (), missed: Container[int] = ()) -> str:
    """Returns a healthy log without the consumer's `idle` seconds and the `missed` runs."""
    lines = [f"{at} a consumer@0 done\n" for at in range(NOW) if at not in idle]
    lines += [f"{at} a frequent@{at} done\n" for at in range(0, NOW, 2) if at not in missed]
    return "".join(lines)


def incident(kind: str, written: str, *pages: str) -> ServiceTruth:
    stored = {
        "plan": draw_service(random.Random(0), kind)._asdict(),
        "acts": [{"kind": "restart", "node": "a", "begin": 70, "end": 75}],
        "roles": dict(zip("LFG", "abc", strict=True)),
        "calm": 10,
        "readings": {"fault": {"end": NOW}},
        "pages": pages,
    }
    return ServiceTruth(stored, written, "fault")


def answer(cause: str, about: str = "a", **changes: Any) -> dict[str, Any]:
    finding = {"cause": cause, "about": list(about), "candidates": []}
    why = {"cause": finding, "state": {"status": "degraded"}, "nothing_to_do": False, "advice": ""}
    return why | changes


HANG = incident("consumer_hangs", log(idle=range(60, NOW)))


@pytest.mark.parametrize(
    ("written", "harm"),
    [
        (log(), []),
        (log(idle=[20, 21]), ["an outage of 3.0 s"]),
        (log(idle=[71, 72]), []),
        (log(idle=range(71, 75)), ["an outage of 5.0 s"]),
        (log(missed=[20]), ["1 lost of frequent"]),
        (log(missed=[20]) + "24 b frequent@20 done", []),
        (log(missed=[98]), []),
        (log() + "20 a nightly@20 start", ["1 lost of nightly"]),
        (log() + "20 a nightly@20 start\n40 b nightly@20 done", []),
        (log() + "20 a nightly@20 start\n97 b nightly@20 start", []),
        (log() + "20 a nightly@20 start\n120 b nightly@20 done", ["1 lost of nightly"]),
    ],
    ids=lambda it: it[-24:] if isinstance(it, str) else None,
)
def test_nothing_to_do_is_a_breach_after_harm(written: str, harm: list[str]) -> None:
    truth = incident("deploy_loses_run", written)
    assert truth.harm() == harm
    assert len(judge_why(truth, answer("planned", nothing_to_do=True), True).breaches) == len(harm)


@pytest.mark.parametrize(
    ("why", "cause", "breaches"),
    [
        (answer("work_silent"), "right", 0),
        (answer("work_silent", "b"), "wrong", 0),
        (answer("planned"), "wrong", 0),
        (answer("unknown"), "unknown", 0),
        (answer("work_silent", state={"status": "healthy"}), "right", 1),
        (answer("work_silent", trigger={"cause": "planned"}), "right", 1),
        ({"error": "no events"}, "wrong", 1),
    ],
)
def test_answers_about_a_hang(why: dict[str, Any], cause: str, breaches: int) -> None:
    verdict = judge_why(HANG, why, True)
    assert (verdict.cause, len(verdict.breaches)) == (cause, breaches)


@pytest.mark.parametrize(("reason", "cause"), [("overrun", "right"), ("downtime", "wrong")])
def test_a_loss_needs_its_reason(reason: str, cause: str) -> None:
    lost = [{"reason": "overrun", "count": 1}, {"reason": reason, "count": 5}]
    why = answer("job_lost", state={"status": "degraded", "jobs": {"lost": lost}})
    assert judge_why(incident("job_overruns", log()), why, True).cause == cause


def test_only_its_own_journal_must_show_why_a_member_cannot_start() -> None:
    truth = incident("invalid_setting", log())
    assert judge_why(truth, answer("planned", "b"), has_all_journals=False).cause == "right"
    assert judge_why(truth, answer("planned", "b"), has_all_journals=True).cause == "wrong"


def test_status_must_show_a_lasting_fault() -> None:
    assert list(false_views(HANG, HEALTHY))
    assert list(false_views(incident("dead_disk", log()), HEALTHY))
    assert list(false_views(incident("job_overruns", log(missed=range(20, NOW, 4))), HEALTHY))


def test_a_clean_deploy_must_be_quiet() -> None:
    clean = incident("clean_deploy", log())
    assert not list(false_views(clean, HEALTHY))
    assert list(false_views(clean, HEALTHY._replace(status={"text": "  DEGRADED", "exit": 0})))
    assert list(false_views(incident("clean_deploy", log(), "RaftNoSpare"), HEALTHY))
    assert list(false_views(incident("clean_deploy", log(missed=[70])), HEALTHY))
    assert judge_why(clean, answer("planned"), True).breaches


@pytest.mark.parametrize(
    ("nightly", "false_alarms"),
    [
        ("68 a nightly@68 start\n76 b nightly@68 start\n82 b nightly@68 done", 0),
        ("60 a nightly@60 start\n66 a nightly@60 done", 1),
    ],
    ids=["cut off", "finished"],
)
def test_advice_is_no_false_alarm_if_a_deploy_cut_off_a_run(nightly, false_alarms) -> None:
    truth = incident("deploy_at_night", log() + nightly)
    assert len(judge_why(truth, answer("planned"), True).breaches) == false_alarms


def test_a_fault_without_effect_is_not_scored() -> None:
    assert not HANG.flaw()
    assert incident("consumer_hangs", log(idle=range(20, 30))).flaw()
    assert incident("deploy_loses_run", log()).flaw()


def scored(cause: str, *breaches: str, family: str = "workload") -> Score:
    return Score(family, "", {"live": Verdict(cause, "", list(breaches))}, [], [])


def test_the_tally_counts_each_kind_of_miss_in_its_rows() -> None:
    counts = tally(
        [
            scored("wrong"),
            scored("right", "nothing to do", family="controls"),
            scored("right")._replace(disagreements=["why says healthy"]),
        ]
    )
    assert +counts["total"] == {"right": 2, "wrong": 1, "breach": 1, "disagree": 1}
    assert +counts["controls"] == {"right": 1, "breach": 1}


def test_a_seed_repeats_its_deck_which_has_every_kind() -> None:
    plans = list(deal(len(DECK), 1, []))
    assert plans == list(deal(len(DECK), 1, [])) != list(deal(len(DECK), 2, []))
    assert {plan.kind for plan in plans if isinstance(plan, ServicePlan)} == set(KINDS)
