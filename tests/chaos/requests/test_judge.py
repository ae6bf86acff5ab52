"""The judge finds each kind of violation, and excuses only what a fault must break."""

import pytest
from judge import Call, Fault, Kind, Outcome, Row, measure, missed_targets, wrong_rows

ANSWER = "an answer of 9 words"


def write(text: str, began: float, turn: int | None, outcome: Outcome = Outcome.STORED) -> Call:
    return Call("a", text, began, 0, began + 0.1, began + 0.1, "n1", outcome, turn)


def stream(outcome: Outcome, turn: int | None = None, replica: str = "n1") -> Call:
    return Call("a", "why", 0, 9, 0.1, 20, replica, outcome, turn)


def chat(*texts: str) -> list[Row]:
    return [Row("a", turn, text, 1) for turn, text in enumerate(texts, 1)]


def misses(calls: list[Call], fault: Fault, slack: float = 0) -> list[str]:
    return [miss for it in measure(calls, [fault]) for miss in missed_targets(it, slack)]


@pytest.mark.parametrize(
    ("calls", "rows"),
    [
        ([write("x", 0, 1), write("y", 1, 2)], chat("x", "y")),
        ([write("x", 0, None, Outcome.FAILED)], chat("x")),
        ([write("x", 0, None, Outcome.FAILED)], []),
        ([stream(Outcome.STORED, 2)], chat("why", ANSWER)),
        ([stream(Outcome.OUTDATED)], chat("why", "no")),
    ],
)
def test_right_rows_pass(calls: list[Call], rows: list[Row]) -> None:
    assert list(wrong_rows(calls, rows)) == []


@pytest.mark.parametrize(
    ("calls", "rows", "problem"),
    [
        ([write("x", 0, 1)], [], "the stored turn is None"),
        ([write("x", 0, 1)], chat("x", "x"), "stored 2 times"),
        ([write("x", 0, None, Outcome.REFUSED)], chat("x"), "the stored turn is 1"),
        ([write("x", 0, 2), write("y", 1, 1)], chat("y", "x"), "is stored after"),
        ([], [Row("a", 2, "x", 1)], "the turns are not"),
        ([], [Row("a", 1, "x", 2), Row("b", 1, "y", 1)], "a former leader"),
        ([stream(Outcome.STORED, 3)], chat("why", "no", ANSWER), "an outdated answer"),
        ([stream(Outcome.STORED, 2)], chat("why"), "the stored turn is None"),
        ([stream(Outcome.OUTDATED)], chat("why"), "a good answer"),
        ([stream(Outcome.CUT_OFF)], [], "the question is lost"),
    ],
)
def test_a_wrong_row_is_found(calls: list[Call], rows: list[Row], problem: str) -> None:
    [found] = wrong_rows(calls, rows)
    assert problem in found


@pytest.mark.parametrize(
    ("kind", "call", "is_excused"),
    [
        (Kind.KILL, write("x", 4.95, None, Outcome.FAILED), True),
        (Kind.KILL, write("x", 5.2, None, Outcome.FAILED), False),
        (Kind.KILL, write("x", 4.95, None, Outcome.REFUSED), False),
        (Kind.KILL, stream(Outcome.CUT_OFF, replica="n0"), True),
        (Kind.KILL, stream(Outcome.CUT_OFF, replica="n1"), False),
        (Kind.SILENCE, write("x", 5, None, Outcome.FAILED), True),
        (Kind.SILENCE, stream(Outcome.CUT_OFF, replica="n0"), False),
        (Kind.DEPLOY, write("x", 4.95, None, Outcome.FAILED), False),
    ],
)
def test_only_a_call_on_the_broken_leader_may_fail(
    kind: Kind, call: Call, is_excused: bool
) -> None:
    found = misses([call, write("y", 6, 1)], Fault(kind, "n0", 5, 5.1), slack=100)
    assert len(found) == (0 if is_excused else 1)


def test_slack_applies_to_a_wait() -> None:
    slow = Call("a", "x", 0, 0, 1, 1, "n1", Outcome.STORED, 1)
    fault = Fault(Kind.TRANSFER, "n0", 0, 1)
    assert misses([slow], fault) and not misses([slow], fault, slack=1)


def test_a_silence_lasts_until_a_later_write_succeeds() -> None:
    fault = Fault(Kind.SILENCE, "n0", 5, 6)
    assert misses([write("x", 0, 1), write("y", 13, 2)], fault)
    assert not misses([write("x", 0, 1), write("y", 11, 2)], fault)
