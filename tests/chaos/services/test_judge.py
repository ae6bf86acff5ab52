"""The judge's bounds. The controls in __main__.py show its other rules on real faults."""

from judge import JOBS, Outage, Row, judge_conversation, judge_rows, stall_outages
from stalls import Stall


def broken_rules(due_times: list[int], *outages: Outage) -> set[str]:
    rows = [Row(job, due, 1, "first", written=due) for due in due_times for job in JOBS]
    return {it.rule for it in judge_rows(rows, list(outages), ended=due_times[-1])}


def test_no_due_time_may_be_missed_without_an_outage() -> None:
    assert broken_rules([0, 2, 4]) == set()
    assert broken_rules([0, 4]) == {"missed"}


def test_an_outage_excuses_only_its_own_due_times() -> None:
    outage = Outage(began=4, length_max=6, missed_until=8)
    assert broken_rules([0, 2, 10], outage) == set()
    assert broken_rules([0, 10], outage) == {"missed"}
    assert broken_rules([0, 2, 12], outage) == {"missed"}
    assert broken_rules([0, 2, 10], outage._replace(jobs=("chat",))) == {"missed", "gap"}


def test_an_outage_may_not_outlast_its_bound() -> None:
    assert broken_rules([0, 2, 14], Outage(began=4, length_max=6, missed_until=12)) == {"gap"}


def test_a_stall_excuses_only_a_loss_that_was_reported() -> None:
    reported = {job: [(4.0, 8.0)] for job in JOBS}
    assert broken_rules([0, 2, 10], *stall_outages(Stall(3, 9), reported)) == set()

    assert broken_rules([0, 2, 10], *stall_outages(Stall(3, 9), {})) == {"missed"}
    assert "missed" in broken_rules([0, 2, 10], *stall_outages(Stall(3, 4), reported))
    assert broken_rules([0, 2, 2, 10], *stall_outages(Stall(3, 9), reported)) == {"repeated"}


def test_each_chat_row_needs_its_answer() -> None:
    rows = [Row("chat", 2, 1, "first", written=2)]
    assert [it.rule for it in judge_conversation([["question-2"]], rows)] == ["answer lost"]
