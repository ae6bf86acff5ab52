"""Tests that account.py finds false reasons, wrong retries and broken orders, and nothing else.

Each test builds the log of a job that is due every 100 s. `judge` returns the violations as text,
so `not judge(...)` means that the history is correct. A log that ends with "step" is an attempt
that was cut off. The positional fields are:

- `Entry(due, attempt, outcome)`, a committed state of the job;
- `Record(id, action, at, due, result)`, an order;
- `Loss(first, last, reason)`, a range of lost due times;
- `Fault(name, began, ended, disturbed jobs)`.
"""

from collections.abc import Sequence

from account import Account, Answer
from evidence import Entry, Job, Line, Loss, Record
from judge import Fault

JOB = Job("job", 100, 0, 0)
CRASH = Fault("kill", 90, 290, ["job"], crashes=True)
DEPLOY = Fault("deploy", 90, 290, [])
EXTRA = Record("extra", "run", 150.5, 150.5, "succeeded")
PAUSE = [Record("pause", "pause", 90), Record("resume", "resume", 190)]


def attempt(
    time: float, event: str = "end", number: int = 1, due: float = 100, length: float = 1
) -> list[Line]:
    start = Line(time, "a", 0, 1, "job", due, number, "start")
    return [start, start._replace(time=time + length, event=event)]


def attempts(*events: str) -> list[Line]:
    """Returns consecutive attempts that end with these events. Each outlasts the drain limit."""
    each = [attempt(100 + 5 * at, event, at + 1, length=4) for at, event in enumerate(events)]
    return [line for lines in each for line in lines]


def judge(
    lines: list[Line],
    lost: str = "",
    orders: Sequence[Record] = (),
    entries: Sequence[Entry] = (),
    answers: Sequence[Answer] = (),
    fault: Fault = DEPLOY,
    job: Job = JOB,
) -> str:
    """Judges the due time 100, after the start for 200 was committed.

    `lost` is the reason for its loss that the table records, if any.
    """
    losses = (Loss(100, 100, lost),) if lost else ()
    last = Entry(200, 1, "running", at=210, next=300, lost=losses, orders=tuple(orders))
    table = [Entry(0, 0, "", next=100), *entries, last]
    answers = [*answers, *(Answer(it.id, "job", it.at, it) for it in orders)]
    return "\n".join(Account(job, lines, table, [fault], answers, drain_limit=3).violations())


def test_a_due_time_needs_a_success_or_a_reason() -> None:
    assert not judge(attempt(100))
    assert "no recorded reason" in judge([])
    assert "no recorded reason" in judge(attempt(100, "fail"))
    assert "no recorded reason" in judge(attempt(100), entries=[Entry(100, 1, "unknown")])
    assert "did not end" in judge(attempt(100, "step"), entries=[Entry(100, 1, "succeeded")])


def test_a_loss_stays_in_the_history() -> None:
    recorded = [Entry(0, 0, "", lost=(Loss(100, 100, "downtime"),))]
    assert not judge([], "downtime", entries=recorded, fault=CRASH)
    assert "forgotten" in judge([], entries=recorded, fault=CRASH)


def test_a_withdrawn_start_takes_its_loss_back() -> None:
    skipping = Entry(200, 1, "running", missed=1, lost=(Loss(100, 100, "delayed"),))
    entries = [skipping, Entry(0, 0, "", next=100)]
    assert not judge(attempt(205), entries=entries)
    assert "no recorded reason" in judge([], entries=entries)


def test_true_reasons_pass() -> None:
    assert not judge(attempts("fail", "fail", "fail"), "failed")
    assert not judge(attempts("step", "step", "step"), "crashed", fault=CRASH)
    assert not judge(attempts(*["step"] * 10), "planned_stop")
    assert not judge([], "downtime", fault=CRASH)
    assert not judge(attempt(0, due=0, length=205), "overrun")
    assert not judge(attempt(0, "fail", due=0) + attempt(205, number=2, due=0), "retrying")


def test_false_reasons_are_found() -> None:
    started = ["failed", "timed_out", "crashed", "planned_stop", "cancelled"]
    for reason in [*started, "paused", "overrun", "retrying", "downtime", "delayed", "unknown"]:
        assert "false reason" in judge([], reason)
        assert "false reason" in judge(attempts("step", "step", "step"), reason)

    assert "false reason" in judge(attempt(0, due=0, length=205), "retrying")
    assert "false reason" in judge(attempt(100, "step"), "downtime", fault=CRASH)
    assert "as certain" in judge(attempts("step", "step", "end"), "crashed", fault=CRASH)


def test_a_planned_stop_uses_no_default_attempt() -> None:
    lines = attempts("step", "step", "step", "end")
    stopped = Entry(100, 1, "interrupted", reason="planned_stop")
    assert not judge(lines, entries=[stopped, Entry(100, 4, "running", charged=1)])
    assert "charged" in judge(lines, entries=[stopped._replace(charged=1)])
    assert "charged" in judge(lines, entries=[Entry(100, 2, "running", charged=2)])
    assert "as crashed" in judge(lines, entries=[stopped._replace(reason="crashed")])
    assert "attempts left" in judge(attempts("step", "fail", "fail"), "failed")


def test_retries_last_as_long_as_declared() -> None:
    lines = attempts("fail", "fail", "fail", "fail")
    assert not judge(lines, "failed", job=JOB._replace(retry_for=15))
    assert "attempts left" in judge(lines, "failed", job=JOB._replace(retry_for=30))
    assert "failed 4 times" in judge(lines, "failed")


def test_forbidden_starts_are_found() -> None:
    assert "early" in judge(attempt(99))
    assert "without a cause" in judge(attempt(100, "step") + attempt(105, number=2))
    assert "committed success" in judge(
        attempts("end", "end"), entries=[Entry(100, 1, "succeeded")]
    )


def test_an_ordered_run_takes_effect_once() -> None:
    extra = attempt(151, due=EXTRA.due)
    lines = attempt(100) + extra
    assert not judge(lines, orders=[EXTRA])
    assert "nor ordered" in judge(lines)
    assert "did not end" in judge(attempt(100), orders=[EXTRA])
    assert "no result" in judge(lines, orders=[EXTRA._replace(result=None)])
    assert "false reason" in judge(lines, orders=[EXTRA._replace(result="failed")])
    assert "started twice" in judge(lines + attempt(160, due=EXTRA.due), orders=[EXTRA])
    assert "overlaps" in judge(attempt(100, length=60) + extra, orders=[EXTRA])


def test_an_answer_must_match_the_table() -> None:
    assert "not committed" in judge([], answers=[Answer("extra", "job", 151, EXTRA)])
    assert "refused" in judge([], orders=[EXTRA], answers=[Answer("extra", "job", 151, None)])
    assert "committed twice" in judge([], orders=[EXTRA, EXTRA._replace(at=160)])


def test_a_retry_repeats_only_a_loss() -> None:
    retry = Record("retry", "retry", 150, 100, "succeeded")
    lines = attempts("fail", "fail", "fail") + attempt(151)
    assert not judge(lines, "failed", [retry])
    assert "repeated a success" in judge(attempt(100) + attempt(151), orders=[retry])

    again = retry._replace(id="again", at=160)
    assert "repeated a success" in judge(lines + attempt(161), "failed", [retry, again])


def test_nothing_runs_after_a_cancel() -> None:
    cancel = [Record("cancel", "cancel", 104, 100, "cancelled")]
    assert not judge(attempts("step"), "cancelled", cancel)
    assert "after its cancel" in judge(attempts("step", "step"), "cancelled", cancel)
    assert "after its cancel" in judge(attempt(100, "step", length=9), "cancelled", cancel)


def test_only_an_ordered_run_starts_during_a_pause() -> None:
    assert not judge(attempt(151, due=EXTRA.due), "paused", [*PAUSE, EXTRA])
    assert "during the pause" in judge(attempt(100), orders=PAUSE)
    assert "during the pause" in judge([], orders=PAUSE, entries=[Entry(100, 1, "running", at=100)])
    assert "made up" in judge(attempt(191), orders=PAUSE)


def test_a_pause_stops_only_a_continuous_attempt() -> None:
    lines = attempt(80, due=0, length=30)
    assert not judge(lines, "paused", PAUSE)
    assert "during the pause" in judge(lines, orders=PAUSE, job=JOB._replace(period=0))
