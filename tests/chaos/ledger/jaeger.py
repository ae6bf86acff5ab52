"""The real Jaeger, and the calls that have reached it. No code of hustings reads them here."""

import json
from pathlib import Path
from typing import Any

from harness import Lab, wait_until
from judge import TOOL, Evidence
from processes import open_url

BACKENDS = Path(__file__).resolve().parents[3] / "examples/backends"
SERVICE = "support"
INPUT_TOKENS = ("gen_ai.usage.input_tokens", "llm.token_count.prompt")
TOOL_SPANS = (TOOL, f"execute_tool {TOOL}", "ai.toolCall")


class Jaeger:
    def __init__(self, lab: Lab, name: str) -> None:
        listeners = ("PAGE", "QUERY_GRPC", "OTLP_GRPC", "OTLP_HTTP")
        environment = {f"JAEGER_{it}": f"127.0.0.1:{lab.port()}" for it in listeners}
        environment["JAEGER_UI_CONFIG"] = str(BACKENDS / "jaeger-ui.json")
        # Jaeger would export traces of its own queries to port 4317.
        environment["OTEL_TRACES_SAMPLER"] = "always_off"
        self.url = f"http://{environment['JAEGER_PAGE']}"
        self.otlp_url = f"http://{environment['JAEGER_OTLP_HTTP']}"

        # Without batching, a span can be read as soon as its export has returned.
        command = ["jaeger", f"--config={BACKENDS}/jaeger.yaml"]
        command.append("--set=service.pipelines.traces.processors=[]")
        self.process = lab.spawn(name, command, environment)
        log = lab.directory / f"{name}.log"
        wait_until(lambda: "Everything is ready" in log.read_text(), "Jaeger has started")

    def download(self) -> dict[str, Any]:
        """Returns all traces, also those of the members, in a form that `hustings` reads."""
        services = self._get("services")
        traces = {it["traceID"]: it for service in services for it in self._traces(service)}
        return {"data": list(traces.values())}

    def evidence(self) -> Evidence:
        return read_evidence(self.download()["data"])

    def has_call(self, input_tokens: int) -> bool:
        return any(
            self._get(f"traces?service={SERVICE}&tag={it}:{input_tokens}") for it in INPUT_TOKENS
        )

    def _traces(self, service: str) -> list[Any]:
        return self._get(f"traces?service={service}&limit=10000")

    def _get(self, path: str) -> list[Any]:
        with open_url(f"{self.url}/api/{path}", timeout=20) as response:
            return json.load(response)["data"] or []


def read_evidence(traces: list[Any]) -> Evidence:
    calls: dict[int, set[str]] = {}
    broken = set()
    crashed = set()
    tools = []
    for trace in traces:
        ids = {span["spanID"] for span in trace["spans"]}
        for span in trace["spans"]:
            if span["operationName"] in TOOL_SPANS:
                tools.append(trace["traceID"])

            tags = {it["key"]: it["value"] for it in span["tags"]}
            for key in tags.keys() & INPUT_TOKENS:
                calls.setdefault(int(tags[key]), set()).add(trace["traceID"])

            # The work of these services fails only when its process is killed.
            if span["operationName"] == "raft.work.failed":
                crashed.add(tags["raft.election.id"])

            parents = {
                it["spanID"] for it in span["references"] if it["traceID"] == trace["traceID"]
            }
            if parents - ids:
                broken.add(trace["traceID"])
    return Evidence(calls, broken, tools, crashed)
