"""Generates exports of spans in OTLP JSON."""

import re
from collections.abc import Iterable, Iterator
from itertools import islice

from journals import SECOND, sample, shifted

START = 1_790_000_000 * SECOND
TIMES = r'imeUnixNano":"(\d+)'


def span(trace: int, number: int, name: str, start: int, end: int, more: str = "") -> str:
    ids = f'"traceId":"{trace:032x}","spanId":"{number:016x}"'
    times = f'"startTimeUnixNano":"{START + start}","endTimeUnixNano":"{START + end}"'
    return f'{{{ids},"name":"{name}",{times}{more}}}'


def batches(spans: Iterable[str]) -> Iterator[str]:
    rest = iter(spans)
    while batch := ",".join(islice(rest, 1000)):
        yield f'{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{batch}]}}]}}]}}\n'


def foreign_spans(count: int) -> Iterator[str]:
    """A web service's requests, before the spans of a few elections."""
    numbers = range(1, count + 1)
    yield from batches(span(it, it, "GET /orders", it * 10**8, it * 10**8 + 1) for it in numbers)
    yield sample("otlp.jsonl")


def nested_agents(count: int) -> Iterator[str]:
    """One request, in which each agent calls the next, and the last calls a model."""

    def call(depth: int) -> str:
        name = "invoke_agent" if depth + 1 < count else "chat"
        values = {"gen_ai.operation.name": name, "gen_ai.agent.name": f"a{depth % 7}"}
        parent = f',"parentSpanId":"{depth:016x}"' if depth else ""
        more = parent + attributes(dict(values))
        return span(1, depth + 1, name, depth * 1000, (2 * count - depth) * 1000, more)

    return batches(map(call, range(count)))


def attributes(values: dict[str, str | int]) -> str:
    def typed(value: str | int) -> str:
        return f'{{"{"intValue" if isinstance(value, int) else "stringValue"}":"{value}"}}'

    pairs = (f'{{"key":"{key}","value":{typed(it)}}}' for key, it in values.items())
    return f',"attributes":[{",".join(pairs)}]'


def lost_steps(count: int) -> Iterator[str]:
    """One trace of tasks. Each loses its worker after a model call, whose parent is missing."""

    def task(number: int) -> Iterator[str]:
        root, at = number * 10 + 1, number * SECOND
        own: dict[str, str | int] = {"agent.task.id": f"t-{number}"}
        step = own | {"agent.task.step": "write", "agent.task.worker": "writer"}

        def child(index: int, name: str, values: dict[str, str | int], parent: int = root) -> str:
            more = f',"parentSpanId":"{parent:016x}"{attributes(values)}'
            return span(1, root + index, name, at + index * 100, at + index * 100 + 50, more)

        def leader(term: int) -> dict[str, str | int]:
            return {"raft.node.id": "n1", "raft.fence": term, "raft.election.id": f"a/main/{term}"}

        yield span(1, root, "task.announce", at, at + 10, attributes(own))
        yield child(1, "task.award", step | leader(2))
        yield child(2, "chat", {"gen_ai.operation.name": "chat"}, parent=root + 9)
        yield child(3, "task.award", step | leader(3))
        yield child(4, "task.report", own | leader(3) | {"agent.task.outcome": "done"})

    return batches(line for number in range(count) for line in task(number))


def agent_tasks(count: int) -> Iterator[str]:
    """A recording of agents and their leaders, repeated each hour with other traces and tasks."""
    text = sample("agents.jsonl")
    gains = {TIMES: 3600 * SECOND}
    for key in "raft.term", "raft.node.incarnation":
        pattern = rf'"{key}","value":{{"intValue":"(\d+)'
        gains[pattern] = max(map(int, re.findall(pattern, text)))

    for copy, lines in enumerate(shifted(text, count, gains)):
        lines = re.sub(r'("(?:traceId|spanId|parentSpanId)":")\w{4}', rf"\g<1>{copy:04x}", lines)
        yield lines.replace("trip-", f"trip-{copy}-")
