"""The judge of random incidents accepts true answers, and rejects each kind of wrong one.

`works(node, begin, end)` and `fails` build the work's log, in seconds. An act is a fault, as (kind,
member, begin, end). `period` is a time without work in an answer of `why`, with its lower and upper
bound. A *breach* is a false statement.
"""

from datetime import UTC, datetime
from typing import Any

import pytest
from draw import Plan, draw
from model import Model
from random_judge import inventions, judge
from truth import Truth

NOW = 100


def works(node: str, begin: int, end: int) -> str:
    ticks = (f"{tenth / 10} {node} 1 tick\n" for tenth in range(10 * begin, 10 * end))
    return f"{begin} {node} 1 start\n{''.join(ticks)}"


def fails(node: str, begin: int, end: int) -> str:
    return "".join(f"{at} {node} 1 start\n{at} {node} 1 failed\n" for at in range(begin, end))


def incident(log: str, *acts: tuple[str, str, int, int | None], way: str = "run") -> Truth:
    stored = {
        "plan": Plan(way, True, True, [], 60, False)._asdict(),
        "acts": [dict(zip(("kind", "node", "begin", "end"), act, strict=False)) for act in acts],
        "calm": 0,
        "end": NOW,
    }
    return Truth(stored, log)


def utc(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat()


def period(begin: int, end: int, least: float, most: float | None) -> dict[str, Any]:
    return {"from": utc(begin), "to": utc(end), "min_s": least, "max_s": most}


def finding(cause: str, about: str) -> dict[str, Any]:
    return {"cause": cause, "about": list(about), "candidates": []}


# The leader a is killed, which costs 3 s. Later the work fails on b for 20 s.
TRUTH = incident(
    works("a", 0, 10) + works("b", 13, 40) + fails("b", 40, 60) + works("b", 60, NOW),
    ("kill", "a", 10, 20),
    ("clock_step", "c", 15, None),
)
ANSWER: dict[str, Any] = {
    "state": {"at": utc(NOW), "status": "healthy", "silent_for_s": None},
    "cause": finding("work_failed", "b"),
    "gap": period(40, 60, 19, 20),
    "incidents": [period(10, 13, 2.5, 3) | finding("crash", "a")],
    "notes": ["the clock of c is 1 min ahead"],
    "nothing_to_do": False,
}


def test_a_true_answer_is_right() -> None:
    assert judge(TRUTH, ANSWER) == ("right", "work_failed b", [])


@pytest.mark.parametrize(
    ("change", "breach"),
    [
        ({"gap": period(40, 60, 1, 19)}, "truly 20.1 s"),
        ({"gap": period(39, 61, 21, None)}, "truly 20.1 s"),
        ({"gap": period(50, 60, 10, 10)}, "truly 20.1 s"),
        ({"gap": period(70, 90, 20, 20)}, "truly 0.0 s"),
        ({"gap": None}, "omits the outage 39.9"),
        ({"incidents": []}, "omits the outage 9.9"),
        ({"incidents": [period(10, 13, 1, 1) | finding("crash", "a")]}, "truly 3.1 s"),
        ({"incidents": [period(10, 13, 3, 3) | finding("cut", "a")]}, "invents cut"),
        ({"cause": finding("work_failed", "bc")}, "invents work_failed c"),
        ({"trigger": finding("crash", "b")}, "invents crash b"),
        ({"also": [finding("planned", "b")]}, "invents planned"),
        ({"stretches": [finding("no_quorum", "")]}, "invents no_quorum"),
        ({"nothing_to_do": True}, "nothing to do"),
        ({"notes": ["the clock of a is 1 min behind"]}, "a true clock"),
        ({"state": ANSWER["state"] | {"at": utc(30)}}, "the evidence ends"),
        ({"error": "no events"}, "no events"),
    ],
)
def test_a_false_statement_is_a_breach(change: dict[str, Any], breach: str) -> None:
    assert breach in "; ".join(judge(TRUTH, ANSWER | change).breaches)


@pytest.mark.parametrize(
    ("way", "cause", "at", "is_true"),
    [
        ("standby", "planned", 1, True),
        ("standby", "planned", 5, False),
        ("standby", "crash", 1, False),
        ("run", "planned", 1, False),
    ],
)
def test_a_standby_leader_may_hand_over_before_the_first_work(
    way: str, cause: str, at: int, is_true: bool
) -> None:
    truth = incident(works("a", 2, NOW), way=way)
    also = [finding(cause, "b") | {"at": utc(at)}]

    breaches = inventions(Model(truth), {"also": also})

    assert breaches == ([] if is_true else [f"`also` invents {cause} b"])


def test_the_cause_of_a_shorter_outage_is_wrong() -> None:
    assert judge(TRUTH, ANSWER | {"cause": finding("crash", "a")}).cause == "wrong"


def test_unknown_names_no_cause_even_with_the_right_candidate() -> None:
    unknown = finding("unknown", "b") | {"candidates": ["work_failed"]}
    assert judge(TRUTH, ANSWER | {"cause": unknown}).cause == "unknown"


@pytest.mark.parametrize(
    ("resumes", "causes"), [(30, {"work_failed"}), (16, {"crash", "work_failed"}), (14, {"crash"})]
)
def test_the_longer_of_two_blockers_is_the_cause(resumes: int, causes: set[str]) -> None:
    log = works("a", 0, 10) + fails("b", 13, resumes) + works("b", resumes, NOW)
    assert Model(incident(log, ("kill", "a", 10, None))).expected() == causes


def test_a_lost_quorum_comes_before_failing_work() -> None:
    log = works("a", 0, 10) + fails("a", 10, 12) + works("a", 30, NOW)
    truth = incident(log, ("freeze", "b", 12, 29), ("freeze", "c", 12, 29))
    assert Model(truth).expected() == {"no_quorum", "paused"}


def test_a_lost_follower_blocks_nothing() -> None:
    log = works("a", 0, 10) + fails("a", 10, 30) + works("a", 30, NOW)
    assert Model(incident(log, ("kill", "c", 9, None))).expected() == {"work_failed"}


def test_an_outage_that_goes_on_comes_before_a_longer_one() -> None:
    log = works("a", 0, 10) + fails("a", 10, 50) + works("a", 50, 95) + "95 a 1 hangs"
    assert Model(incident(log)).expected() == {"work_stalled"}


def test_an_application_that_is_down_everywhere_leaves_no_worker() -> None:
    log = "".join(f"0 {node} 1 up\n10 {node} 1 died\n" for node in "abc") + works("a", 0, 10)
    assert Model(incident(log, way="standby")).expected() == {"no_worker"}


def test_a_start_fails_only_while_the_disk_does() -> None:
    kills = [("kill", node, 10, 20) for node in "ab"]
    disks = [("disk_fails", "a", 15, 25), ("disk_fails", "b", 5, 15)]
    assert Model(incident(works("c", 0, NOW), *kills, *disks)).happened()["start_failed"] == {"a"}


def test_a_seed_repeats_its_incidents() -> None:
    assert draw(1, 0) == draw(1, 0) != draw(2, 0)
