"""Tests judge.py: it accepts a true report, and names each way in which one can be false."""

from collections.abc import Iterator
from typing import Any

from judge import AGENT, MODEL, TOOL, Call, Evidence, Judge

LEADER = "ledger/main/7"
# The fields are: input tokens (the call's id), output tokens, is_first, run, pid, term and job.
# FIRST and SECOND are one run of the leader's job, and UNRELATED comes from an HTTP request.
FIRST = Call(1000, 1, True, "work", 1, 7, "report")
SECOND = Call(1100, 2, False, "work", 1, 7, "report")
UNRELATED = Call(1200, 3, True, "http", 1, None, None)
LEDGER = [FIRST, SECOND, UNRELATED]

# All three calls were exported, in the traces "a" and "b". Trace "a" has the tool call.
CLEAN = Judge(
    LEDGER, Evidence({1000: {"a"}, 1100: {"a"}, 1200: {"b"}}, set(), ["a"]), had_kills=False
)
# A kill has lost SECOND, and left trace "a" with a span whose parent is missing.
KILLED = Judge(LEDGER, Evidence({1000: {"a"}, 1200: {"b"}}, {"a"}, ["a"]), had_kills=True)


def row(calls: list[Call], lower_bound: bool = False) -> dict[str, Any]:
    return {
        "input_tokens": sum(it.input_tokens for it in calls),
        "output_tokens": sum(it.output_tokens for it in calls),
        "lower_bound": lower_bound,
    }


def costs(led: list[Call], others: list[Call], lower_bound: bool = False) -> dict[str, Any]:
    """Returns a report that gives the calls `led` to the leader, and `others` to no leader."""
    rows = [{"name": LEADER, **row(led, lower_bound)}, {"name": None, **row(others)}]
    return {"by": "leader", "rows": rows, "total": row(led + others, lower_bound)}


def rules(violations: Iterator[str]) -> set[str]:
    return {it.partition(":")[0] for it in violations}


def test_without_kills_costs_equal_the_ledger() -> None:
    assert not rules(CLEAN.costs(costs([FIRST, SECOND], [UNRELATED])))
    assert rules(CLEAN.costs(costs([FIRST], [UNRELATED]))) == {"wrong sum"}
    assert rules(CLEAN.costs(costs([FIRST, SECOND] * 2, [UNRELATED]))) == {"above the ledger"}
    assert rules(CLEAN.costs(costs([FIRST, SECOND], [UNRELATED], True))) == {"loss invented"}


def test_an_unrelated_call_belongs_to_no_leader() -> None:
    assert rules(CLEAN.costs(costs(LEDGER, []))) == {"above the ledger", "wrong sum"}


def test_a_visible_loss_must_be_marked() -> None:
    assert not rules(KILLED.costs(costs([FIRST], [UNRELATED], True)))
    assert rules(KILLED.costs(costs([FIRST], [UNRELATED]))) == {"loss not marked"}


def test_a_reported_crash_shows_a_loss_without_a_broken_trace() -> None:
    report = costs([FIRST], [UNRELATED])
    evidence = KILLED.evidence._replace(broken=set())
    assert not rules(Judge(LEDGER, evidence, had_kills=True).costs(report))

    evidence = evidence._replace(crashed={LEADER})
    assert rules(Judge(LEDGER, evidence, had_kills=True).costs(report)) == {"loss not marked"}


def test_a_lower_bound_still_includes_every_exported_call() -> None:
    assert rules(KILLED.costs(costs([], [UNRELATED], True))) == {"wrong sum"}


def test_a_request_names_the_job_of_its_calls() -> None:
    act = {"kind": "model", "input_tokens": 1000, "election": LEADER, "job": "report"}
    report = {"trace": "a", "total": row([FIRST], True), "acts": [act]}
    assert not rules(KILLED.request("a", report))
    assert rules(KILLED.request("b", report)) == {"wrong trace"}

    act["job"] = None
    assert rules(KILLED.request("a", report)) == {"misattributed"}


def test_a_graph_has_the_real_edges_and_no_other() -> None:
    edges = [{"from": AGENT, "to": MODEL, "calls": 3}, {"from": AGENT, "to": TOOL, "calls": 1}]
    assert not rules(CLEAN.graph({"edges": edges}))
    assert rules(CLEAN.graph({"edges": edges[:1]})) == {"wrong count"}

    edges.append({"from": TOOL, "to": MODEL, "calls": 1})
    assert rules(CLEAN.graph({"edges": edges})) == {"invented edge"}


def test_calls_are_lost_with_kills_and_only_then() -> None:
    assert rules(Judge(LEDGER, CLEAN.evidence, had_kills=True).exports(False)) == {"nothing shown"}
    assert rules(Judge(LEDGER, KILLED.evidence, had_kills=False).exports(False)) == {"not exported"}
