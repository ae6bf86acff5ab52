"""Bad releases whose server stays up: workers that crash, and one broken job of two."""

import json
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

from harness import LONG_LEASE, PROGRAM, wait_until
from test_jobs import COMMANDS, RELAY, REPORT
from test_kill_holder import connect_from_process
from test_member import IDLE

MANUAL = Path(__file__).parents[2] / "docs/guide/8-releases.md"


def conditions(member):
    return [condition["kind"] for condition in member.get("/status")[1]["conditions"]]


def test_waiting_workers_that_crash_fail_the_probe_and_recycled_ones_do_not(lab):
    member = lab.member(LONG_LEASE)
    holder = member.connect()
    assert holder.ask("lead")["state"] == "leading"
    holder.request("renew")

    def end_waiting_worker(releases):
        worker, process = connect_from_process(lab, member)
        worker.request("lead")
        if releases:
            assert worker.ask("release") == IDLE
        process.send_signal(signal.SIGKILL)
        process.wait()

    for _ in range(3):
        end_waiting_worker(releases=True)
    assert member.get("/ready/work")[0] == 200

    end_waiting_worker(releases=False)
    wait_until(lambda: member.get("/ready/work")[0] == 503, "the probe fails")
    assert "command_failing" not in conditions(member)

    end_waiting_worker(releases=False)
    wait_until(lambda: "command_failing" in conditions(member), "it is a crash loop")


@pytest.mark.parametrize(
    ("report", "status"),
    [(REPORT | {"returns": True}, 0), (REPORT | {"error": "bug"}, 1), (REPORT, 1)],
    ids=["succeeds", "fails", "hangs"],
)
def test_the_trial_of_the_manual_notices_one_broken_job(lab, report, status):
    member = lab.member(LONG_LEASE)
    lab.driver([*COMMANDS["python"], json.dumps([report, RELAY])], member.socket)
    wait_until(lambda: member.get("/leader")[0] == 200, "the jobs run")

    assert trial(lab, member) == status


def test_the_trial_of_the_manual_accepts_a_long_run_in_progress(lab):
    member = lab.member(LONG_LEASE)
    # The trial ends well before the next due time.
    report = REPORT | {"schedule": "20s"}
    lab.driver([*COMMANDS["python"], json.dumps([report])], member.socket)

    def outcomes():
        return [job["outcome"] for job in member.get("/status")[1].get("jobs", [])]

    wait_until(lambda: outcomes() == ["running"], "the run is in progress", timeout=60)

    assert trial(lab, member) == 0


def trial(lab, member):
    [functions] = re.findall(r"(?ms)^failures\(\).*?^}", MANUAL.read_text())
    script = f'hustings() {{ "$0" "$@"; }}\n{functions}\ntrial 127.0.0.1:{member.port} a 3'
    command = ["sh", "-c", script, os.fspath(PROGRAM)]
    return subprocess.run(command, env=lab.environment, check=False).returncode
