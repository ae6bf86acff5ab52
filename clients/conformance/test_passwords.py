"""A member records no secret of an error, even if its client masks nothing."""

import gzip
import json
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from harness import LONG_LEASE, PROGRAM, wait_until
from processes import http_get

URL = "postgresql://app:hunter2secret@db/planner"
ERRORS = {
    "whole": f"Command '['pg_dump', '{URL}']' failed",
    "cut by the member": f"{'x' * 95} {URL} {'x' * 500}",
}


@pytest.fixture
def collector():
    """The variables that make a member export, and the bodies that it has sent."""
    bodies = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            bodies.append(gzip.decompress(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        variables = {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{server.server_port}",
            "OTEL_EXPORTER_OTLP_PROTOCOL": "http/json",
            "OTEL_BSP_SCHEDULE_DELAY": "50",
        }
        yield variables, bodies
        server.shutdown()


def fail_job(holder, error):
    holder.ask("job", name="backup", schedule="1s", attempts=1)
    holder.ask("lead")
    [start] = wait_until(lambda: holder.ask("renew").get("start"), "an attempt starts")
    holder.ask("renew", ended=[{"id": start["id"], "error": error}])


def fail_work(holder, error):
    holder.ask("lead")
    holder.ask("renew")
    holder.ask("release", error=error)


def records_of(lab, collector, fail, error):
    """Reports the error to a member. Returns a reader for each place that records it."""
    variables, bodies = collector
    member = lab.member(LONG_LEASE, environment=variables)
    fail(member.connect(), error)

    places = {
        "the status": lambda: json.dumps(member.get("/status")[1]).encode(),
        "the journal": lambda: http_get(member.port, "/journal", 20)[1],
        "the spans": lambda: b"".join(bodies),
        "the log": lambda: lab.logs().encode(),
    }
    if fail is fail_job:
        [state] = (lab.directory / "a").glob("group*.state")
        places["the state file"] = state.read_bytes
        places["the list of jobs"] = lambda: job_list(member)
    return places


def job_list(member):
    command = [PROGRAM, "job", "list", "--json", f"127.0.0.1:{member.port}"]
    return subprocess.run(command, capture_output=True, check=False).stdout


@pytest.mark.parametrize("fail", [fail_job, fail_work])
def test_no_record_of_a_failure_has_a_token(lab, collector, fail):
    error = (
        "401 for https://hooks.example/services/hunter1?id=hunter2 with Bearer hunter3, and "
        "password=hunter4 for s3://store/a?sig=hunter5&key=hunter6&region=north"
    )
    for place, read in records_of(lab, collector, fail, error).items():
        wait_until(lambda read=read: b"&region=north" in read(), f"the error is in {place}")
        assert b"https://hooks.example/***" in read(), place
        assert b"hunter" not in read(), place


@pytest.mark.parametrize("fail", [fail_job, fail_work])
def test_no_record_of_a_failure_has_a_secret_of_the_environment(lab, collector, fail):
    variables, bodies = collector
    variables = {**variables, "API_KEY": "hunter2Zq7Xw2Lp\n", "REGION": "europe-north-1"}
    error = "europe-north-1 refuses b'hunter2Zq7Xw2Lp\\n'"

    for place, read in records_of(lab, (variables, bodies), fail, error).items():
        wait_until(lambda read=read: b"europe-north-1 refuses" in read(), f"it is in {place}")
        assert b"hunter" not in read(), place


@pytest.mark.parametrize("fail", [fail_job, fail_work])
@pytest.mark.parametrize("case", ERRORS)
def test_no_record_of_a_failure_has_the_password(lab, collector, fail, case):
    for place, read in records_of(lab, collector, fail, ERRORS[case]).items():
        wait_until(lambda read=read: b"postgresql://app:" in read(), f"the error is in {place}")
        assert b"app:h" not in read(), place
