"""Sets up the tracing of the work. Importing this module needs `opentelemetry-api`."""

import asyncio
import contextlib
import os
import sys
import time
from collections.abc import Iterator, Mapping
from typing import Any

from opentelemetry import context, trace

from .._errors import log, stack_trace
from .._lease import Attempt, Lease, rfc3339
from .._secrets import without_passwords
from .span_processor import (
    WORK_KEY,
    ElectionProcessor,
    Work,
    current_work,
    span_context,
    works,
)

_SDK = "opentelemetry.sdk.trace"
# The seconds for which a call that ends waits for the export of its spans.
FLUSH_WAIT = 2.0
_FLUSH_POLL = 0.01

# By the provider's id. Each processor keeps its provider alive, so no id is used again.
_processors: dict[int, ElectionProcessor] = {}
_warned: set[str] = set()


@contextlib.contextmanager
def work_scope(lease: Lease) -> Iterator[None]:
    """Links the spans that start in the block, and in the tasks and threads that inherit it."""
    _link_global_provider()
    work = Work(lease)
    works[lease] = work

    with contextlib.ExitStack() as scope:
        scope.callback(_request_flush)
        # Under the span that was current when the client started, all work would be one trace.
        scope.enter_context(_activated(work, trace.set_span_in_context(trace.INVALID_SPAN)))
        if isinstance(lease, Attempt):
            lease.parent.on_activity = _link_late_provider
            scope.enter_context(_attempt_span(lease))
            # A continuous job can last for months, which is too long for one trace.
            if lease.due is None:
                scope.enter_context(trace.use_span(trace.INVALID_SPAN))

        lease.on_activity = _link_late_provider
        lease.before_loss = work.mark_dropped
        try:
            yield
        finally:
            lease.before_loss = lambda cause: None
            # Cancelled work lasts until the threads that it was awaiting have ended.
            if not lease.is_lost:
                lease.has_work_ended = True
            _link_late_provider()


def _request_flush() -> None:
    for processor in _processors.copy().values():
        processor.flusher.request()


async def flush() -> None:
    _request_flush()

    deadline = time.monotonic() + FLUSH_WAIT
    while any(processor.flusher.is_busy() for processor in _processors.copy().values()):
        if time.monotonic() >= deadline:
            log.warning("the last spans were not exported in %g s. Check the collector", FLUSH_WAIT)
            return
        await asyncio.sleep(_FLUSH_POLL)


@contextlib.contextmanager
def _activated(work: Work, base: context.Context | None = None) -> Iterator[None]:
    token = context.attach(context.set_value(WORK_KEY, work, base))
    work_token = current_work.set(work)
    try:
        yield
    finally:
        # The garbage collector closes an abandoned task in another context.
        with contextlib.suppress(ValueError):
            current_work.reset(work_token)
            context.detach(token)


def _attempt_span(attempt: Attempt) -> contextlib.AbstractContextManager[object]:
    """Makes the member's span of the attempt current, or a local one if it exports none."""
    remote = span_context(attempt.traceparent)
    if remote.is_valid:
        return trace.use_span(trace.NonRecordingSpan(remote))

    attributes: dict[str, Any] = {"raft.job.attempt": attempt.number}
    if attempt.due is not None:
        attributes["raft.job.due"] = rfc3339(attempt.due)
    return linked_span("raft.job", attempt, attributes)


@contextlib.contextmanager
def linked_span(name: str, lease: Lease, extra: Mapping[str, Any] | None = None) -> Iterator[None]:
    """Starts a span that links to the election, in any thread and with any global provider."""
    _link_global_provider()
    work = works.get(lease) or Work(lease)
    attributes = {**work.root_attributes, **(extra or {})}
    tracer = trace.get_tracer("hustings")

    # The SDK modifies the links that it is given.
    links = [trace.Link(link.context, link.attributes) for link in work.links]
    scope = tracer.start_as_current_span(
        name,
        links=links,
        attributes=attributes,
        record_exception=False,
        set_status_on_exception=False,
    )
    with _activated(work), scope as span:
        try:
            yield
        except Exception as error:
            if span.is_recording():
                _record_failure(span, error)
            raise


def _record_failure(span: trace.Span, error: Exception) -> None:
    """Records an error as the SDK does, with passwords masked."""
    message = without_passwords(str(error))
    stack = without_passwords(stack_trace(error))
    span.record_exception(error, {"exception.message": message, "exception.stacktrace": stack})
    span.set_status(trace.Status(trace.StatusCode.ERROR, f"{type(error).__name__}: {message}"))


def link_provider(provider: object) -> None:
    if provider is None:
        provider = trace.get_tracer_provider()

    if isinstance(provider, trace.ProxyTracerProvider):
        _warn_once("link_spans found no global tracer provider. Call it after you have set one")
    elif processor := _install(provider):
        processor.command = _command_work()


def _link_global_provider() -> None:
    provider = trace.get_tracer_provider()
    if not isinstance(provider, trace.ProxyTracerProvider):
        _install(provider)
    elif _SDK in sys.modules and not _processors:
        _warn_once(
            "the OpenTelemetry SDK is loaded, but no global tracer provider is set. If you record "
            "spans, set it before the work starts, or call hustings.link_spans(provider)"
        )


def _link_late_provider() -> None:
    """Polls for a new global provider, because OpenTelemetry announces none."""
    provider = trace.get_tracer_provider()
    if isinstance(provider, trace.ProxyTracerProvider) or id(provider) in _processors:
        return

    if _install(provider):
        _warn_once(
            "the global tracer provider was set after the work had started, and is linked only "
            "from now on. Set it earlier, or call hustings.link_spans() right after you set it"
        )


def _install(provider: Any) -> ElectionProcessor | None:
    """Returns the provider's processor, which it adds on the first call."""
    if id(provider) in _processors or isinstance(provider, trace.NoOpTracerProvider):
        return _processors.get(id(provider))

    # A concurrent processor calls ours in a thread pool, which lacks the context of the work.
    dispatcher = type(getattr(provider, "_active_span_processor", None)).__name__
    if not hasattr(provider, "add_span_processor") or dispatcher == "ConcurrentMultiSpanProcessor":
        _warn_once(
            f"this {type(provider).__name__} takes no synchronous span processor. Pass the SDK's "
            "TracerProvider to hustings.link_spans, or wrap your calls in lead.span(name)"
        )
        return None

    # The threads of several jobs can get here at once.
    processor = ElectionProcessor(provider)
    if _processors.setdefault(id(provider), processor) is processor:
        _add_processor(provider, processor)
    return _processors[id(provider)]


def _add_processor(provider: Any, processor: ElectionProcessor) -> None:
    base: Any = getattr(sys.modules.get(_SDK), "TracerProvider", None)
    if base is not None and isinstance(provider, base):
        # A subclass, such as Phoenix's, may drop its default exporter when it gets a processor.
        base.add_span_processor(provider, processor)
    else:
        provider.add_span_processor(processor)


def _command_work() -> Work | None:
    """Reads the leadership that a plain `hustings run` passes to its command."""
    variables = os.environ
    try:
        grant = {
            "fence": int(variables["HUSTINGS_FENCE"]),
            "cluster": variables["HUSTINGS_CLUSTER"],
            "group": variables.get("RAFT_FENCE_GROUP", "main"),
            "node": variables["HUSTINGS_NODE"],
        }
    except KeyError, ValueError:
        return None

    # Otherwise TRACEPARENT names a scheduled attempt or an empty trace, and not the election.
    endpoints = ("OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")
    if "HUSTINGS_DUE" not in variables and any(map(variables.get, endpoints)):
        grant["traceparent"] = variables.get("TRACEPARENT")

    lease = Lease(grant)
    if "HUSTINGS_DUE" in variables:
        lease.job = "command"
    return Work(lease)


def _warn_once(reason: str) -> None:
    if reason not in _warned:
        _warned.add(reason)
        log.warning("spans may lack their election: %s", reason)
