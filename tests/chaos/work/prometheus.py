"""One Prometheus for all clusters, with the shipped rules on a faster clock."""

import contextlib
import json
import re
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from processes import fetch, open_url, running_process
from stage import ENV, HERE, HOST, PORTS, until

RULES = HERE.parents[2] / "examples/backends/rules.yaml"
SPEED = 5  # as for the drain limit, which is 2 s in place of 10 s
UNITS = {"s": 1, "m": 60, "h": 3600}
CONFIG = """
global: {scrape_interval: 2s, evaluation_interval: 3s}
rule_files: [rules.yaml]
scrape_configs:
  - {job_name: hustings, file_sd_configs: [{files: ["targets/*.json"]}]}
"""


class Prometheus:
    def __init__(self, directory: Path) -> None:
        self.dir = directory
        self.address = f"{HOST}:{next(PORTS)}"

    @contextlib.contextmanager
    def running(self) -> Iterator[Prometheus]:
        (self.dir / "targets").mkdir()
        (self.dir / "rules.yaml").write_text(shorten_delays(RULES.read_text()))
        (self.dir / "prometheus.yml").write_text(CONFIG)

        command = ["prometheus", f"--web.listen-address={self.address}", "--log.level=error"]
        command += ["--config.file=prometheus.yml", "--storage.tsdb.path=data"]
        command += ["--scrape.discovery-reload-interval=1s"]
        with running_process(command, cwd=self.dir, env=ENV, start_new_session=True):
            until(self.is_ready, "Prometheus")
            yield self

    def watch(self, cluster: str, addresses: list[str]) -> None:
        draft = self.dir / f"{cluster}.json"
        draft.write_text(json.dumps([{"targets": addresses}]))
        draft.rename(self.dir / "targets" / draft.name)

    def forget(self, cluster: str) -> None:
        self.watch(cluster, [])

    def members(self, cluster: str) -> int:
        return len(self.query(f'raft_node_term{{raft_cluster_id="{cluster}"}}'))

    def alerts(self, cluster: str) -> list[dict[str, str]]:
        """Returns the labels of each pending or firing alert."""
        return self.query(f'ALERTS{{raft_cluster_id="{cluster}"}}')

    def pages(self, cluster: str, since: float) -> list[str]:
        firing = f'ALERTS{{raft_cluster_id="{cluster}",severity="page",alertstate="firing"}}'
        found = self.query(f"max_over_time({firing}[{time.time() - since:.0f}s])")
        return sorted({labels["alertname"] for labels in found})

    def failed_evaluations(self) -> int:
        """A rule that cannot be evaluated is silent for every cluster."""
        with open_url(f"http://{self.address}/metrics", timeout=30) as response:
            text = response.read().decode()
        counts = re.findall(r"(?m)^prometheus_rule_evaluation_failures_total.* (\d+)$", text)
        return sum(map(int, counts))

    def is_ready(self) -> bool:
        return fetch(f"http://{self.address}/-/ready", timeout=30) is not None

    def query(self, expression: str) -> list[Any]:
        url = f"http://{self.address}/api/v1/query?{urlencode({'query': expression})}"
        with open_url(url, timeout=30) as response:
            return [series["metric"] for series in json.load(response)["data"]["result"]]


def shorten_delays(rules: str) -> str:
    """Divides each `for`, and each threshold that is marked `# seconds`. Windows stay as they are."""

    def delay(match: re.Match[str]) -> str:
        parts = re.findall(r"(\d+)([a-z]+)", match[2])
        seconds = sum(int(count) * UNITS[unit] for count, unit in parts)
        return f"{match[1]}{1000 * seconds // SPEED}ms"

    rules = re.sub(r"(?m)^( +(?:keep_firing_)?for: )(\w+)", delay, rules)
    return re.sub(r"\d+(?= # seconds)", lambda match: f"{int(match[0]) / SPEED:g}", rules)
