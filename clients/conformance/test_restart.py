"""A standby command starts again after exit 0, unless its work is complete or the user says so."""

import json
import signal
import sys

import pytest

from harness import CLIENTS, LONG_LEASE, TIMEOUT, wait_until
from test_jobs import COMMANDS, RELAY, next_attempt

RESTARTS = "the command ended (exit status 0), and starts again"
FINAL = "this member only votes now"
# Sends each line of its arguments, and exits without waiting for the last answer.
HASTY_CLIENT = """
import os, socket, sys
member = socket.socket(socket.AF_UNIX)
member.connect(os.environ["HUSTINGS_SOCKET"])
for line in sys.argv[1:-1]:
    member.sendall(line.encode() + b"\\n")
    member.recv(4096)
member.sendall(sys.argv[-1].encode() + b"\\n")
os._exit(0)
"""
LEAD = {"op": "lead"}
FINISH = {"op": "release", "finished": True}


def standby(lab, command, *flags, environment=None):
    return lab.member(LONG_LEASE, *flags, "--standby", "--", *command, environment=environment)


def decision(lab):
    """Returns what the member has logged about exit 0."""
    [line] = wait_until(lambda: [it for it in (RESTARTS, FINAL) if it in lab.logs()], "an exit")
    return line


def test_a_failed_start_is_repeated_with_backoff_even_without_a_leader(lab):
    lab.cluster("--standby", "--", "true")[0].start()

    wait_until(lambda: f"{RESTARTS} in 400ms" in lab.logs(), "the third exit")


@pytest.mark.long
def test_the_backoff_ends_at_5_s_and_a_shutdown_starts_nothing(lab):
    member = standby(lab, ["true"])
    wait_until(lambda: lab.logs().count(f"{RESTARTS} in 5s") == 2, "the longest wait repeats")
    starts = lab.logs().count("the command started")

    member.signal(signal.SIGTERM)

    assert member.process.wait(TIMEOUT) == 0
    assert lab.logs().count("the command started") == starts


@pytest.mark.parametrize("source", ["flag", "variable", "file"])
def test_a_chosen_on_failure_makes_the_exit_final(lab, source):
    file = lab.directory / "hustings.toml"
    file.write_text("restart = 'on-failure'")
    flags = {"flag": ["--restart=on-failure"], "file": [f"--config={file}"]}.get(source, [])
    environment = {"HUSTINGS_RESTART": "on-failure"} if source == "variable" else None

    standby(lab, ["true"], *flags, environment=environment)

    assert decision(lab) == FINAL


@pytest.mark.parametrize(("flags", "expected"), [([], FINAL), (["--restart=always"], RESTARTS)])
def test_work_that_returns_by_itself(lab, client, flags, expected):
    standby(lab, client.command, *flags)
    holder = lab.accept()
    holder.started()

    holder.tell("return", "done")

    assert decision(lab) == expected


def test_work_that_returns_because_its_server_stops_runs_again(lab, client):
    standby(lab, client.stoppable)
    holder = lab.accept()
    holder.started()

    holder.signal(signal.SIGTERM)
    assert holder.ask("sleep", 3600) is False
    holder.tell("return")

    assert decision(lab) == RESTARTS
    lab.accept().started()


@pytest.mark.parametrize("language", COMMANDS)
def test_a_server_with_jobs_runs_again(lab, language):
    standby(lab, [*COMMANDS[language], json.dumps([RELAY])])
    server = lab.accept()
    attempt = next_attempt(lab)

    server.signal(signal.SIGTERM)
    wait_until(lambda: attempt.ask("stopping"), "the job is asked to stop")
    attempt.tell("return")

    assert decision(lab) == RESTARTS


@pytest.mark.parametrize(
    ("requests", "expected"),
    [
        ([LEAD, FINISH], FINAL),
        ([LEAD, FINISH | {"error": "bug"}], RESTARTS),
        ([LEAD, {"op": "renew"}], RESTARTS),
        ([LEAD, FINISH, LEAD, {"op": "release"}], RESTARTS),
        ([{"op": "job", **RELAY}, LEAD, FINISH], RESTARTS),
        ([FINISH], RESTARTS),
    ],
    ids=["finished", "failed", "no release", "led again", "jobs", "never led"],
)
def test_the_last_release_decides(lab, requests, expected):
    lines = [json.dumps({"v": 1, **it}) for it in requests]

    standby(lab, [sys.executable, "-c", HASTY_CLIENT, *lines])

    assert decision(lab) == expected


def test_work_that_finished_in_an_earlier_run_does_not_count(lab):
    script = '[ -e "$TMPDIR/ran" ] && exit 0; touch "$TMPDIR/ran"; "$@"; exit 3'
    standby(lab, ["sh", "-c", script, "sh", *CLIENTS["python"].command])
    holder = lab.accept()
    holder.started()

    holder.tell("return", "done")

    assert decision(lab) == RESTARTS
