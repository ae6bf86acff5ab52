"""Compares the reports of `hustings` with the model's ledger and with what Jaeger has received.

The *ledger* is the mock model's own list of the calls that it has billed (model.py). A call's
number of input tokens is unique, and serves as its id. A *run* is one run of the agent, with two
model calls and a tool call. A kill loses spans, so a report must equal the calls that were exported
to Jaeger, and be marked `lower_bound` where the traces show a loss.
"""

from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

CLUSTER = "ledger"
MODEL = "small"
TOOL = "look_up"
AGENT = "support_agent"
EMPTY_ROW = {"calls": 0, "input_tokens": 0, "output_tokens": 0}


class Call(NamedTuple):
    """A billed call. One that an HTTP request caused has no term."""

    input_tokens: int
    output_tokens: int
    is_first: bool
    run: str
    pid: int
    term: int | None
    job: str | None

    def row(self, by: str) -> str | None:
        """Returns the name of the row of `hustings costs --by` that must count this call."""
        election = None if self.term is None else f"{CLUSTER}/main/{self.term}"
        return {"model": MODEL, "leader": election, "job": self.job}[by]


class Evidence(NamedTuple):
    # The traces that record each call, by its input tokens.
    traces: dict[int, set[str]]
    # The traces in which a span's parent is missing.
    broken: set[str]
    # The trace of each tool call.
    tool_calls: list[str]
    # The elections whose member has reported the death of its holder.
    crashed: Collection[str] = ()


class Judge:
    """Each check yields its violations, as "rule: detail"."""

    def __init__(self, ledger: list[Call], evidence: Evidence, had_kills: bool) -> None:
        self.ledger = ledger
        self.evidence = evidence
        self.had_kills = had_kills
        self.exported = [it for it in ledger if it.input_tokens in evidence.traces]
        self.runs = len({it.run for it in ledger})

    def traces(self, calls: list[Call]) -> set[str]:
        return {trace for it in calls for trace in self.evidence.traces.get(it.input_tokens, ())}

    def exports(self, records_tools: bool) -> Iterator[str]:
        """Checks the test itself: the kills must lose calls, and nothing else may."""
        lost = len(self.ledger) - len(self.exported)
        if self.had_kills and not lost:
            yield "nothing shown: the kills lost no call"
        if not self.had_kills and lost:
            yield f"not exported: {lost} calls, without a kill"

        tools = len(self.evidence.tool_calls)
        if not self.had_kills and records_tools and tools != self.runs:
            yield f"not exported: {self.runs} runs have {tools} tool calls"

        for trace in self.traces(self.exported):
            if len({it.run for it in self._calls_in(trace)}) > 1:
                yield f"growing trace: {trace} has several runs"

    def costs(self, report: dict[str, Any]) -> Iterator[str]:
        by = report["by"]
        yield from self._sum(f"total by {by}", report["total"], self.ledger)

        rows = {it["name"]: it for it in report["rows"]}
        for name in sorted(rows.keys() | {it.row(by) for it in self.ledger}, key=str):
            billed = [it for it in self.ledger if it.row(by) == name]
            yield from self._sum(f"{by} {name}", rows.get(name, EMPTY_ROW), billed)

        if by == "model":
            yield from self._counts("costs", {name: it["calls"] for name, it in rows.items()})

    def graph(self, report: dict[str, Any]) -> Iterator[str]:
        calls = {MODEL: 0, TOOL: 0}
        for edge in report["edges"]:
            if edge["to"] in calls and edge["from"] not in calls:
                calls[edge["to"]] += edge["calls"]
            elif edge["to"] != AGENT or edge["from"] in (AGENT, MODEL, TOOL):
                yield f"invented edge: {edge['from']} -> {edge['to']}"

        # A call whose caller's span was lost need not have an edge.
        yield from self._counts("graph", calls, optional_traces=self.evidence.broken)
        yield from self._mark("graph", report, self.ledger)

    def requests(self, count: int, has_agent: bool) -> Iterator[str]:
        # Without an agent's span, only a trace joins the calls of a run.
        expected = self.runs if has_agent else len(self.traces(self.exported))
        limit = self.runs if has_agent else len(self.ledger)
        if count > limit or (count != expected and not self.had_kills):
            yield f"wrong requests: {count} for {expected}"

    def request(self, asked: str, report: dict[str, Any]) -> Iterator[str]:
        where = f"request {asked}"

        # A trace that only repeats a call may lead to the trace of the whole run.
        trace = report["trace"]
        if not set(self._calls_in(asked)) <= set(self._calls_in(trace)):
            yield f"wrong trace: {where} shows {trace}"

        calls = {it.input_tokens: it for it in self._calls_in(trace)}
        yield from self._tokens(where, report["total"], list(calls.values()))
        yield from self._bound(where, report["total"], trace in self.evidence.broken)

        acts = {it["input_tokens"]: it for it in report["acts"] if it["kind"] == "model"}
        for tokens, call in calls.items():
            act = acts.get(tokens, {})
            found = (act.get("election"), act.get("job"))
            if not act or found != (call.row("leader"), call.job):
                yield f"misattributed: {where} has {found} for {call}"

    def _sum(self, where: str, row: dict[str, Any], billed: list[Call]) -> Iterator[str]:
        yield from self._tokens(where, row, billed)
        yield from self._mark(where, row, billed)

    def _tokens(self, where: str, row: dict[str, Any], billed: list[Call]) -> Iterator[str]:
        found = (row["input_tokens"] or 0, row["output_tokens"] or 0)
        limit = tokens_of(billed)
        exported = tokens_of([it for it in billed if it in self.exported])
        if found[0] > limit[0] or found[1] > limit[1]:
            yield f"above the ledger: {where} has {found} tokens, and {limit} were billed"
        elif found != exported:
            yield f"wrong sum: {where} has {found} tokens, and {exported} were exported"

    def _mark(self, where: str, row: dict[str, Any], billed: list[Call]) -> Iterator[str]:
        """Requires `lower_bound` if a call is in a broken trace, or was lost in a known crash."""
        has_orphans = bool(self.traces(billed) & self.evidence.broken)
        lost = [it for it in billed if it not in self.exported]
        has_crashed = any(it.row("leader") in self.evidence.crashed for it in lost)
        yield from self._bound(where, row, has_orphans or has_crashed)

    def _bound(self, where: str, row: dict[str, Any], shows_loss: bool) -> Iterator[str]:
        if shows_loss and not row.get("lower_bound"):
            yield f"loss not marked: {where}"
        if not self.had_kills and row.get("lower_bound"):
            yield f"loss invented: {where}"

    def _counts(
        self, where: str, calls: dict[str, int], optional_traces: Collection[str] = ()
    ) -> Iterator[str]:
        # A cancelled call has a span without usage, so more may count than were exported.
        required = [it for it in self.exported if self.traces([it]).isdisjoint(optional_traces)]
        if not len(required) <= calls.get(MODEL, 0) <= len(self.ledger):
            yield f"wrong count: {where} has {calls.get(MODEL)} model calls of {len(self.ledger)}"

        tools = self.evidence.tool_calls
        if not sum(it not in optional_traces for it in tools) <= calls.get(TOOL, 0) <= len(tools):
            yield f"wrong count: {where} has {calls.get(TOOL)} tool calls of {len(tools)}"

    def _calls_in(self, trace: str) -> list[Call]:
        return [it for it in self.exported if trace in self.evidence.traces[it.input_tokens]]


def tokens_of(calls: list[Call]) -> tuple[int, int]:
    return sum(it.input_tokens for it in calls), sum(it.output_tokens for it in calls)
