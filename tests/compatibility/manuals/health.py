"""Samples a member's probes, `hustings status` and pages."""

import json
import subprocess
import threading
from collections.abc import Mapping
from pathlib import Path

from judge import Health
from processes import fetch

PROBES = ("/leader", "/ready", "/ready/work", "/live")
TIMEOUT = 30.0
# Many runs are sampled at the same moment. Their commands must not starve this process, because a
# member closes a connection that has sent nothing for 2 s.
COMMANDS = threading.Semaphore(3)


def sample(address: str, programs: Mapping[str, Path]) -> Health:
    """`programs` names each `hustings` whose `status` is asked."""
    passing = passing_probes(address)

    body = fetch(f"http://{address}/status", TIMEOUT)
    if body is None:
        raise ConnectionError("the member does not answer /status")
    conditions = json.loads(body)["conditions"]

    works = {program: status_passes(program, address) for program in set(programs.values())}
    passing |= {name for name, program in programs.items() if works[program]}

    kinds = frozenset(it["kind"] for it in conditions)
    pages = frozenset(it["kind"] for it in conditions if it["severity"] == "page")
    return Health(passing, kinds, pages)


def passing_probes(address: str) -> frozenset[str]:
    return frozenset(probe for probe in PROBES if passes(address, probe))


def passes(address: str, probe: str) -> bool:
    return fetch(f"http://{address}{probe}", TIMEOUT) is not None


def status_passes(program: Path, address: str) -> bool:
    command = [str(program), "status", address]
    with COMMANDS:
        done = subprocess.run(command, env={}, capture_output=True, timeout=TIMEOUT, check=False)
    return done.returncode == 0
