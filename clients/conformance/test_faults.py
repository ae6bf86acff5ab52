"""A few faults of each family, and the proof that the judge of `faults.py` can fail."""

import pytest

from faults import run_cluster
from harness import DRIVERS, wait_until
from judge import Fault, Line, judge
from stalls import Stall, measuring_stalls

# The short suite shares the machine with builds. `faults.py` checks the times more closely.
SLACK = 4.0


@pytest.mark.parametrize(
    ("seed", "client", "kinds"),
    [
        (1, "node", ["kill_holder_with_child", "cut_off"]),
        (2, "python", ["recycle_worker", "freeze_both"]),
        (3, "blocking", ["transfer", "kill_both"]),
    ],
)
def test_work_survives_faults(seed, client, kinds):
    _, _, verdict, logs = run_cluster(seed, kinds, [client], SLACK)
    assert not verdict.violations, logs
    assert len(verdict.resumed) == len(kinds) < verdict.fences


@pytest.mark.parametrize(
    ("broken", "kind", "violation"),
    [
        ("lease", "freeze_member", "overlap"),
        pytest.param("fence", "kill_holder", "two holders", marks=pytest.mark.long),
        pytest.param("release", "fail_work", "slow", marks=pytest.mark.long),
    ],
)
def test_the_judge_catches_a_broken_client(broken, kind, violation):
    environment = {"NODE_OPTIONS": f'--require "{DRIVERS / "break_node.cjs"}"', "BREAK": broken}
    _, _, verdict, _ = run_cluster(1, [kind], ["node"], environment=environment)
    assert any(it.startswith(violation) for it in verdict.violations), verdict.violations


def writes(fence, start, end):
    """Returns a write every 20 ms from second `start` to `end`, by one process with that fence."""
    return [Line(tick / 50, 100 + fence, fence, "write") for tick in range(50 * start, 50 * end)]


def verdict_on(log, rows, faults=(), stalls=()):
    """Returns the kinds of violation. `rows` are the writes of `log` that the table accepted."""
    return [violation.split(":")[0] for violation in judge(log, rows, faults, stalls).violations]


def test_the_judge_excuses_only_a_stalled_process_whose_late_write_was_refused():
    # Fence 1 is silent from second 1, its successor begins at 2, and fence 1 writes again from 3.
    rows, late = writes(1, 0, 1) + writes(2, 2, 6), writes(1, 3, 5)
    assert verdict_on(rows + late[:1], rows) == []
    assert verdict_on(rows + late[:1], rows + late[:1]) == ["fence"]

    # Fence 1 goes on for 2 s after its stall, or does not stall and writes until second 2.08.
    assert verdict_on(rows + late, rows) == ["overlap"]
    assert verdict_on(rows + writes(1, 1, 3)[:55], rows) == ["overlap"]

    # A second process, 999, uses fence 2.
    assert verdict_on([*rows, Line(4.001, 999, 2, "step")], rows) == ["two holders"]


def test_the_judge_wants_work_to_resume_and_a_short_pause_to_cost_nothing():
    # Fence 2 takes over after a gap of 1 s, and is never replaced. A Fault has its kind, start and
    # end, the fence before it, what must become of the holder, and the time limit.
    rows = writes(1, 0, 1) + writes(2, 2, 6)
    assert verdict_on(rows, rows, [Fault("kill", 1, 5, 1, "replaced", 1.1)]) == []
    assert verdict_on(rows, rows, [Fault("kill", 1, 5, 1, "replaced", 0.9)]) == ["slow"]
    assert verdict_on(rows, rows, [Fault("kill", 3, 5, 2, "replaced", 9)]) == ["slow"]
    assert verdict_on(rows, rows, [Fault("pause", 1, 5, 1, "kept", 9)]) == ["needless"]


def test_a_stall_of_the_machine_excuses_a_delay_but_no_overlap():
    rows, slow = writes(1, 0, 1) + writes(2, 2, 6), [Fault("kill", 1, 5, 1, "replaced", 0.5)]
    assert verdict_on(rows, rows, slow, [Stall(1, 2)]) == []
    assert verdict_on(rows, rows, slow, [Stall(5, 6)]) == ["slow"]
    assert verdict_on(rows + writes(1, 1, 3)[:55], rows, slow, [Stall(1, 3)]) == ["overlap"]


def test_only_a_late_wake_up_is_measured_as_a_stall(tmp_path):
    readings = iter([0, 0.25, 0.25, 3])
    with measuring_stalls(tmp_path, lambda: next(readings, 3)) as stalls:
        wait_until(lambda: stalls, "a stall is measured")
    assert stalls == [Stall(0.25, 3)]
