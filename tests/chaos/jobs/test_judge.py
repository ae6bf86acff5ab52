"""Tests judge.py: it accepts a correct history, and finds each kind of violation.

The job is due every 10 s. `run(time, attempt)` logs an attempt for the due time 20 that starts at
`time` and ends 1 s later. `Entry(due, attempt, outcome)` is a committed state of the job. `judge`
returns the violations as text, so `not judge(...)` means that the history is correct.
"""

from collections.abc import Sequence

from evidence import Disk, Entry, Job, Line, Loss, committed
from judge import Fault, History, stall_fault
from stalls import Stall

# Both last from 19 to 29. Only the crash excuses a repeated or missed run.
CRASH = Fault("kill_leader", 19, 29, ["job"])
DEPLOY = Fault("deploy", 19, 29, [])


def line(time: float, event: str, attempt: int = 1, due: int = 20) -> Line:
    return Line(time, "a", 0, 1, "job", due, attempt, event)


def run(time: float, attempt: int = 1, due: int = 20) -> list[Line]:
    return [line(time, "start", attempt, due), line(time + 1, "end", attempt, due)]


def judge(
    lines: list[Line],
    entries: Sequence[Entry] = (),
    fault: Fault = CRASH,
    missed: int = 0,
    attempts: int = 2,
) -> str:
    """Judges the due time 20 of a job that has succeeded for 10 and 30."""
    lines = [*run(10, due=10), *lines, *run(30, due=30)]
    table = [Entry(10, 1, "succeeded"), *entries, Entry(30, 1, "succeeded", missed=missed)]
    return "\n".join(
        History(Job("job", 10, attempts, 0), lines, table, set(table), [fault]).violations()
    )


def test_correct_histories_pass() -> None:
    assert not judge(run(20), fault=DEPLOY)
    assert not judge(run(20) + run(25, 2))
    assert not judge([], missed=1)
    assert not judge([], [Entry(20, 1, "unknown", gave_up=20)], attempts=1)


def test_forbidden_starts_are_found() -> None:
    assert "2 times" in judge(run(20) + run(25))
    assert "after a committed success" in judge(run(20) + run(25, 2), [Entry(20, 1, "succeeded")])
    assert "beyond the limit" in judge(run(20) + run(25, 2), attempts=1)
    assert "early" in judge(run(19.999))
    assert "not on the schedule" in judge(run(21, due=21))
    assert "out of order" in judge(run(20, 2) + run(25, 1))
    assert "overlaps" in judge(run(20) + run(20.5, 2))


def test_lost_runs_are_found() -> None:
    assert "not retried" in judge([line(20, "start")])
    assert "not retried" in judge(run(20), [Entry(20, 1, "unknown")])
    assert "attempts left" in judge(run(20), [Entry(20, 1, "unknown", gave_up=20)])
    assert "gave up without a cause" in judge([line(20, "start"), line(25, "start", 2)])
    assert "did not end" in judge([line(20, "start")], [Entry(20, 1, "succeeded")])
    assert "1 never started, 0 counted" in judge([])
    assert "0 never started, 1 counted" in judge(run(20), missed=1)
    assert "not the newest" in judge([], [Entry(30, 1, "running", at=40, missed=1)], missed=1)


def test_the_run_for_downtime_may_follow_held_runs() -> None:
    held = [it._replace(time=it.time + 11) for it in run(20)]
    entries = [Entry(30, 1, "running", at=40, missed=1)]
    assert "not the newest" not in judge(held, entries, missed=1)


def test_a_clean_deploy_excuses_nothing() -> None:
    assert "skipped" in judge([], fault=DEPLOY, missed=1)
    assert "repeated" in judge(run(20) + run(25, 2), fault=DEPLOY)
    assert "gave up" in judge([line(20, "start")], fault=DEPLOY, attempts=1)


def test_a_stall_excuses_only_a_loss_that_was_recorded() -> None:
    stall = stall_fault(Stall(19, 29), ["job"])
    assert not judge([], fault=stall, missed=1)

    assert "skipped" in judge([], fault=stall_fault(Stall(11, 12), ["job"]), missed=1)
    assert "1 never started, 0 counted" in judge([], fault=stall)
    assert "overlaps" in judge(run(20) + run(20.5, 2), fault=stall)
    assert "committed success" in judge(run(20) + run(25, 2), [Entry(20, 1, "succeeded")], stall)


def test_a_due_time_that_a_fast_clock_skips_is_judged_apart() -> None:
    early = [it._replace(ahead=3700) for it in run(21, due=3620) + run(23, due=3640)]
    lines = [*run(10, due=10), *run(20), *early, *run(30, due=30)]

    def violations(skipped: int) -> list[str]:
        last = Entry(30, 1, "succeeded", missed=1, lost=(Loss(skipped, skipped, "delayed"),))
        table = [Entry(10, 1, "succeeded"), last]
        return History(Job("job", 10, 2, 0), lines, table, set(table), [CRASH]).violations()

    assert not violations(3630)
    assert violations(3620) == ["job: 10 to 30: 0 never started, 1 counted as missed"]


def test_an_empty_history_fails() -> None:
    assert History(Job("job", 10, 3, 0), [], [], set(), []).violations()


def test_a_commit_needs_two_disks_in_the_term_of_the_record() -> None:
    # The arguments are the member's term, the term and index of its record, and the job table.
    old = Disk(1, (1, 1), {})
    new = Disk(1, (1, 2), {"job": Entry(20, 1, "running")})
    assert committed([new, new, old]) == new.table
    assert not committed([new, old, old])
    assert not committed([new, new._replace(term=2), old])
