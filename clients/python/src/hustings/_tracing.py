"""Spans that link to the election. Importing this module needs `opentelemetry-api`."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AbstractContextManager
from typing import Any

from opentelemetry import trace
from opentelemetry.context import Context
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from ._leadership import Attempt, rfc3339


def attempt_scope(attempt: Attempt) -> AbstractContextManager[object]:
    """Makes the member's span of the attempt current, or a local one if it exports none."""
    remote = _span_context(attempt.traceparent)
    if remote.is_valid:
        return trace.use_span(trace.NonRecordingSpan(remote))

    attributes = {"raft.job.name": attempt.job, "raft.job.attempt": attempt.number}
    if attempt.due is not None:
        attributes["raft.job.due"] = rfc3339(attempt.due)
    # Under the span that was current when the client started, all runs would be one trace.
    return linked_span("raft.job", attempt.grant, attributes, parent=Context())


def linked_span(
    name: str,
    grant: Mapping[str, Any],
    extra: Mapping[str, Any] | None = None,
    parent: Context | None = None,
) -> AbstractContextManager[object]:
    """Starts a span with the link and the attributes that the Rust library's spans have."""
    fence: int = grant["fence"]
    election = {"raft.election.id": f"{grant['cluster']}/{grant['group']}/{fence}"}
    attributes = {"raft.node.id": grant["node"], "raft.fence": fence, **election, **(extra or {})}
    target = _span_context(grant.get("traceparent"))
    links = []
    if target.is_valid:
        relation: dict[str, Any] = {"raft.link.type": "authorized_by", "raft.term": fence}
        links.append(trace.Link(target, {**relation, **election}))
        attributes["raft.link.authorized_by"] = trace.format_trace_id(target.trace_id)
    tracer = trace.get_tracer("hustings")
    return tracer.start_as_current_span(name, parent, links=links, attributes=attributes)


def _span_context(traceparent: str | None) -> trace.SpanContext:
    context = TraceContextTextMapPropagator().extract({"traceparent": traceparent or ""}, Context())
    return trace.get_current_span(context).get_span_context()
