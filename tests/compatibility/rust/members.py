"""Runs the programs in `src/bin` as members, beside a receiver of their spans."""

from __future__ import annotations

import contextlib
import gzip
import http.server
import json
import os
import signal
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from processes import http_get, poll, reserved_port, stop_process

PATIENCE = 100


class Members:
    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        self.spans: list[dict[str, Any]] = []
        self._folder = folder
        self._stack = stack
        self._ports: list[int] = []
        self._processes: list[subprocess.Popen[bytes]] = []
        self._variables = {"HUSTINGS_CLUSTER": "desk", "NO_COLOR": "1"}

    def export_spans(self) -> None:
        port = self._stack.enter_context(_receiver(self.spans))
        self._variables["OTEL_EXPORTER_OTLP_ENDPOINT"] = f"http://127.0.0.1:{port}"
        self._variables["OTEL_EXPORTER_OTLP_PROTOCOL"] = "http/json"

    def start(self, program: str, *words: str, count: int = 1, **variables: object) -> None:
        """Starts members `n0`, `n1` and so on. In `words`, `{name}` stands for each one's name."""
        self._ports = [self._stack.enter_context(reserved_port()) for _ in range(count)]
        peers = ",".join(f"n{at}=127.0.0.1:{port}" for at, port in enumerate(self._ports))
        shared = {**self._variables, **{name: str(value) for name, value in variables.items()}}

        for at in range(count):
            name = f"n{at}"
            own = {"HUSTINGS_PEERS": peers, "HUSTINGS_ID": name, "HUSTINGS_DATA": name}
            command = [f"{os.environ['RUST_PROGRAMS']}/{program}"]
            command += [word.format(name=name) for word in words]
            with self._path(at, "out").open("w") as out, self._path(at, "log").open("w") as log:
                process = subprocess.Popen(
                    command, env=shared | own, cwd=self._folder, stdout=out, stderr=log
                )
            self._processes.append(process)
            self._stack.callback(stop_process, process, signal.SIGKILL, PATIENCE)

    def run(self, program: str, *words: str, **variables: object) -> str:
        """Runs one member to its end, and returns its output."""
        self.start(program, *words, count=1, **variables)
        assert self._processes[0].wait(PATIENCE) == 0, self.output() + self.log()
        return self.output()

    def stop(self, at: int, number: int = signal.SIGTERM) -> int:
        return stop_process(self._processes[at], number, PATIENCE)

    def output(self, at: int = 0) -> str:
        return self._path(at, "out").read_text()

    def log(self, at: int = 0) -> str:
        return self._path(at, "log").read_text()

    def worker(self, besides: int | None = None) -> int:
        """Waits for a member whose work has begun."""
        others = [at for at in range(len(self._ports)) if at != besides]
        return poll(lambda: [at for at in others if "begin" in self.output(at)], "for work", 60)[0]

    def is_live(self) -> bool:
        return http_get(self._ports[0], "/live", PATIENCE)[0] == 200

    def traces_of(self, *names: str) -> set[str]:
        return {span["traceId"] for span in self.spans if span["name"] in names}

    def _path(self, at: int, suffix: str) -> Path:
        return self._folder / f"{at}.{suffix}"


@contextlib.contextmanager
def _receiver(spans: list[dict[str, Any]]) -> Iterator[int]:
    """Serves OTLP JSON, and yields its port."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["content-length"]))
            export = json.loads(gzip.decompress(body) if self.headers["content-encoding"] else body)
            for resource in export.get("resourceSpans", []):
                spans.extend(span for scope in resource["scopeSpans"] for span in scope["spans"])
            self.wfile.write(b"HTTP/1.0 200 OK\r\ncontent-type: application/json\r\n\r\n{}")

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
