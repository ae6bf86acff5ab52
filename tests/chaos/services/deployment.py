"""Three replicas of a service, and the operator's steps from docs/guide/8-releases.md."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path
from typing import NamedTuple
from urllib.request import urlopen

from backends import Database, Upstream
from harness import PROGRAM, Lab
from judge import Outage
from releases import HERE, Service

NODES = "abc"
DRAIN_LIMIT = 3
SHUTDOWN_LIMIT = DRAIN_LIMIT + 20
MANUAL = HERE.parents[2] / "docs/guide/8-releases.md"


class Safeguards(NamedTuple):
    fence: bool = True
    probe: str = "/ready/work"
    kill_holder: bool = True


class Deployment:
    def __init__(self, lab: Lab, service: Service, safeguards: Safeguards) -> None:
        self.lab = lab
        self.service = service
        self.safeguards = safeguards
        self.database = Database(lab)
        self.upstream = Upstream()
        self.outages: list[Outage] = []

        options = ["--standby", f"--drain-limit={DRAIN_LIMIT}s"]
        if safeguards.kill_holder:
            options.append("--kill-holder")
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
            assert old.wait(SHUTDOWN_LIMIT) == 0, f"{node} exited with {old.returncode}"

        member = ["env", "--chdir", folder, PROGRAM, "run", *self.members[node].arguments]
        command = self.service.command.format(port=self._ports[node]).split()
        environment = {
            "DATABASE_URL": self.database.url,
            "UPSTREAM_URL": self.upstream.url,
            "RELEASE": release,
        }
        self.processes[node] = self.lab.spawn(node, [*member, "--", *command], environment)
        self.releases[node] = release

    def gate(self, node: str, timeout: float | None = None) -> bool:
        """Runs the manual's own shell function."""
        [function] = re.findall(r"(?ms)^gate\(\).*?^}", MANUAL.read_text())
        function = function.replace("/ready/work", self.safeguards.probe)
        command = ["sh", "-c", f"{function}\ngate {self._address(node)}"]
        try:
            return subprocess.run(command, timeout=timeout, check=False).returncode == 0
        except subprocess.TimeoutExpired:
            return False

    def hustings(self, verb: str, node: str) -> subprocess.CompletedProcess[str]:
        command = [PROGRAM, verb, self._address(node)]
        return subprocess.run(
            command, env=self.lab.environment, capture_output=True, text=True, check=False
        )

    def passes(self, node: str, probe: str) -> bool:
        return fetch(f"http://{self._address(node)}{probe}") is not None

    def serves(self, node: str) -> bool:
        """Whether the application answers HTTP, in the release that was deployed."""
        body = fetch(f"http://127.0.0.1:{self._ports[node]}/")
        return body is not None and json.loads(body) == {"release": self.releases[node]}

    def log(self, node: str) -> str:
        return Path(self.lab.directory, f"{node}.log").read_text(errors="replace")

    def _address(self, node: str) -> str:
        return f"127.0.0.1:{self.members[node].port}"


def fetch(url: str) -> bytes | None:
    try:
        with urlopen(url, timeout=10) as response:
            return bytes(response.read())
    except OSError:
        return None
