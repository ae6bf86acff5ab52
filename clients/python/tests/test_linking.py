"""Other libraries' spans that start during the leader's work get its election ID and fence."""

import asyncio
import contextvars
import inspect
import json
import math
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from opentelemetry import context, trace
from opentelemetry.sdk.trace import ConcurrentMultiSpanProcessor, SpanLimits, TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.sdk.trace.sampling import ParentBasedTraceIdRatio
from support import ROOT, wait_for
from test_testing import in_thread

import hustings
from hustings.testing import FakeMember

FORMS = ["loop", "continuous", "scheduled"]


def emit(name, parent=None):
    span = trace.get_tracer("library").start_span(name, parent)
    span.end()
    return span


def client(form, work, timeout=None):
    """Runs `work` by itself if `form` is "loop", or else as a continuous or scheduled job."""
    is_async = inspect.iscoroutinefunction(work)
    if form != "loop":
        work = [
            hustings.Job("report", work, "1m" if form == "scheduled" else None, timeout=timeout)
        ]
    if is_async:
        return in_thread(lambda: hustings.while_leader(work))
    return hustings.blocking.start(work)


def named(recorded, name):
    return [span for span in recorded() if span.name == name]


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("form", FORMS)
def test_only_the_spans_of_running_work_are_linked(recorded, form, is_async):
    # Copies of the work's context, for a span that starts after the work has ended.
    leftovers = []

    def steps():
        emit("item")
        emit("item")
        emit("detached", context.Context())
        leftovers.append(contextvars.copy_context())
        return trace.get_tracer("library").start_as_current_span("open")

    def work(lead):
        with steps():
            lead.sleep(math.inf)

    async def work_async(lead):
        with await asyncio.create_task(asyncio.to_thread(steps)):
            await lead.sleep(math.inf)

    startup = trace.get_tracer("server").start_as_current_span("startup")
    with startup, FakeMember() as member, client(form, work_async if is_async else work):
        member.grant(fence=7)
        member.advance(60)
        assert not emit("request").attributes
        member.revoke()
    assert not leftovers[0].run(emit, "late").attributes

    first, second = named(recorded, "item")
    assert (first.context.trace_id == second.context.trace_id) == (form == "scheduled")
    for span in [first, second, *named(recorded, "detached")]:
        assert span.attributes["raft.election.id"].endswith("/7")
        assert (span.attributes["raft.node.id"], span.attributes["raft.fence"]) == ("test", 7)
        assert span.attributes.get("raft.job.name") == (None if form == "loop" else "report")
        assert span.status.is_ok

    (dropped,) = named(recorded, "open")
    assert dropped.attributes["error.type"] == "work_dropped"
    assert dropped.status.description == "work dropped: lease_lost"


def test_a_timeout_marks_the_open_spans(recorded):
    async def work_async(lead):
        with lead.span("open"):
            await lead.sleep(math.inf)

    with FakeMember() as member, client("scheduled", work_async, timeout=5):
        member.grant()
        member.advance(65)
        member.revoke()
    assert named(recorded, "open")[0].status.description == "work dropped: cancelled"


def test_a_thread_that_outlasts_the_drain_limit_keeps_its_election(start_member, recorded):
    def call_model():
        started.set()
        wait_for("the cancellation", lambda: named(recorded, "open"))
        emit("overdue")

    async def work_async(lead):
        with lead.span("open"):
            await asyncio.to_thread(call_model)

    started = threading.Event()
    start_member("--drain-limit", "100ms")
    with client("loop", work_async):
        wait_for("the work", started.is_set)
    assert named(recorded, "open")[0].status.description == "work dropped: drain_limit"
    assert "raft.fence" in named(recorded, "overdue")[0].attributes


@pytest.fixture
def run_once(monkeypatch):
    monkeypatch.setenv("HUSTINGS_LEAD", "always")
    return hustings.blocking.while_leader


def test_a_pool_thread_needs_the_context_or_a_span_of_the_work(recorded, run_once):
    def under_lead_span(lead):
        with lead.span("step"):
            return emit("call")

    def work(lead):
        parent = trace.set_span_in_context(emit("parent"), context.Context())
        calls = [pool.submit(emit, "call", it) for it in (None, context.get_current(), parent)]
        calls.append(pool.submit(under_lead_span, lead))
        return [call.result().attributes.get("raft.fence") for call in calls]

    with ThreadPoolExecutor(1) as pool:
        pool.submit(emit, "before the work").result()
        assert run_once(work) == [None, 1, 1, 1]


def test_another_provider_exports_usage_promptly_even_at_its_attribute_limit(run_once):
    class ReplacingProvider(TracerProvider):
        def add_span_processor(self, processor):
            pytest.fail("a provider such as Phoenix's would drop its exporter")

    def work(lead):
        with provider.get_tracer("library").start_span("chat", attributes=usage) as span:
            span.set_attributes({f"message.{number}": "text" for number in range(10)})
            # The messages have evicted the earlier attributes.
            span.set_attributes(usage)
        return wait_for("the export", exporter.get_finished_spans)

    usage = {"gen_ai.usage.input_tokens": 9}
    exporter = InMemorySpanExporter()
    provider = ReplacingProvider(span_limits=SpanLimits(max_span_attributes=8))
    batches = BatchSpanProcessor(exporter, schedule_delay_millis=3_600_000)
    TracerProvider.add_span_processor(provider, batches)
    hustings.link_spans(provider)

    (chat,) = run_once(work)
    provider.shutdown()
    assert chat.attributes["raft.fence"] == 1


def test_a_late_global_provider_is_linked_with_a_warning(run_once, monkeypatch, caplog):
    def work(lead):
        provider = TracerProvider()
        monkeypatch.setattr(trace, "get_tracer_provider", lambda: provider)
        # This call lets the client notice the new provider.
        lead.sleep(0)
        return emit("call")

    monkeypatch.setattr("hustings._tracing.otel._warned", set())
    monkeypatch.setattr("hustings._tracing.otel._processors", {})
    monkeypatch.setattr(trace, "get_tracer_provider", trace.ProxyTracerProvider)
    assert run_once(work).attributes["raft.fence"] == 1
    assert "no global tracer provider is set" in caplog.text
    assert "set after the work had started" in caplog.text


def test_a_provider_that_cannot_be_linked_warns_once(caplog):
    concurrent = TracerProvider(
        active_span_processor=ConcurrentMultiSpanProcessor(), shutdown_on_exit=False
    )
    for provider in 2 * [object(), concurrent]:
        hustings.link_spans(provider)
    assert caplog.text.count("takes no synchronous span processor") == 2


COMMAND = """
import pathlib, signal, sys
from opentelemetry.sdk.trace import TracerProvider
import hustings

provider = TracerProvider()
hustings.link_spans(provider)
draft = pathlib.Path(sys.argv[1] + ".draft")
draft.write_text(provider.get_tracer("library").start_span("chat").to_json())
draft.rename(sys.argv[1])
signal.pause()
"""


def test_the_command_of_a_plain_run_is_linked(start_member, folder):
    path = folder / "span.json"
    variables = {"PYTHONPATH": str(ROOT / "clients/python/src")}
    start_member("--group", "mail", "--", sys.executable, "-c", COMMAND, path, env=variables)
    wait_for("the span", path.exists)

    span = json.loads(path.read_text())
    assert span["attributes"]["raft.election.id"] == "planner/mail/1"
    assert span["links"] == [], "this member exports no election"


@pytest.mark.parametrize(("ratio", "mark"), [(None, None), (1.0, None), (0.5, True)])
def test_work_and_model_calls_are_marked_if_the_sampler_may_drop_spans(ratio, mark):
    provider = TracerProvider(sampler=ratio and ParentBasedTraceIdRatio(ratio))
    # This ID is sampled at both ratios.
    provider.id_generator.generate_trace_id = lambda: 1
    hustings.link_spans(provider)
    marks = []

    def record(attributes):
        with provider.get_tracer("library").start_span("call") as span:
            span.set_attributes(attributes)
        marks.append(span.attributes.get("raft.sampling.partial"))

    with FakeMember() as member, client("scheduled", lambda lead: record({})):
        member.grant()
        member.advance(60)
    record({"gen_ai.usage.input_tokens": 5})
    record({})

    assert marks == [mark, mark, None]


@pytest.mark.parametrize("is_collector_down", [False, True])
def test_a_call_that_ends_exports_its_spans_within_a_bound(
    run_once, caplog, monkeypatch, is_collector_down
):
    class Exporter(InMemorySpanExporter):
        def export(self, spans):
            if is_collector_down:
                repaired.wait()
            return super().export(spans)

    monkeypatch.setattr("hustings._tracing.otel.FLUSH_WAIT", 0.2 if is_collector_down else 60)
    repaired, exporter, provider = threading.Event(), Exporter(), TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(exporter, schedule_delay_millis=3_600_000))
    hustings.link_spans(provider)

    run_once(lambda lead: provider.get_tracer("library").start_span("outer").end())
    exported = len(exporter.get_finished_spans())
    repaired.set()
    provider.shutdown()

    assert exported == (0 if is_collector_down else 1)
    assert ("were not exported" in caplog.text) == is_collector_down
