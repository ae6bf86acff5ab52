"""Runs agents of five libraries through handovers and kills, and compares what `hustings` reads
from Jaeger with the ledger of their model.

Start it with .ci/scripts/harness ledger.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

import scenario
from deployment import Deployment
from harness import Lab
from judge import Call, Judge

LIBRARIES = ("pydantic-ai", "langgraph", "openai", "vercel-6", "vercel-7", "rig")
RUNS = [f"{library}-{work}" for work in ("jobs", "loop") for library in LIBRARIES]


def main() -> int:
    parser = argparse.ArgumentParser(prog=".ci/scripts/harness ledger", description=__doc__)
    parser.add_argument("runs", nargs="*", help=f"of {', '.join(RUNS)} (default: all)")
    parser.add_argument("--parallel", type=int, default=4, help="runs at a time (default: 4)")
    parser.add_argument("--node-modules", type=Path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.runs) - set(RUNS):
        parser.error(f"no run is named {min(unknown)}: choose from {', '.join(RUNS)}")

    # Nothing may leave loopback, so no key, proxy or tracing service of the user is inherited.
    for name in set(os.environ) - {"PATH", "PYTHONPATH", "TMPDIR"}:
        del os.environ[name]
    os.environ["LANGSMITH_TRACING"] = "false"

    with Lab() as lab, ThreadPoolExecutor(options.parallel) as pool:
        shutil.copytree(Path(__file__).parent / "node_service", lab.directory / "node_service")
        (lab.directory / "node_modules").symlink_to(options.node_modules.resolve())
        passed = list(pool.map(partial(check, lab), options.runs or RUNS))
    return 0 if all(passed) else 1


def check(lab: Lab, name: str) -> bool:
    passed = True
    with closing(Deployment(lab, *name.rsplit("-", 1))) as site:
        for phase in (scenario.handovers, scenario.kills):
            title = f"{name}, {phase.__name__}"
            began = time.monotonic()
            try:
                site.start()
                held = phase(site)
                site.stop()

                judge = Judge(site.model.ledger, site.jaeger.evidence(), phase is scenario.kills)
                violations = list(read_back(site, judge, held))
            except (AssertionError, OSError, subprocess.TimeoutExpired) as error:
                print(f"{title}: FAILED: {error}\n    {save_evidence(site)}", flush=True)
                return False

            counts = f"{len(judge.exported)} of {len(judge.ledger)} calls exported"
            verdict = "FAILED" if violations else "passed"
            report = [f"{title}: {verdict} in {time.monotonic() - began:.0f} s, {counts}"]
            if violations:
                report += [*violations, save_evidence(site)]
                passed = False
            print("\n    ".join(report), flush=True)
    return passed


def read_back(site: Deployment, judge: Judge, held: list[Call]) -> Iterator[str]:
    has_agent = site.library not in ("openai", "rig")
    yield from judge.exports(records_tools=has_agent)
    for by in ("model", "leader", "job"):
        yield from judge.costs(site.read("costs", f"--by={by}"))

    graph = site.read("graph")
    yield from judge.graph(graph)
    yield from judge.requests(graph["requests"], has_agent)

    # `request` reads one trace, so it gets the runs that were struck, and an unrelated one.
    unrelated = [it for it in judge.exported if it.term is None]
    runs = {it.run for it in held + unrelated[-1:]}
    for trace in sorted(judge.traces([it for it in judge.ledger if it.run in runs])):
        try:
            yield from judge.request(trace, site.read("request", trace))
        except AssertionError as error:
            yield str(error).strip()


def save_evidence(site: Deployment) -> str:
    folder = Path(tempfile.mkdtemp(prefix=f"hustings-ledger-{site.name}-"))
    calls = [json.dumps(it._asdict()) + "\n" for it in site.model.ledger]
    (folder / "ledger.jsonl").write_text("".join(calls))
    (folder / "traces.json").write_text(json.dumps(site.jaeger.download()))
    for log in site.lab.directory.glob(f"{site.name}-*.log"):
        shutil.copy(log, folder)
    return f"ledger, traces and logs: {folder}"


if __name__ == "__main__":
    sys.exit(main())
