"""Leaders of release 0.1.2 and of this one take turns with the same job table.

`.ci/compatibility` runs these tests, with the folder of the old binary in HUSTINGS_RELEASED.

OLD is the member of release 0.1.2, which knows no orders and no `retry_for`. It keeps the table's
newer fields without updating them. An attempt is *charged* if it counts against the run's limit:
the old release charges every start, and by default this one exempts planned stops.
"""

from __future__ import annotations

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from cluster import NODES, Cluster, until
from evidence import Job, Line
from harness import PROGRAM, Lab
from judge import overlaps

OLD = "a"
NEW = "b"
OTHER_NEW = "c"
TABLE_BYTES_MAX = 64 * 1024
LOSSES_MAX = 10

# The arguments are the name, period in seconds, attempts and length: see `Job` in evidence.py.
# TICK shows that a leader can use the table, and keeps a failing job from moving leadership.
TICK = Job("tick", 1, 0, 0)
CONSUMER = Job("consumer", 0, 0, 0)
REPORT = Job("report", 4, 0, 0)
YEARLY = Job("yearly", 365 * 86400, 0, 0, retry_for=3600)


class Mixed(Cluster):
    """One old member and two new ones, of which one leads at first."""

    def __init__(self, lab: Lab, *jobs: Job, tolerate_pauses: str = "2s") -> None:
        super().__init__(lab, "mixed", "python", [TICK, CONSUMER, *jobs])
        self.settings["HUSTINGS_DRAIN_LIMIT"] = "2s"
        self.settings["HUSTINGS_TOLERATE_PAUSES"] = tolerate_pauses
        self.start(NEW + OTHER_NEW)
        self.start_old()
        self.wait_until_ready()
        self.lead(NEW)

    def start_old(self) -> None:
        # The old release of the application knows no `retry_for`.
        jobs = self.jobs
        self.jobs = [job._replace(retry_for=0) for job in jobs]
        self.program = str(Path(os.environ["HUSTINGS_RELEASED"], "hustings").resolve())
        self.start(OLD)
        self.jobs = jobs
        self.program = PROGRAM

    def lead(self, node: str) -> None:
        """Moves leadership, and waits until the member has committed a success."""
        if self.leader() != node:
            self.hand_over(node)
        self.await_ticks()
        assert self.leader() == node

    def await_ticks(self) -> None:
        since = time.time()
        self.await_job(
            TICK, lambda it: it.get("outcome") == "succeeded" and it["due"] > since * 1000
        )

    def order(self, action: str, job: Job, *flags: str) -> subprocess.CompletedProcess[str]:
        done = self.cli("job", action, self.address(OTHER_NEW), job.name, *flags)
        assert done.returncode == 0, done
        return done

    def stored(self) -> Any:
        return json.loads(until(lambda: self.disk(OTHER_NEW).table_bytes, "a table"))

    def await_job(self, job: Job, is_wanted: Callable[[Any], object]) -> Any:
        def wanted() -> Any:
            entry = self.stored()["jobs"][job.name]
            return entry if is_wanted(entry) else None

        return until(wanted, f"a stored state of {job.name}")

    def shown(self, job: Job) -> Any:
        """Returns a new member's status of the job, once that has caught up with the disk."""
        self.await_ticks()
        return next(it for it in self.status(OTHER_NEW)["jobs"] if it["name"] == job.name)

    def logged(self, job: Job, event: str, since: float = 0) -> list[Line]:
        lines = [it for it in self.lines() if it.job == job.name and it.event == event]
        return [it for it in lines if it.time >= since]

    def hold_next(self, job: Job) -> Line:
        """Keeps the job's attempts from ending until its mode changes. Returns the next step."""
        since = time.time()
        self.set_mode(job, "hold")
        return until(lambda: self.logged(job, "step", since), f"a run of {job.name}")[0]

    def history(self, run: Line, event: str) -> list[tuple[str, int]]:
        """Returns the member and the attempt number of each `event` that this run logged."""
        lines = [
            it for it in self.lines() if (it.job, it.due, it.event) == (run.job, run.due, event)
        ]
        return [(it.node, it.attempt) for it in lines]


@pytest.fixture
def lab() -> Iterator[Lab]:
    with Lab() as lab:
        yield lab
        for log in sorted(lab.directory.glob("mixed/?.log")):
            print(log.name, log.read_text()[-3000:], sep="\n")


def test_planned_stops_leave_the_old_leader_its_attempts(lab: Lab) -> None:
    cluster = Mixed(lab, REPORT)
    run = cluster.hold_next(REPORT)
    for node in (OTHER_NEW, NEW, OLD, NEW, OLD):
        cluster.hand_over(node)
        until(lambda: cluster.history(run, "start")[-1][0] == cluster.leader(), "the retry")

    cluster.set_mode(REPORT, "")
    until(lambda: cluster.history(run, "end"), "the end of the run")
    cluster.lead(NEW)

    # The old leader numbers only the charged attempts, and its own planned stop is one.
    starts = [(NEW, 1), (OTHER_NEW, 2), (NEW, 3), (OLD, 1), (NEW, 5), (OLD, 2)]
    assert cluster.history(run, "start") == starts
    assert cluster.history(run, "end") == [(OLD, 2)]
    assert not list(overlaps([it for it in cluster.lines() if it.job == REPORT.name]))


def test_the_old_leader_finishes_a_run_that_retry_for_has_kept(lab: Lab) -> None:
    job = Job("patient", 30, 0, 0, retry_for=28)
    cluster = Mixed(lab, job)
    run = cluster.hold_next(job)
    cluster.set_mode(job, "fail")
    until(lambda: len(cluster.history(run, "fail")) == 4, "a fourth failure")

    cluster.set_mode(job, "")
    cluster.lead(OLD)
    # Only two of the four failures are charged, which leaves the old leader its third attempt.
    assert until(lambda: cluster.history(run, "end"), "the end of the run") == [(OLD, 3)]

    # The details of the fourth attempt are still stored.
    for node in (OLD, NEW):
        cluster.lead(node)
        shown = cluster.shown(job)
        assert shown["last_success"] and shown["reason"] != "failed"
        assert not shown["retry_at"] and not shown["lost"]


def test_history_outlasts_the_old_leader_and_stale_fields_are_ignored(lab: Lab) -> None:
    cluster = Mixed(lab, REPORT)
    cluster.await_job(REPORT, lambda it: it.get("success"))
    cancelled = cluster.hold_next(REPORT)
    cluster.order("pause", REPORT)
    cluster.order("cancel", REPORT, "--wait")
    cluster.set_mode(REPORT, "")

    # The old leader goes on with later runs, beside the details of the cancelled one.
    cluster.lead(OLD)
    stored = cluster.await_job(REPORT, lambda it: it["outcome"] == "succeeded")
    assert stored["run"]["cancelled"] and stored["run"]["due"] < stored["due"]
    last = cluster.hold_next(REPORT)
    shown = cluster.shown(REPORT)
    assert not shown["reason"] and not shown["last_success"] and not shown["paused"]

    # The stale cancel does not end the run that the old leader began.
    cluster.lead(NEW)
    cluster.set_mode(REPORT, "")
    cluster.order("resume", REPORT)
    assert until(lambda: cluster.history(last, "end"), "the end of the run") == [(NEW, 2)]
    assert cluster.history(cancelled, "start") == [(NEW, 1)]

    [loss] = (it for it in cluster.shown(REPORT)["lost"] if it["reason"] == "cancelled")
    cluster.order("retry", REPORT, "--due", loss["due"], "--force", "--wait")
    assert cluster.history(cancelled, "end") == [(NEW, 1)]


def test_a_run_that_the_old_leader_gave_up_can_be_retried(lab: Lab) -> None:
    job = REPORT._replace(period=15, attempts=1)
    cluster = Mixed(lab, job)
    cluster.lead(OLD)
    run = cluster.hold_next(job)
    cluster.set_mode(job, "fail")
    cluster.await_job(job, lambda it: it.get("gave_up"))

    cluster.lead(NEW)
    cluster.set_mode(job, "")
    [loss] = cluster.shown(job)["lost"]
    assert loss["reason"] == "failed"
    cluster.order("retry", job, "--wait")
    assert cluster.history(run, "end") == [(NEW, 1)]


def test_a_pause_warns_and_applies_again_after_the_old_leader(lab: Lab) -> None:
    job = REPORT._replace(period=1)
    cluster = Mixed(lab, job)
    for each in (job, CONSUMER):
        assert f"{OLD} runs an older release" in cluster.order("pause", each).stderr
    cluster.await_ticks()

    since = time.time()
    cluster.lead(OLD)
    cluster.lead(NEW)
    for each in (job, CONSUMER):
        assert cluster.shown(each)["paused"]
        assert {it.node for it in cluster.logged(each, "start", since)} == {OLD}

    ran = {it.due for it in cluster.logged(job, "start")}
    lost = cluster.disk(NEW).table[job.name].lost
    assert lost and not any(it.first <= due <= it.last for it in lost for due in ran)


def test_an_ordered_run_waits_for_the_next_new_leader(lab: Lab) -> None:
    cluster = Mixed(lab, YEARLY)
    cluster.set_mode(YEARLY, "hold")
    assert f"{OLD} runs an older release" in cluster.order("run", YEARLY, "--id=once").stderr
    run = cluster.hold_next(YEARLY)

    cluster.lead(OLD)
    cluster.set_mode(YEARLY, "")
    cluster.lead(OTHER_NEW)
    cluster.order("run", YEARLY, "--id=once", "--wait")

    cluster.lead(OLD)
    cluster.lead(NEW)
    assert [it.node for it in cluster.logged(YEARLY, "start")] == [NEW, OTHER_NEW]
    assert cluster.history(run, "end") == [(OTHER_NEW, 2)]


def test_only_a_new_leader_takes_orders(lab: Lab) -> None:
    cluster = Mixed(lab)
    cluster.lead(OLD)
    for action in ("run", "retry", "pause", "resume", "cancel"):
        for node in (OLD, NEW):
            done = cluster.cli("job", action, cluster.address(node), TICK.name)
            assert done.returncode == 1 and "older release" in done.stderr, done
    for node in NODES:
        assert TICK.name in cluster.cli("job", "list", cluster.address(node)).stdout

    cluster.lead(NEW)
    assert "orders" not in cluster.stored()
    done = cluster.cli("job", "run", cluster.address(OLD), TICK.name, "--wait")
    assert done.returncode == 0, done


def test_the_old_leader_can_commit_the_largest_list_with_full_history(lab: Lab) -> None:
    # With TICK and CONSUMER, these are the most jobs that a list may have, with the longest names.
    jobs = [Job(f"{number:064}", 4, 1, 0) for number in range(126)]
    # A debug build is busy for a while when all of them are due.
    cluster = Mixed(lab, *jobs, tolerate_pauses="8s")
    await_all(cluster, jobs, outcome="succeeded")

    for job in jobs:
        cluster.set_mode(job, "fail")
    for number in range(40):
        cluster.order("resume", jobs[number], f"--id={number:064}")
    for job in jobs:
        cluster.await_job(job, lambda it: it.get("failures", 0) > LOSSES_MAX)
    for job in jobs[:10]:
        cluster.order("pause", job)
    assert len(cluster.disk(NEW).table_bytes) > TABLE_BYTES_MAX / 2

    # The old leader records a failure of every job, then a start, and then a success.
    cluster.lead(OLD)
    term = cluster.disk(OLD).term
    for mode, outcome in (("fail", "failed"), ("hold", "running"), ("", "succeeded")):
        for job in jobs:
            cluster.set_mode(job, mode)
        await_all(cluster, jobs, term=term, outcome=outcome)
    assert cluster.disk(OLD).term == term

    cluster.lead(NEW)
    assert sum(bool(it["paused"]) for it in cluster.status(NEW)["jobs"]) == 10


def await_all(cluster: Mixed, jobs: list[Job], **fields: object) -> None:
    for job in jobs:
        cluster.await_job(job, lambda it: fields.items() <= it.items())


def test_a_trial_judges_the_old_member_and_waits_for_its_run(lab: Lab) -> None:
    cluster = Mixed(lab, REPORT)

    def trial(node: str, status: int, line: str, *flags: str) -> None:
        done = cluster.cli("trial", cluster.address(node), "--watch=3s", *flags)
        assert done.returncode == status and line in done.stdout, done

    trial(OLD, 0, "passed the gate", "--ready-only")
    trial(OLD, 2, "takes no orders", "--run=report")
    trial(OLD, 0, "succeeded: report, tick")

    run = cluster.hold_next(REPORT)
    trial(NEW, 2, "job report (due", "--deadline=12s")
    cluster.set_mode(REPORT, "")
    trial(NEW, 0, "succeeded: report, tick")
    assert cluster.history(run, "end") == [(OLD, 1)]

    with cluster.without_database(OLD):
        trial(OLD, 1, "a is drained")
    trial(OLD, 2, "does not report its application", "--ready-only")
