"""Good and bad releases of real processes: the probe, `hustings trial`, and the guide's rollout."""

import json
import re
import signal
from pathlib import Path

import pytest

from harness import LONG_LEASE, PROGRAM, wait_until
from test_jobs import COMMANDS, RELAY, REPORT, relay_and_run
from test_kill_holder import connect_from_process
from test_member import IDLE

GUIDE = Path(__file__).parents[2] / "docs/guide"
# A job that is due every second and succeeds at once. `REPORT` runs until it is told to return.
GOOD = REPORT | {"returns": True}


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


@pytest.mark.parametrize("language", ["python", pytest.param("node", marks=pytest.mark.long)])
@pytest.mark.parametrize(
    ("report", "status", "line"),
    [
        (GOOD, 0, "succeeded: report"),
        (REPORT | {"error": "bug"}, 1, "job report failed"),
        pytest.param(REPORT, 1, "[job_overdue]", marks=pytest.mark.long),
    ],
    ids=["succeeds", "fails", "hangs"],
)
def test_a_trial_notices_one_broken_job(lab, language, report, status, line):
    member = lab.member(LONG_LEASE)
    trial = Trial(member, "--watch=2s")
    lab.driver([*COMMANDS[language], json.dumps([report, RELAY])], member.socket)
    if report == REPORT:
        # Only a brief success shows that the next run hangs.
        relay_and_run(lab)[1].tell("return")

    trial.expect(status, line)
    assert not member.get("/status")[1]["drained"], "no other member can work"


@pytest.mark.parametrize(
    ("flags", "deadline", "status"), [([], "20s", 0), (["--work-timeout=1h"], "3s", 2)]
)
def test_idle_work_prolongs_a_trial_only_if_it_has_a_timeout(lab, client, flags, deadline, status):
    member = lab.member(LONG_LEASE, *flags)
    driver = lab.driver(client.command, member.socket)
    driver.started()
    driver.ask("alive")
    # A trial dates progress by a status that is a moment old, so a fresh report may count as its own.
    wait_until(lambda: (member.work()["progress_ago_ms"] or 0) > 2000, "the progress is old")

    trial = Trial(member, "--watch=1s", f"--deadline={deadline}")

    trial.expect(status, "reported no progress: the work")


@pytest.mark.long
def test_a_trial_accepts_a_long_run_in_progress(lab):
    member = lab.member(LONG_LEASE)
    lab.driver([*COMMANDS["python"], json.dumps([REPORT | {"schedule": "20s"}])], member.socket)
    wait_until(member.is_ready, "it is ready")
    wait_until(lambda: member.job("report").get("outcome") == "running", "a run begins", 60)

    Trial(member, "--watch=2s").expect(0, "not seen to finish (still running): report")


@pytest.mark.long
def test_the_gate_fails_a_crash_loop_on_a_drained_member(lab):
    member = lab.member("--standby", "--", "sh", "-c", "exit 3")
    wait_until(member.is_ready, "it is ready")
    assert member.admin("drain", "--force").wait() == 0
    assert member.get("/ready/work")[0] == 200

    Trial(member, "--ready-only").expect(1, "exit status 3")


@pytest.mark.long
@pytest.mark.parametrize(
    ("starts", "status", "line"), [(False, 1, "[work_absent]"), (True, 0, "passed the trial")]
)
def test_a_trial_fails_a_release_that_never_starts_and_not_a_slow_one(lab, starts, status, line):
    new, *others = [member.start() for member in lab.cluster()]
    release = [*COMMANDS["python"], json.dumps([GOOD])]
    for member in others:
        lab.driver(release, member.socket)
    trial = Trial(new, "--watch=1s", f"--deadline={'5m' if starts else '50s'}")

    wait_until(lambda: new.is_ready() and "work_absent" in conditions(new), "no work waits", 60)
    if starts:
        lab.driver(release, new.socket)

    trial.expect(status, line)
    assert new.get("/status")[1]["drained"] != starts


@pytest.mark.long
@pytest.mark.parametrize(
    ("victim", "number", "status", "line"),
    [
        ("application", signal.SIGKILL, 1, "is drained"),
        ("application", signal.SIGSTOP, 1, "is drained"),
        ("member", signal.SIGKILL, 1, "has crashed or was stopped"),
        ("member", signal.SIGSTOP, 2, "does not answer"),
        ("trial", signal.SIGINT, 2, "interrupted"),
    ],
)
def test_a_signal_in_the_middle_of_a_trial(lab, victim, number, status, line):
    members = [member.start() for member in lab.cluster()]
    drivers = [lab.driver([*COMMANDS["python"], json.dumps([GOOD])], it.socket) for it in members]
    trial = Trial(members[0], "--watch=1m")
    wait_until(lambda: "a leads" in trial.output(), "the trial watches")
    wait_until(lambda: members[0].get("/leader")[0] == 200, "the work runs")

    victims = {"application": drivers[0], "member": members[0], "trial": trial}
    victims[victim].process.send_signal(number)
    trial.expect(status, line)


@pytest.mark.long
def test_the_guide_moves_leadership_once_and_stops_a_bad_release(lab):
    pages = "".join((GUIDE / it).read_text() for it in ("1-first-election.md", "8-releases.md"))
    blocks = re.findall(r"(?ms)^(?:# cluster.sh|# release.sh|restart\(\)).*?(?=^```)", pages)
    cluster, release, rollback = (re.sub(r"730(\$?\w)", r"$(port \1)", it) for it in blocks)
    script = f"""
        cd {lab.directory}
        port() {{ echo {lab.port()} {lab.port()} {lab.port()} | cut -d ' ' -f $1; }}
        hustings() {{ '{PROGRAM}' "$@"; }}
        replica() {{ start $1 '{PROGRAM}' run --schedule 2s -- sh -c "$(cat job)"; }}
        build() {{ true; }}
        {cluster}
        {release}
        job=job
        echo 'echo $HUSTINGS_TERM >> terms; sleep 1.8' | tee job > job.good
        for n in 1 2 3; do replica $n; done
        until [ -s terms ] && hustings status 127.0.0.1:$(port 1); do sleep 1; done

        rollout; echo "good: $?, in $(sort -u terms | wc -l) terms"
        echo 'exit 3' > job
        rollout; echo "bad: $?"
        {rollback}
    """
    assert lab.spawn("guide", ["sh", "-c", script]).wait(300) == 0

    output = (lab.directory / "guide.log").read_text()
    for line in ("good: 0, in 2 terms", "bad: 1", "is drained;", "may run work again"):
        assert line in output


class Trial:
    """A running `hustings trial`, which checks the release on one member.

    It exits with 0 if the release passes, 1 if it fails, and 2 if there is no verdict.
    """

    def __init__(self, member, *flags):
        command = [PROGRAM, "trial", f"127.0.0.1:{member.port}", *flags]
        self.process = member.lab.spawn("trial", command)
        self.output = (member.lab.directory / "trial.log").read_text

    def expect(self, status, line):
        assert self.process.wait(60) == status, self.output()
        assert line in self.output()
