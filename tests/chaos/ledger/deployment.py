"""Three replicas of a service, each with its member: embedded in Rust, or else as a sidecar."""

import json
import multiprocessing
import signal
import subprocess
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any

from harness import PROGRAM, TIMEOUT, Lab, wait_until
from jaeger import SERVICE, Jaeger
from judge import CLUSTER, Call
from model import Model
from processes import open_url

# In seconds. Up to twelve replicas load their libraries at once.
START_LIMIT = 60
JOBS = ("consume", "report")
RUST_JOBS = ("consume", "items", "tasks", "report", "render")

# Importing the libraries takes seconds, so one process does it, and the replicas are its forks.
FORKS = multiprocessing.get_context("forkserver")
FORKS.set_forkserver_preload(["python_service.app", "openai.resources.chat", "genai_prices.data"])


class Deployment:
    def __init__(self, lab: Lab, library: str, work: str) -> None:
        self.lab = lab
        self.library = library
        self.name = f"{library}-{work}"
        self.embeds_member = library == "rig"
        jobs = RUST_JOBS if self.embeds_member else JOBS
        self.jobs: list[str | None] = [None] if work == "loop" else [*jobs]
        self.model = Model()
        self.jaeger = Jaeger(lab, f"{self.name}-jaeger")

        members = lab.cluster(f"--cluster={CLUSTER}", prefix=f"{self.name}-")
        self.members = {member.name: member for member in members}
        self._sidecars = [] if self.embeds_member else members
        self._services: dict[str, subprocess.Popen[bytes] | BaseProcess] = {}
        self._ports = {node: lab.port() for node in self.members}

        export = {
            "OTEL_EXPORTER_OTLP_ENDPOINT": self.jaeger.otlp_url,
            "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf",
            "OTEL_METRICS_EXPORTER": "none",
        }
        for member in self._sidecars:
            member.environment = export
        self._environment = export | {
            "OTEL_SERVICE_NAME": SERVICE,
            "OPENAI_BASE_URL": self.model.url,
            "OPENAI_API_KEY": "none",
            "LIBRARY": library,
            "WORK": work,
        }

    def start(self) -> None:
        for node in self.members:
            self.start_service(node)
        for member in self._sidecars:
            member.start()
        self.wait_until_ready()

    def start_service(self, node: str) -> None:
        if self.embeds_member:
            self._services[node] = self._spawn_rust_service(node)
            return

        environment = self._environment | {
            "HUSTINGS_SOCKET": self.members[node].socket,
            "PORT": str(self._ports[node]),
        }
        if self.library.startswith("vercel"):
            command = ["node", self.lab.directory / "node_service/app.mjs"]
            self._services[node] = self.lab.spawn(f"{node}-service", command, environment)
            return

        log = self.lab.directory / f"{node}-service.log"
        process = FORKS.Process(target=serve, args=(self.lab.environment | environment, log))
        process.start()
        self._services[node] = process

    def wait_until_ready(self) -> None:
        wait_until(
            lambda: all(it.get("/ready/work")[0] == 200 for it in self.members.values()),
            "every replica can take the work",
            START_LIMIT,
        )

    def stop(self) -> None:
        """Ends the replicas in good order, so that they export all their spans."""
        for service in self._services.values():
            service.terminate()
        wait_until(lambda: not any(map(is_running, self._services.values())), "the services exit")

        for member in self._sidecars:
            member.signal(signal.SIGTERM)
        for member in self._sidecars:
            member.process.wait(TIMEOUT)

    def close(self) -> None:
        for service in self._services.values():
            service.kill()
        for member in self._sidecars:
            member.process.kill()
        self.jaeger.process.kill()

    def kill_service(self, node: str) -> None:
        self._services[node].kill()

    def caller(self, call: Call) -> str:
        return next(node for node, it in self._services.items() if it.pid == call.pid)

    def send_request(self, node: str) -> None:
        open_url(f"http://127.0.0.1:{self._ports[node]}/", timeout=TIMEOUT).close()

    def read(self, *arguments: str) -> Any:
        """Returns the JSON report of a trace command."""
        command = [PROGRAM, *arguments, "--json", f"--jaeger={self.jaeger.url}"]
        result = subprocess.run(
            command, capture_output=True, text=True, timeout=TIMEOUT, check=False
        )
        assert result.returncode == 0, f"{' '.join(arguments)} failed: {result.stderr}"
        return json.loads(result.stdout)

    def _spawn_rust_service(self, node: str) -> subprocess.Popen[bytes]:
        peers = [f"{it.name}=127.0.0.1:{it.port}" for it in self.members.values()]
        environment = self._environment | {
            "HUSTINGS_CLUSTER": CLUSTER,
            "HUSTINGS_ID": node,
            "HUSTINGS_PEERS": ",".join(peers),
            "HUSTINGS_DATA": str(self.lab.directory / node),
        }
        command = ["hustings-rust-service", "support", str(self._ports[node])]
        process: subprocess.Popen[bytes] = self.lab.spawn(f"{node}-service", command, environment)
        return process


def serve(environment: dict[str, str], log: Path) -> None:
    from python_service import app

    app.main(environment, log)


def is_running(process: subprocess.Popen[bytes] | BaseProcess) -> bool:
    return process.is_alive() if isinstance(process, BaseProcess) else process.poll() is None
