"""examples/fastapi, started by its own command, and read back over HTTP and from the real Jaeger."""

import os
import signal

from support import PROGRAM, ROOT, Process, find, free_port, http_json, wait_for

JOBS = 12


def start_jaeger(folder, page, otlp):
    ports = {"PAGE": page, "OTLP_HTTP": otlp, "QUERY_GRPC": free_port(), "OTLP_GRPC": free_port()}
    env = {f"JAEGER_{name}": f"127.0.0.1:{port}" for name, port in ports.items()}
    # Jaeger would export traces of its own queries to port 4317.
    env["OTEL_TRACES_SAMPLER"] = "always_off"
    command = [find("jaeger"), "--config", "examples/backends/jaeger.yaml"]
    return Process(command, folder / "jaeger.log", env, cwd=ROOT)


def span(page, trace, name):
    def found():
        result = (http_json(page, f"/api/v3/traces/{trace}") or {}).get("result", {})
        scopes = [
            it for resource in result.get("resourceSpans", []) for it in resource["scopeSpans"]
        ]
        return [it for scope in scopes for it in scope["spans"] if name in it["name"]]

    return wait_for(f"the span {name} in Jaeger", found)[0]


def assert_leads_to_its_election(page, answer):
    step = span(page, answer["trace"], "job.answer")
    span(page, answer["trace"], "answerer")
    (link,) = [it for it in step["links"] if it["traceId"] != answer["trace"]]
    election = span(page, link["traceId"], "raft.election.won")
    values = {it["key"]: it["value"] for it in election["attributes"]}
    assert election["spanId"] == link["spanId"]
    assert int(values["raft.term"]["intValue"]) == answer["fence"]
    assert values["raft.node.id"]["stringValue"] == answer["node"]


def test_no_job_is_committed_twice_across_a_kill_and_spans_lead_to_their_election(folder):
    assert PROGRAM.is_file(), f"{PROGRAM} is missing: build it, or set HUSTINGS_PROGRAM"
    page, otlp, http = free_port(), free_port(), [free_port() for _ in range(3)]
    env = {
        "HTTP_PORTS": " ".join(map(str, http)),
        "MEMBER_PORTS": " ".join(str(free_port()) for _ in range(3)),
        "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{otlp}",
        "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf",
        "OTEL_METRICS_EXPORTER": "none",
        "OTEL_BSP_SCHEDULE_DELAY": "100",
    }

    def answers():
        return [job for job in http_json(http[0], "/jobs") or [] if job["answer"]]

    def ask(count):
        for n in range(count):
            assert http_json(http[n % 3], "/jobs?question=why", "POST")

    with (
        start_jaeger(folder, page, otlp),
        Process([ROOT / "examples/fastapi/start"], folder / "replicas.log", env) as replicas,
    ):
        wait_for("six workers", lambda: replicas.output().count("startup complete") == 6)
        wait_for("each replica", lambda: all(http_json(port, "/jobs") == [] for port in http))
        # A killed process loses the spans that it has not exported yet.
        ask(1)
        assert_leads_to_its_election(page, wait_for("an answer", answers)[0])

        ask(JOBS - 1)
        holder = wait_for("a second answer", lambda: answers()[1:])[-1]
        os.kill(holder["pid"], signal.SIGKILL)
        done = wait_for("all answers", lambda: (it := answers()) and it[-1]["id"] == JOBS and it)
        assert [job["id"] for job in done] == list(range(1, JOBS + 1))
        fences = [job["fence"] for job in done]
        assert fences == sorted(fences) and fences[-1] > holder["fence"]
        assert len({(job["fence"], job["pid"]) for job in done}) == len(set(fences))
        assert_leads_to_its_election(page, done[-1])
        wait_for("a report", lambda: http_json(http[0], "/reports"))
        replicas.stop()
        assert replicas.output().count("shutdown complete") >= 5
