"""Measures what exporting and jobs cost. The method is in benches/README.md."""

import argparse
import contextlib
import gzip
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

ROOT = Path(__file__).resolve().parents[1]
sys.path.append(str(ROOT / "tests/support"))

from processes import fetch, open_url, poll, reserved_port, running_process

WARM_UP = 35
TRANSFERS = 60

# An application with a job every 2 s, and as many yearly jobs as its argument says.
JOBS = """
import asyncio, sys, hustings

async def nothing(lead):
    pass

count = int(sys.argv[1])
idle = [hustings.Job(f"yearly-{n}", nothing, schedule="30 2 1 7 *") for n in range(count)]
asyncio.run(hustings.while_leader([hustings.Job("often", nothing, schedule="2s"), *idle]))
"""


@dataclass
class Cluster:
    program: Path
    folder: Path
    addresses: dict[str, str]
    pids: list[int]
    # The bytes of the request bodies by path, their "uncompressed" bytes, and the "spans".
    received: Counter[str]

    def leader(self) -> str | None:
        leading = (n for n, at in self.addresses.items() if fetch(f"http://{at}/leader", 5))
        return next(leading, None)

    def cpu_seconds(self) -> float:
        threads = (it for pid in self.pids for it in Path(f"/proc/{pid}/task").iterdir())
        return sum(int((it / "schedstat").read_text().split()[0]) for it in threads) / 1e9

    def series(self) -> int:
        """Counts each bucket of a histogram as one series."""
        lines = []
        for address in self.addresses.values():
            with open_url(f"http://{address}/metrics", timeout=30) as answer:
                lines += answer.read().splitlines()
        return sum(1 for line in lines if line and not line.startswith(b"#"))

    def bytes_between_members(self) -> int:
        """Sums the TCP payload that the members' open connections have carried so far."""
        ends = [f"{end} {at}" for at in self.addresses.values() for end in ("src", "dst")]
        command = ["ss", "-tinH", "state", "established", " or ".join(ends)]
        return sum(map(int, re.findall(rb"bytes_sent:(\d+)", subprocess.check_output(command))))

    def totals(self) -> Counter[str]:
        return self.received + Counter(traffic=self.bytes_between_members())

    def transfer(self) -> None:
        address = self.addresses[poll(self.leader, "for a leader", 30)]
        subprocess.run([self.program, "transfer", address], check=True, capture_output=True)

    def elections_ms(self) -> list[float]:
        """Returns each time without a leader, apart from the one at the start."""
        terms = subprocess.check_output([self.program, "terms", "--json", self.folder])
        gaps = [it for it in json.loads(terms)["intervals"] if it["kind"] == "leaderless"]
        ends = [[datetime.fromisoformat(gap[end]) for end in ("from", "to")] for gap in gaps[1:]]
        return [(until - since).total_seconds() * 1000 for since, until in ends]


def count_spans(body: bytes) -> int:
    resources = ExportTraceServiceRequest.FromString(body).resource_spans
    return sum(len(scope.spans) for resource in resources for scope in resource.scope_spans)


@contextlib.contextmanager
def collector(received: Counter[str]) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            received[self.path] += len(body)

            if self.headers["Content-Encoding"] == "gzip":
                body = gzip.decompress(body)
            received["uncompressed"] += len(body)
            if self.path == "/v1/traces":
                received["spans"] += count_spans(body)
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def start(stack: contextlib.ExitStack, program: Path, work: list[str]) -> Cluster:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    ports = {node: stack.enter_context(reserved_port()) for node in ("n1", "n2", "n3")}
    addresses = {node: f"127.0.0.1:{port}" for node, port in ports.items()}
    cluster = Cluster(program, folder, addresses, [], Counter())
    variables = os.environ | {
        "OTEL_EXPORTER_OTLP_ENDPOINT": stack.enter_context(collector(cluster.received)),
        "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf",
        "PYTHONPATH": str(ROOT / "clients/python/src"),
    }

    peers = [f"--peer={node}={address}" for node, address in addresses.items()]
    for node in addresses:
        command = [program, "run", "--cluster=planner", f"--id={node}", f"--data={folder / node}"]
        member = running_process(command + peers + work, env=variables, stderr=subprocess.DEVNULL)
        cluster.pids.append(stack.enter_context(member).pid)
    return cluster


def measure_volume(clusters: dict[str, Cluster], seconds: int) -> None:
    time.sleep(WARM_UP)
    before = {name: (it.totals(), it.cpu_seconds()) for name, it in clusters.items()}
    time.sleep(seconds)
    after = {name: (it.totals(), it.cpu_seconds()) for name, it in clusters.items()}

    columns = ["spans", "MB of spans", "series", "MB of metrics", "MB uncompressed"]
    columns += ["MB between members", "CPU, % of a core"]
    print("| in an hour |", " | ".join(columns), "|")
    print("|---" * (len(columns) + 1) + "|")
    for name, cluster in clusters.items():
        sent = after[name][0] - before[name][0]
        keys = ("/v1/traces", "/v1/metrics", "uncompressed", "traffic")
        traces, metrics, uncompressed, traffic = (sent[it] * 3600 / seconds / 1e6 for it in keys)
        spans = sent["spans"] * 3600 / seconds
        cpu = (after[name][1] - before[name][1]) * 100 / seconds
        print(
            f"| {name} | {spans:.0f} | {traces:.1f} | {cluster.series()} | {metrics:.1f} "
            f"| {uncompressed:.1f} | {traffic:.1f} | {cpu:.3f} |"
        )


def measure_elections(clusters: dict[str, Cluster]) -> None:
    for _ in range(TRANSFERS):
        for cluster in clusters.values():
            cluster.transfer()

    print(f"\n{'':22}elections  median, ms  mean, ms")
    for name, cluster in clusters.items():
        times = cluster.elections_ms()
        median, mean = statistics.median(times), statistics.mean(times)
        print(f"{name:22}{len(times):9}{median:12.1f}{mean:10.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the `hustings` to measure")
    parser.add_argument("baseline", type=Path, nargs="?", help="another, such as the last release")
    parser.add_argument("--seconds", type=int, default=200, help="how long to count (200)")
    options = parser.parse_args()

    program = options.program.resolve()
    idle = ["--", "sleep", "infinity"]
    python = ["--standby", "--", sys.executable, "-c", JOBS]
    jobs = {
        "a job every 2 s": ["--schedule=2s", "--", "true"],
        "that job in Python": [*python, "0"],
        "and 100 jobs that are not due": [*python, "100"],
    }

    with contextlib.ExitStack() as stack:
        clusters = {"idle": start(stack, program, idle)}
        if options.baseline:
            clusters["idle, baseline"] = start(stack, options.baseline.resolve(), idle)

        with contextlib.ExitStack() as inner:
            busy = {name: start(inner, program, work) for name, work in jobs.items()}
            measure_volume(clusters | busy, options.seconds)
        measure_elections(clusters)


if __name__ == "__main__":
    main()
