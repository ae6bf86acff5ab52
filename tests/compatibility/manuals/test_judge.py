"""The judge finds where a program fares worse on this build than on its own release."""

from dataclasses import replace

import pytest
from judge import (
    EXIT_CODE,
    EXTRA_WRITE,
    LOST_WRITE,
    PAGES,
    STATUS,
    STOPPED_SHORT,
    Health,
    Outcome,
    baseline_faults,
    count_writes,
    differences,
)

HEALTHY = Health(passing=frozenset({"/leader", STATUS}))
SILENT = frozenset({"work_silent"})
# The member reports a condition, but nothing pages and every probe passes.
HARMLESS = replace(HEALTHY, conditions=SILENT)
BASELINE = Outcome(
    writes=count_writes(lines=["saved"], rows=["1"]),
    exit_codes={"program": {0}},
    moments={"idle": HEALTHY},
)


def aspects(baseline, candidate):
    return [difference.aspect for difference in differences(baseline, candidate)]


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, []),
        ({"writes": count_writes(["saved"], [])}, [LOST_WRITE]),
        ({"writes": count_writes(["saved", "saved"], ["1"])}, [EXTRA_WRITE]),
        ({"exit_codes": {"program": {0, 1}}}, [EXIT_CODE]),
        ({"exit_codes": {"program": set()}}, [EXIT_CODE]),
        ({"moments": {"idle": Health(frozenset({STATUS}))}}, ["/leader"]),
        ({"moments": {"idle": replace(HEALTHY, conditions=SILENT, pages=SILENT)}}, [PAGES]),
        ({"moments": {"idle": HARMLESS}}, []),
        ({"moments": {}, "stopped_short": "waited 120 s"}, [STOPPED_SHORT]),
    ],
)
def test_each_change_for_the_worse_is_found(change, expected):
    assert aspects(BASELINE, replace(BASELINE, **change)) == expected


def test_a_change_for_the_better_passes():
    paging = Health(frozenset(), SILENT, SILENT)
    worse = replace(BASELINE, exit_codes={"program": {143}}, moments={"idle": paging})
    assert aspects(worse, BASELINE) == []


def test_the_length_of_a_run_changes_no_writes():
    short = ["tick", "a works with fencing token 1"]
    assert count_writes(short, []) == count_writes([*short * 3, "a works with fencing token 2"], [])
    assert count_writes(short, []) != count_writes(["tick"], [])


def test_best_with_keeps_only_the_faults_of_both_samples():
    paging = Health(frozenset({STATUS}), SILENT, SILENT)
    assert paging.best_with(HEALTHY) == HEALTHY
    assert paging.best_with(paging) == paging


def test_a_baseline_must_do_its_work():
    assert not list(baseline_faults(BASELINE, ["saved", "row 1"]))
    assert list(baseline_faults(BASELINE, ["row 2"]))
    assert list(baseline_faults(replace(BASELINE, stopped_short="waited 120 s"), []))
