"""The phases that every service goes through. Each asserts that its fault has happened."""

import os
import signal
import time
from functools import partial
from pathlib import Path

from backends import Call
from deployment import DRAIN_LIMIT, NODES, Deployment
from harness import wait_until
from judge import JOB_TIMEOUT, JOBS, PERIOD, Outage, Row
from processes import descendants

START_LIMIT = 90
# The gate waits to its deadline for an embedded member that never answers.
BAD_GATE_LIMIT = "--deadline=20s"
# The default lease, and an election.
FAILOVER = 4
# A hung run is cancelled, and has the drain limit to end. The other job goes on meanwhile.
HANG_TOLERATED = JOB_TIMEOUT + DRAIN_LIMIT
# Then its holder is killed after 2 s.
HANDOVER_AFTER_HANG = 2
STARTS_TO_FULL_BACKOFF = 7
# Every replica serves this soon after the database is back.
RECOVERY_LIMIT = 15
STALL_LIMIT = 180
# The errors of pg, psycopg and sqlx for a database that is down.
REFUSALS = ("ECONNREFUSED", "connection failed", "database: Connection refused")


def first_release(site: Deployment) -> None:
    for node in NODES:
        site.deploy(node, "first")
    wait_for_replicas(site)


def good_release(site: Deployment) -> None:
    order = leader_first(site)[::-1]
    for node in order:
        assert_healthy(site)
        site.deploy(node, "good")
        check = site.trial if node == order[0] else site.gate
        assert check(node) and site.serves(node), f"the good release failed on {node}"

    assert site.passes(order[0], "/leader"), "the work moved again after the trial"
    assert site.database.rows()[-1].release == "good", "the good release wrote nothing"


def slow_release(site: Deployment) -> None:
    for node in leader_first(site):
        assert_healthy(site)
        site.deploy(node, "slow")
        wait_until(partial(site.passes, node, "/ready"), f"the member {node} is ready")
        assert not site.passes(node, "/ready/work"), f"{node} passed before its application began"
        assert site.gate(node) and site.serves(node), f"the slow release failed on {node}"

    assert site.database.rows()[-1].release == "slow", "the slow release wrote nothing"


def bad_release(site: Deployment) -> None:
    assert_healthy(site)
    first, second, third = leader_first(site)
    previous = site.releases[first]

    # As in Kubernetes, only the gate can stop this rollout.
    for node in (first, second, third):
        site.deploy(node, "bad")
        if not site.gate(node, BAD_GATE_LIMIT):
            break
    assert "forgotten_dependency" in site.log(first), "the bad release did not crash"
    assert site.releases[second] == previous, "the bad release passed the gate"

    symptom = f"keeps exiting on {first}"
    if site.service.embeds_member:
        # Its member exits too, so the others know only that it is down until the next start.
        symptom = f"missing: {first}"
        wait_for_longest_backoff(site, first)

    # The operator need not know which member to ask.
    status = site.hustings("status", second)
    assert status.returncode == 1, f"status missed the bad release: {status}"
    why = site.hustings("why", second)
    assert symptom in why.stdout, f"why missed it: {why}"

    site.deploy(first, previous)
    assert site.gate(first) and site.serves(first), "the rollback failed"
    assert_healthy(site)


def database_restart(site: Deployment) -> None:
    def refusals() -> int:
        logs = "".join(map(site.log, NODES))
        return sum(map(logs.count, REFUSALS))

    # One run loses its connection between its read and its write.
    before = refusals()
    call = site.upstream.hold("chat")
    site.database.stop()
    call.answer.set()
    try:
        wait_until(lambda: refusals() > before, "a run finds the database down")
    finally:
        site.database.start()

    # A run that was due meanwhile may have given up.
    now = time.time()
    site.outages.append(Outage(call.due, now - call.due + PERIOD, missed_until=now))


def database_stall(site: Deployment) -> None:
    logged_before = {node: len(site.log(node)) for node in NODES}

    def has_backed_off(node: str) -> bool:
        # On a busy host, a start can take so long to fail that it resets the backoff.
        log = site.log(node)[logged_before[node] :]
        return "starts again in 5s" in log or log.count("starts again") >= STARTS_TO_FULL_BACKOFF

    def have_victims_backed_off() -> bool:
        assert any(map(site.serves, NODES)), "no replica serves during the stall"
        return sum(map(has_backed_off, NODES)) == len(NODES) - 1

    # The stall lasts until the backoff is at its longest.
    began = time.time() - PERIOD
    with site.database.frozen():
        wait_until(have_victims_backed_off, "two servers keep failing to start", STALL_LIMIT)
    resumed = time.time()

    # Embedded members are down with their replicas. The work needs a second one, and its vote.
    works_at = resumed
    if site.service.embeds_member:
        wait_until(lambda: sum(map(site.serves, NODES)) > 1, "a majority serves", RECOVERY_LIMIT)
        works_at = time.time() + FAILOVER

    wait_until(lambda: all(map(site.serves, NODES)), "every replica serves", RECOVERY_LIMIT)
    took = time.time() - resumed
    assert took <= RECOVERY_LIMIT, f"the last replica served after {took:.0f} s"
    print(f"all replicas serve {took:.1f} s after a stall of {resumed - began:.0f} s", flush=True)

    site.outages.append(Outage(began, works_at - began + PERIOD, missed_until=works_at + PERIOD))
    wait_for_replicas(site)


def frozen_holder(site: Deployment) -> None:
    # `hustings run` or the platform freezes too, as on a paused host, or it would end the holder.
    call = site.upstream.hold("chat")
    supervisor = site.processes[call.node].pid
    application = descendants(supervisor)
    for pid in (supervisor, *application):
        os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: is_stopped(call.pid), "every thread of the holder has stopped")
    call.answer.set()

    wait_for_retry(site, call, stopped_after=0, stopped_for=FAILOVER)
    wait_for_work(site)
    ended = f"ended {call.job} {call.due} in {call.pid}"
    assert ended not in site.log(call.node), "the run ended before the freeze"

    # The supervisor wakes last, so that it cannot warn the holder.
    for pid in application:
        os.kill(pid, signal.SIGCONT)
    wait_until(lambda: ended in site.log(call.node), "the woken holder ends its run")
    os.kill(supervisor, signal.SIGCONT)
    wait_for_replicas(site)


def hung_calls(site: Deployment) -> None:
    # With one hang more than there are workers, only restarted workers can go on.
    hung = []
    for number in range(len(NODES) * site.service.workers + 1):
        call = site.upstream.hold(JOBS[number % len(JOBS)])
        hung.append(Path(f"/proc/{call.pid}"))
        retry = wait_for_retry(site, call, HANG_TOLERATED, HANDOVER_AFTER_HANG)
        assert retry.written > call.due + JOB_TIMEOUT, "the call did not hang"
        wait_for_work(site)

    wait_until(lambda: not any(map(Path.exists, hung)), "every hung process is killed")
    wait_for_replicas(site)


PHASES = (good_release, slow_release, bad_release, database_restart, frozen_holder, hung_calls)


def wait_for_work(site: Deployment) -> None:
    now = time.time()

    def have_all_run() -> bool:
        return {row.job for row in site.database.rows() if row.due > now} == set(JOBS)

    wait_until(have_all_run, "each job has run for a new due time")


def wait_for_retry(site: Deployment, call: Call, stopped_after: int, stopped_for: int) -> Row:
    """Waits for the row of an interrupted run, which may not be missed, and records the outage.

    The other job stops `stopped_after` seconds later, for at most `stopped_for` seconds.
    """

    def retries() -> list[Row]:
        return [row for row in site.database.rows() if (row.job, row.due) == (call.job, call.due)]

    # The outage counts also if it never ends.
    own = Outage(call.due, stopped_after + stopped_for, call.due, jobs=(call.job,))
    site.outages.append(own)
    retry: Row = wait_until(retries, f"a successor repeats {call.job} for {call.due}")[0]

    # The newest due time runs next, once the retry's outcome is committed. That gets a second.
    missed_until = retry.written + 1 - PERIOD
    site.outages[-1] = own._replace(missed_until=missed_until)
    site.outages.append(Outage(call.due + stopped_after, stopped_for, missed_until))
    return retry


def wait_for_replicas(site: Deployment) -> None:
    def are_all_up() -> bool:
        return all(site.passes(node, "/ready/work") and site.serves(node) for node in NODES)

    wait_until(are_all_up, "every replica is ready and answers HTTP", START_LIMIT)


def wait_for_longest_backoff(site: Deployment, node: str) -> None:
    logged = len(site.log(node))
    wait_until(lambda: "starts again in 5s" in site.log(node)[logged:], f"{node} exits again")


def is_stopped(pid: int) -> bool:
    """The other threads run on until the one that receives SIGSTOP is scheduled."""
    threads = Path(f"/proc/{pid}/task").glob("*/status")
    try:
        return all("T (stopped)" in status.read_text() for status in threads)
    except OSError:
        # A thread has just ended.
        return False


def leader_first(site: Deployment) -> list[str]:
    """Orders a rollout so that it moves the work from its first step on."""
    return sorted(NODES, key=lambda node: not site.passes(node, "/leader"))


def assert_healthy(site: Deployment) -> None:
    status = site.hustings("status", NODES[0])
    assert status.returncode == 0, f"status blocks the rollout: {status}"
