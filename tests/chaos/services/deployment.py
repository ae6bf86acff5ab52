"""Three replicas of a service, and the operator's steps from docs/guide/8-releases.md."""

import json
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from backends import Database, Upstream
from harness import PROGRAM, Lab, wait_until
from judge import Outage
from processes import fetch
from releases import HERE, Service

NODES = "abc"
DRAIN_LIMIT = 3
SHUTDOWN_LIMIT = DRAIN_LIMIT + 20
REQUEST_TIMEOUT = 10


class Safeguards(NamedTuple):
    fence: bool = True
    # Without it, a rollout waits only for `/ready`.
    gate: bool = True
    kill_holder: bool = True
    liveness: bool = True


class Deployment:
    def __init__(self, lab: Lab, service: Service, safeguards: Safeguards) -> None:
        self.lab = lab
        self.service = service
        self.safeguards = safeguards
        self.database = Database(lab)
        self.upstream = Upstream()
        self.outages: list[Outage] = []

        options = ["--standby", f"--drain-limit={DRAIN_LIMIT}s"]
        if not safeguards.kill_holder:
            options.append("--kill-holder=false")
        self.members = {member.name: member for member in lab.cluster(*options)}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.releases: dict[str, str] = {}
        self._ports = {node: lab.port() for node in NODES}

    def deploy(self, node: str, release: str) -> None:
        folder = self.lab.directory / release
        if not folder.exists():
            self.service.build(release, folder, self.safeguards.fence)

        if old := self.processes.get(node):
            old.terminate()
            code = old.wait(SHUTDOWN_LIMIT)
            may_crash = self.service.embeds_member and self.releases[node] == "bad"
            assert code == 0 or may_crash, f"{node} exited with {code}"

        parent = ["env", "--chdir", folder, *self._supervisor(node)]
        command = self.service.command.format(port=self._ports[node]).split()
        environment = {
            "DATABASE_URL": self.database.url,
            "UPSTREAM_URL": self.upstream.url,
            "RELEASE": release,
        }
        if self.service.embeds_member:
            environment |= self._settings(node)
        self.processes[node] = self.lab.spawn(node, [*parent, "--", *command], environment)
        self.releases[node] = release

    def trial(self, node: str, *flags: str) -> bool:
        done = self.hustings("trial", node, *flags)
        if done.returncode != 0:
            print(done.stdout, end="", flush=True)
        return done.returncode == 0

    def gate(self, node: str, *flags: str) -> bool:
        if self.safeguards.gate:
            return self.trial(node, "--ready-only", *flags)

        # It takes as long as the gate, so that the work's gap shows.
        end = time.monotonic() + 10
        wait_until(lambda: time.monotonic() > end and self.passes(node, "/ready"), "it is ready")
        return True

    def hustings(self, verb: str, node: str, *flags: str) -> subprocess.CompletedProcess[str]:
        command = [PROGRAM, verb, self._address(node), *flags]
        return subprocess.run(
            command, env=self.lab.environment, capture_output=True, text=True, check=False
        )

    def passes(self, node: str, probe: str) -> bool:
        return fetch(f"http://{self._address(node)}{probe}", REQUEST_TIMEOUT) is not None

    def serves(self, node: str) -> bool:
        """Whether the application answers HTTP, in the release that was deployed."""
        body = fetch(f"http://127.0.0.1:{self._ports[node]}/", REQUEST_TIMEOUT)
        return body is not None and json.loads(body) == {"release": self.releases[node]}

    def log(self, node: str) -> str:
        return Path(self.lab.directory, f"{node}.log").read_text(errors="replace")

    def _supervisor(self, node: str) -> list[str]:
        if not self.service.embeds_member:
            return [PROGRAM, "run", *self.members[node].arguments]

        command = [sys.executable, str(HERE / "supervisor.py")]
        if self.safeguards.liveness:
            command.append(f"--liveness=http://{self._address(node)}/live")
        return command

    def _settings(self, node: str) -> dict[str, str]:
        return {
            "HUSTINGS_CLUSTER": "shop",
            "HUSTINGS_ID": node,
            "HUSTINGS_PEERS": ",".join(f"{it}={self._address(it)}" for it in NODES),
            "HUSTINGS_DATA": str(self.lab.directory / node),
            "HUSTINGS_DRAIN_LIMIT": f"{DRAIN_LIMIT}s",
            "OTEL_EXPORTER_OTLP_ENDPOINT": self.upstream.url,
            "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf",
        }

    def _address(self, node: str) -> str:
        return f"127.0.0.1:{self.members[node].port}"
