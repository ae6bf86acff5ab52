"""Compares what exporting costs under two programs. The method is in benches/README.md."""

import argparse
import contextlib
import json
import os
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

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests/support"))

from processes import fetch, poll, reserved_port, running_process

WARM_UP = 35
TRANSFERS = 60


@dataclass
class Cluster:
    program: Path
    folder: Path
    addresses: dict[str, str]
    pids: list[int]
    # The bytes of the request bodies, by path.
    received: Counter[str]

    def leader(self) -> str | None:
        leading = (n for n, at in self.addresses.items() if fetch(f"http://{at}/leader", 5))
        return next(leading, None)

    def cpu_seconds(self) -> float:
        threads = (it for pid in self.pids for it in Path(f"/proc/{pid}/task").iterdir())
        return sum(int((it / "schedstat").read_text().split()[0]) for it in threads) / 1e9

    def transfer(self) -> None:
        address = self.addresses[poll(self.leader, "for a leader", 30)]
        subprocess.run([self.program, "transfer", address], check=True, capture_output=True)

    def elections_ms(self) -> list[float]:
        """Returns each time without a leader, apart from the one at the start."""
        terms = subprocess.check_output([self.program, "terms", "--json", self.folder])
        gaps = [it for it in json.loads(terms)["intervals"] if it["kind"] == "leaderless"]
        ends = [[datetime.fromisoformat(gap[end]) for end in ("from", "to")] for gap in gaps[1:]]
        return [(until - since).total_seconds() * 1000 for since, until in ends]


@contextlib.contextmanager
def collector(received: Counter[str]) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            size = len(self.rfile.read(int(self.headers["Content-Length"])))
            received[self.path] += size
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
    }

    peers = [f"--peer={node}={address}" for node, address in addresses.items()]
    for node in addresses:
        command = [program, "run", "--cluster=planner", f"--id={node}", f"--data={folder / node}"]
        member = running_process(command + peers + work, env=variables, stderr=subprocess.DEVNULL)
        cluster.pids.append(stack.enter_context(member).pid)
    return cluster


def measure_volume(clusters: dict[str, Cluster], seconds: int) -> None:
    time.sleep(WARM_UP)
    before = {name: (it.received.copy(), it.cpu_seconds()) for name, it in clusters.items()}
    time.sleep(seconds)

    print(f"{'':22}MB/h of spans  of metrics  CPU, % of a core")
    for name, cluster in clusters.items():
        sent = cluster.received - before[name][0]
        spans, metrics = (sent[f"/v1/{it}"] * 3600 / seconds / 1e6 for it in ("traces", "metrics"))
        cpu = (cluster.cpu_seconds() - before[name][1]) * 100 / seconds
        print(f"{name:22}{spans:13.1f}{metrics:12.1f}{cpu:18.3f}")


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
    parser.add_argument("baseline", type=Path, help="another, such as the last release")
    parser.add_argument("--seconds", type=int, default=200, help="how long to count (200)")
    options = parser.parse_args()

    idle, job = ["--", "sleep", "infinity"], ["--schedule=2s", "--", "true"]
    with contextlib.ExitStack() as stack:
        clusters = {
            "idle": start(stack, options.program.resolve(), idle),
            "idle, baseline": start(stack, options.baseline.resolve(), idle),
        }
        with contextlib.ExitStack() as inner:
            busy = {"a job every 2 s": start(inner, options.program.resolve(), job)}
            measure_volume(clusters | busy, options.seconds)
        measure_elections(clusters)


if __name__ == "__main__":
    main()
