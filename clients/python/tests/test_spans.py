"""`lead.span`, compared with what a real member exports."""

import gzip
import json
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from opentelemetry import trace
from support import wait_for
from test_testing import in_thread

import hustings
from hustings.testing import FakeMember


@pytest.fixture
def collector():
    """The variables that make a member export, and the spans that it has exported."""
    spans = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(gzip.decompress(self.rfile.read(int(self.headers["Content-Length"]))))
            for resource in body.get("resourceSpans", []):
                spans.extend(span for scope in resource["scopeSpans"] for span in scope["spans"])
            self.send_response(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        variables = {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{server.server_port}",
            "OTEL_EXPORTER_OTLP_PROTOCOL": "http/json",
            "OTEL_METRICS_EXPORTER": "none",
        }
        yield variables, spans
        server.shutdown()


def job(lead):
    with lead.span("job"), lead.span("step"):
        return lead


def test_a_span_links_to_the_election(collector, start_member, recorded):
    variables, exported = collector
    member = start_member("--group", "search", env=variables)
    lead = hustings.blocking.while_leader(job)
    member.stop()
    step, parent = recorded()
    assert step.parent.span_id == parent.context.span_id
    (link,) = step.links
    target = f"{link.context.span_id:016x}"
    (election,) = wait_for("the election", lambda: [s for s in exported if s["spanId"] == target])
    assert election["name"] == "raft.election.won"
    assert lead.traceparent == f"00-{election['traceId']}-{target}-01"
    texts = {it["key"]: it["value"].get("stringValue") for it in election["attributes"]}
    assert step.attributes == {
        "raft.node.id": texts["raft.node.id"],
        "raft.fence": lead.fence,
        "raft.election.id": texts["raft.election.id"],
        "raft.link.authorized_by": election["traceId"],
    }
    assert link.attributes == {
        "raft.link.type": "authorized_by",
        "raft.term": lead.fence,
        "raft.election.id": f"planner/search/{lead.fence}",
    }


def test_only_a_librarys_root_span_gets_the_link(collector, start_member, recorded):
    def work(lead):
        tracer = trace.get_tracer("library")
        with tracer.start_as_current_span("agent"), tracer.start_as_current_span("chat"):
            pass
        return job(lead)

    start_member(env=collector[0])
    hustings.blocking.while_leader(work)
    chat, agent, _, explicit = [json.loads(span.to_json()) for span in recorded()]
    assert (agent["links"], agent["attributes"]) == (explicit["links"], explicit["attributes"])
    assert (len(agent["links"]), len(chat["links"])) == (1, 0)


def test_without_an_exported_election_a_span_has_no_link(member, recorded):
    lead = hustings.blocking.while_leader(job)
    assert lead.traceparent is None
    assert [(span.links, span.attributes["raft.fence"]) for span in recorded()] == 2 * [
        ((), lead.fence)
    ]


@pytest.mark.parametrize("is_async", [False, True])
def test_a_jobs_spans_are_children_of_the_members_span(collector, start_member, recorded, is_async):
    async def in_task(lead):
        job(lead)

    variables, exported = collector
    member = start_member(env=variables)
    jobs = [hustings.Job("report", in_task if is_async else job, "1s")]
    client = (
        in_thread(lambda: hustings.while_leader(jobs))
        if is_async
        else hustings.blocking.start(jobs)
    )
    with client:
        wait_for("a run", recorded)
    member.stop()

    parent = f"{recorded()[1].parent.span_id:016x}"
    assert [span["name"] for span in exported if span["spanId"] == parent] == ["raft.job"]


def test_without_an_exported_attempt_a_job_gets_a_local_span(recorded):
    with FakeMember() as member, hustings.blocking.start([hustings.Job("report", job, "1m")]):
        member.grant()
        member.advance(60)

    _, child, attempt = recorded()
    assert (attempt.name, attempt.context.span_id) == ("raft.job", child.parent.span_id)
    attributes = [attempt.attributes[f"raft.job.{key}"] for key in ("name", "due", "attempt")]
    assert attributes == ["report", "2030-01-01T00:01:00Z", 1]


def test_without_opentelemetry_the_block_runs(member, recorded, monkeypatch):
    monkeypatch.delitem(sys.modules, "hustings._tracing.otel", raising=False)
    monkeypatch.setitem(sys.modules, "opentelemetry", None)
    assert hustings.blocking.while_leader(job).node == "a"
    assert not recorded()
