"""Spans that link to the election. Importing this module needs `opentelemetry-api`."""

from collections.abc import Mapping
from contextlib import AbstractContextManager
from typing import Any

from opentelemetry import trace
from opentelemetry.context import Context
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator


def linked_span(name: str, grant: Mapping[str, Any]) -> AbstractContextManager[object]:
    """Starts a span with the link and the attributes that the Rust library's spans have."""
    fence: int = grant["fence"]
    election = {"raft.election.id": f"{grant['cluster']}/{grant['group']}/{fence}"}
    attributes = {"raft.node.id": grant["node"], "raft.fence": fence, **election}
    carrier = {"traceparent": grant.get("traceparent") or ""}
    context = TraceContextTextMapPropagator().extract(carrier, Context())
    target = trace.get_current_span(context).get_span_context()
    links = []
    if target.is_valid:
        relation: dict[str, Any] = {"raft.link.type": "authorized_by", "raft.term": fence}
        links.append(trace.Link(target, {**relation, **election}))
        attributes["raft.link.authorized_by"] = trace.format_trace_id(target.trace_id)
    tracer = trace.get_tracer("hustings")
    return tracer.start_as_current_span(name, links=links, attributes=attributes)
