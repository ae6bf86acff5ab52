"""Adds the election to each span of the work. Importing this module needs `opentelemetry-api`.

Each span gets its own attributes, because a kill loses all its open ancestors.
"""

import contextvars
import os
import re
import threading
import time
import weakref
from typing import Any

from opentelemetry import context, trace
from opentelemetry.context import Context
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from .._errors import log
from .._lease import Lease
from .._system import after_fork

# The seconds for which spans with usage are gathered before they are exported.
FLUSH_DELAY = 0.1
_USAGE_KEYS = (
    "gen_ai.usage.input_tokens",
    "gen_ai.usage.output_tokens",
    "gen_ai.usage.prompt_tokens",
    "llm.token_count.prompt",
    "llm.token_count.total",
)
# Tells `hustings costs` that its totals are lower bounds.
_PARTIAL = {"raft.sampling.partial": True}
# The descriptions of the samplers that keep every trace which starts in this process.
_KEEPS_ALL = re.compile(r"(ParentBased\{root:)?(AlwaysOnSampler|TraceIdRatioBased\{1(\.0)?\})")

# The work is stored twice. Some libraries replace OpenTelemetry's context with an empty one, and
# others pass nothing else on to a thread.
current_work: contextvars.ContextVar[Work | None] = contextvars.ContextVar(
    "hustings.work", default=None
)
WORK_KEY = context.create_key("hustings.work")

# An entry lasts while a context or a span refers to its work.
works: weakref.WeakValueDictionary[Lease, Work] = weakref.WeakValueDictionary()


def _end_inherited_work() -> None:
    """A forked child never learns that the work has ended, and could name a former leader."""
    for lease in works:
        lease.has_work_ended = True


after_fork(_end_inherited_work)


def span_context(traceparent: str | None) -> trace.SpanContext:
    parent = TraceContextTextMapPropagator().extract({"traceparent": traceparent or ""}, Context())
    return trace.get_current_span(parent).get_span_context()


class Work:
    """One call of the work: its spans, and the link and attributes that they have in Rust too."""

    def __init__(self, lease: Lease) -> None:
        self.lease = lease
        # The references are weak, so a span that is never ended does not leak.
        self.spans: set[weakref.ref[trace.Span]] = set()

        grant = lease.grant
        election = {"raft.election.id": f"{grant['cluster']}/{grant['group']}/{grant['fence']}"}
        self.attributes = {"raft.node.id": grant["node"], "raft.fence": grant["fence"], **election}
        if lease.job is not None:
            self.attributes["raft.job.name"] = lease.job

        self.links: list[trace.Link] = []
        self.root_attributes = dict(self.attributes)
        target = span_context(grant.get("traceparent"))
        if target.is_valid:
            relation = {"raft.link.type": "authorized_by", "raft.term": grant["fence"], **election}
            self.links.append(trace.Link(target, relation))
            self.root_attributes["raft.link.authorized_by"] = trace.format_trace_id(target.trace_id)

    def mark_dropped(self, cause: str) -> None:
        """Gives the open spans an error status. The SDK does not count a cancellation as one."""
        for reference in self.spans.copy():
            span = reference()
            if span is not None and span.is_recording():
                span.set_attribute("error.type", "work_dropped")
                span.set_status(trace.Status(trace.StatusCode.ERROR, f"work dropped: {cause}"))


class ElectionProcessor:
    """A `SpanProcessor` of the SDK. It has no base class, because the SDK is optional.

    The SDK's setters validate each value again, which is too slow to do for every span. So
    this writes to the span's own containers, and uses the setters where it finds none.
    """

    def __init__(self, provider: Any) -> None:
        # Under a plain `hustings run`, the whole process is the work.
        self.command: Work | None = None
        self.flusher = _Flusher(provider)
        self._may_drop = _may_drop(provider)

    def on_start(self, span: Any, parent_context: Context | None = None) -> None:
        work = current_work.get()
        if work is None or work.lease.has_work_ended:
            work = _propagated_work(parent_context) or self.command
            if work is None:
                return

        span._hustings_work = work
        work.spans.add(weakref.ref(span, work.spans.discard))
        if self._may_drop:
            span.set_attributes(_PARTIAL)

        parent = span.parent
        is_root = parent is None or parent.is_remote
        try:
            stored = span._attributes._dict
            span._attributes._hustings_election = work.attributes
            # `lead.span` has linked its span already.
            if "raft.link.authorized_by" in stored:
                return
            stored.update(work.root_attributes if is_root else work.attributes)
            if is_root and work.links:
                span._links._dq.extend(work.links)
        except AttributeError:
            _link_with_setters(span, work, is_root)

    def _on_ending(self, span: Any) -> None:
        try:
            if self._may_drop:
                _mark_sampled_call(span._attributes)
            if span._attributes.dropped:
                _restore_election(span._attributes)
        except AttributeError:
            pass

    def on_end(self, span: Any) -> None:
        try:
            attributes = span._attributes._dict
        except AttributeError:
            attributes = span.attributes or {}

        if "raft.fence" in attributes:
            self.flusher.has_new_spans = True
            if not attributes.keys().isdisjoint(_USAGE_KEYS):
                self.flusher.request()

    def force_flush(self, timeout_millis: int = 0) -> bool:
        return True

    def shutdown(self) -> None:
        self.flusher.stop()


def _may_drop(provider: Any) -> bool:
    describe = getattr(getattr(provider, "sampler", None), "get_description", None)
    return describe is not None and not _KEEPS_ALL.match(str(describe()))


def _mark_sampled_call(attributes: Any) -> None:
    """Marks a model call outside the work, or one whose mark the attribute limit has evicted."""
    if not attributes._dict.keys().isdisjoint(_USAGE_KEYS):
        # An exporter may be reading the original.
        attributes._dict = attributes._dict | _PARTIAL


def _propagated_work(parent_context: Context | None) -> Work | None:
    """Finds the work in a thread that was given only OpenTelemetry's context, or a parent span."""
    work: Any = context.get_value(WORK_KEY)
    if work is None and parent_context is not None:
        work = parent_context.get(WORK_KEY)
    if work is None or work.lease.has_work_ended:
        work = getattr(trace.get_current_span(parent_context), "_hustings_work", None)

    if isinstance(work, Work) and not work.lease.has_work_ended:
        return work
    return None


def _restore_election(attributes: Any) -> None:
    """At the attribute limit, which a long conversation reaches, some SDKs evict the oldest."""
    # An exporter may be reading the original.
    restored = attributes._dict.copy()
    restored.update(getattr(attributes, "_hustings_election", {}))
    attributes._dict = restored


def _link_with_setters(span: Any, work: Work, is_root: bool) -> None:
    span.set_attributes(work.root_attributes if is_root else work.attributes)
    for link in work.links if is_root else ():
        if all(present.context != link.context for present in span.links):
            span.add_link(link.context, link.attributes)


class _Flusher:
    """Flushes a provider in a thread, so that a slow collector never delays the work."""

    def __init__(self, provider: Any) -> None:
        self._provider = provider
        self._is_stopped = False
        # A span of the work has ended since the last flush began.
        self.has_new_spans = False
        self._is_flushing = False
        self._requested = threading.Event()
        # A forked child has no thread, and starts its own.
        self._thread_pid: int | None = None

    def is_busy(self) -> bool:
        is_due = self._requested.is_set() or self._is_flushing
        return is_due and self._thread_pid == os.getpid() and not self._is_stopped

    def request(self) -> None:
        if not self.has_new_spans:
            return

        if self._thread_pid != os.getpid():
            self._thread_pid = os.getpid()
            self._requested = threading.Event()
            # An exiting interpreter starts no thread, and the provider then flushes by itself.
            try:
                threading.Thread(target=self._run, name="hustings.flush", daemon=True).start()
            except RuntimeError:
                self._thread_pid = None

        if not self._requested.is_set():
            self._requested.set()

    def stop(self) -> None:
        self._is_stopped = True
        self._requested.set()

    def _run(self) -> None:
        while self._requested.wait():
            time.sleep(FLUSH_DELAY)
            self._is_flushing = True
            self._requested.clear()
            self.has_new_spans = False
            if self._is_stopped:
                return

            try:
                self._provider.force_flush()
            except Exception:  # noqa: BLE001 - later spans still need this thread
                log.debug("cannot flush the spans of the work", exc_info=True)
            self._is_flushing = False
