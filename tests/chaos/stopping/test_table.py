"""Each way in which docs/work.md says that work is stopped, for each way of running work.

Each row also has the job `feeder`, a healthy consumer that takes two drain limits to stop. A command
is one job, and so has none.
"""

import json
import re
import signal
import subprocess
import time
from datetime import datetime
from pathlib import Path

import pytest
from harness import Lab
from processes import http_get, is_running
from stage import DRAIN_LIMIT, FEEDER_TIMEOUT, HERE, PATIENCE, Stage

ALL = ("rust", "command", "python", "node")
# A command is one job, and is killed instead of getting stuck.
FUNCTIONS = ("rust", "python", "node")
HEALTHY = "backup,wait,600"
SILENCE_LIMIT = 30
LEASE = 2.6
# A step of the work, and delays of a busy machine.
SLACK = 2


def transfer(stage, leader, *flags):
    return stage.command("transfer", stage.address(leader), *flags)


def drain(stage, leader, *flags):
    return stage.command("drain", stage.address(leader), *flags)


def trial(stage, leader):
    return stage.command("trial", stage.address(stage.others(leader)[0]), "--watch=1s")


def failback(stage, leader):
    preferred = stage.others(leader)[0]
    stage.members[preferred].terminate()
    stage.members[preferred].wait(PATIENCE)
    stage.spawn(preferred, HUSTINGS_PRIORITY="200")
    stage.until(lambda: stage.probe(preferred, "/ready/work"), "it is back")


def sigterm(stage, leader):
    stage.members[leader].terminate()


def resign(stage, leader):
    return stage.command("resign", stage.address(leader))


def remove(stage, leader):
    return stage.command("remove-member", stage.address(leader), leader)


def fail_check(stage, leader):
    Path(f"{leader}.ill").touch()


def stall_disk(stage, leader):
    Path(f"{leader}.disk").write_text("hang")
    # The disk stalls at the next write.
    stage.order("pause", "backup")


def waits(stage, move, *flags):
    """The run gets all the time that it needs, then the consumer does, and leadership moves."""
    stage.start(HEALTHY, **({"HUSTINGS_FAILBACK_AFTER": "1s"} if move is failback else {}))
    run = stage.run("backup")

    command = move(stage, run.node, *flags)
    stage.watch_steps("backup", run, 3 * DRAIN_LIMIT)
    assert stage.leader() == run.node
    assert [it["name"] for it in stage.status(run.node)["waiting_move"]["awaits"]] == [
        "command" if stage.way == "command" else "backup"
    ]

    end = stage.finish("backup")
    stage.until(lambda: stage.leader() in stage.others(run.node), "leadership has moved")
    assert command is None or command.wait(PATIENCE) == 0
    assert stage.notes("backup", "start") == [run]

    if stage.way != "command":
        assert stage.last_step("feeder", run) > end.at - SLACK
        assert [it.pid for it in stage.notes("feeder", "end")] == [run.pid]


def cuts_off(stage, move, *flags, plan=HEALTHY, after=(0, 0), **variables):
    """The run gets the drain limit, some time `after` the event, and starts again."""
    stage.start(plan, **variables)
    run = stage.run("backup")

    began = time.time()
    command = move(stage, run.node, *flags)
    retry = stage.start_of("backup", 2, after[1])

    steps = [it.at for it in stage.notes("backup", "step") if it.at < retry.at]
    assert after[0] + DRAIN_LIMIT - 0.5 < steps[-1] - began < after[1] + DRAIN_LIMIT + SLACK + 1
    assert command is None or command.wait(PATIENCE) == 0
    assert retry.node != run.node or move is resign
    assert not stage.notes("feeder", "end")


def cuts_off_for_check(stage):
    cuts_off(stage, fail_check, plan=f"{HEALTHY} requests,wait,1", after=(1, 5))


def cuts_off_for_disk(stage):
    compiler = ["cc", "-shared", "-fPIC", "-o", "disk.so", HERE.parent / "src/disk.c"]
    subprocess.run(compiler, check=True)
    cuts_off(stage, stall_disk, after=(60 - DRAIN_LIMIT, 70), LD_PRELOAD="./disk.so")


def promises_at_most_the_drain_limit(stage):
    stage.start(HEALTHY, HUSTINGS_TOLERATE_PAUSES="6s")
    run = stage.run("backup")

    answer = json.loads(http_get(stage.ports[run.node], "/leader", PATIENCE)[1])
    assert DRAIN_LIMIT - 0.5 < answer["lease_ms"] / 1000 <= DRAIN_LIMIT


def ends_with_the_lease(stage):
    stage.start(HEALTHY)
    run = stage.run("backup")

    for follower in stage.others(run.node):
        stage.members[follower].send_signal(signal.SIGSTOP)
    began = time.time()

    stage.until(lambda: time.time() - stage.last_step("backup", run) > SLACK, "the run has ended")
    assert stage.last_step("backup", run) - began < LEASE + 0.5


def ends_alone(stage, how):
    """An attempt that times out or is cancelled ends, and leaves the other run alone."""
    stage.start(f"slow,wait,{4 if how == 'timeout' else 600} {HEALTHY}")
    run = None if stage.way == "command" else stage.run("backup")
    slow = stage.run("slow")
    if how == "cancel":
        stage.order("cancel", "slow")

    stage.until(lambda: time.time() - stage.last_step("slow", slow) > SLACK, "it has ended")
    assert stage.last_step("slow", slow) - slow.at < 4 + SLACK
    if run:
        stage.watch_steps("backup", run, 2 * DRAIN_LIMIT)
        assert stage.notes("backup", "start") == [run] and stage.leader() == run.node
    assert not stage.stuck(slow.node)


def command_is_killed_after_its_timeout(stage):
    stage.start("slow,deaf,2")
    slow = stage.run("slow")

    await_kill(stage, "slow", slow)
    assert stage.last_step("slow", slow) - slow.at > 2


def stuck_waits_for_the_other_run(stage, how):
    stage.start(f"{HEALTHY} slow,deaf,{2 if how == 'timeout' else 600}")
    run, slow = stage.run("backup"), stage.run("slow")
    if how == "cancel":
        stage.order("cancel", "slow")

    stage.until(lambda: stage.stuck(run.node) == "page", "it is stuck")
    stage.watch_steps("backup", run, 3 * DRAIN_LIMIT)
    assert stage.leader() == run.node and stage.probe(run.node, "/live")

    stage.finish("backup")
    await_kill(stage, "slow", slow)
    stage.until(lambda: stage.leader() in stage.others(run.node), "leadership has moved")
    assert stage.notes("backup", "start") == [run]


def blocked_run_has_its_own_time(stage):
    """The job `quick` times out meanwhile, which must cause neither a move nor a kill."""
    stage.start("backup,block,600 quick,wait,4")
    stage.run("quick")
    run = stage.run("backup")
    term = stage.status(run.node)["term"]

    stage.watch_steps("backup", run, SILENCE_LIMIT - 10)
    assert stage.probe(run.node, "/leader")
    stage.watch_steps("backup", run, 18)
    assert stage.stuck(run.node) != "page" and stage.probe(run.node, "/live")
    if stage.way != "rust":
        assert not stage.probe(run.node, "/leader")
        assert stage.severity(run.node, "work_stalled") == "ticket"
        assert_remedy_has_deadline(stage, run.node, run.at + 600)

    stage.finish("backup")
    stage.until(lambda: has_succeeded(stage, run.node, "backup"), "the success is recorded")
    assert stage.leader() == run.node and stage.status(run.node)["term"] == term
    assert stage.notes("backup", "start") == [run] and is_running(run.pid)


def assert_remedy_has_deadline(stage, node, deadline):
    for text in (stage.output("status", stage.address(node)), stage.why()):
        remedy = re.search(
            r"gives up on it at (\S+) .* hustings resign", " ".join(text.split()).replace("`", "")
        )
        assert remedy, text
        assert abs(datetime.fromisoformat(remedy[1]).timestamp() - deadline) < SLACK + 1


def trial_waits_for_a_block(stage):
    stage.start("backup,block,600")
    tried = stage.others(stage.leader())[0]
    command = stage.command("trial", stage.address(tried), "--watch=1s", "--run=backup")

    run = stage.start_of("backup", 1)
    stage.watch_steps("backup", run, FEEDER_TIMEOUT - SLACK - 1)
    assert stage.severity(tried, "work_stalled") == "ticket" and command.poll() is None

    stage.finish("backup")
    assert command.wait(PATIENCE) == 0


def move_waits_for_a_consumer(stage, mode):
    """The step gets the consumer's timeout, even if it blocks for longer than a silent client may."""
    stage.start(f"consumer,{mode},120")
    step = stage.start_of("consumer", 1)

    command = drain(stage, step.node)
    stage.watch_steps("consumer", step, SILENCE_LIMIT + 8 if mode == "block" else 4 * DRAIN_LIMIT)
    assert stage.notes("consumer", "start") == [step]
    assert (
        "job consumer (asked to stop" in stage.lab.logs() and "of at most" not in stage.lab.logs()
    )

    end = stage.finish("consumer")
    assert command.wait(PATIENCE) == 0
    successor = stage.start_of("consumer", 2)
    assert end.pid == step.pid and successor.node != step.node and is_running(step.pid)


def blocked_run_ends_at_its_timeout(stage):
    timeout = SILENCE_LIMIT + 10
    stage.start(f"backup,block,{timeout}")
    run = stage.run("backup")

    stage.until(lambda: stage.leader() in stage.others(run.node), "leadership has moved", timeout)
    assert timeout - 0.5 < time.time() - run.at < timeout + 15
    await_kill(stage, "backup", run)


def work_timeout_replaces_the_wait(stage):
    stage.start("backup,block,600", HUSTINGS_WORK_TIMEOUT="3s")
    run = stage.run("backup")

    assert stage.start_of("backup", 2).at - run.at < 3 + LEASE + 2 * SLACK
    await_kill(stage, "backup", run)


def kill_follows_the_own_time(stage, job):
    """No successor waits for work that goes on, and that work is killed only after its timeout."""
    timeout = 20
    stage.start(f"{job},deaf,{timeout}")
    first = stage.start_of(job, 1) if job == "consumer" else stage.run(job)

    transfer(stage, first.node, "--now")
    assert stage.start_of(job, 2).at - first.at < DRAIN_LIMIT + 2 * LEASE + 2 * SLACK
    stage.until(lambda: stage.stuck(first.node) == "ticket", "the work is overdue")

    await_kill(stage, job, first)
    assert timeout + DRAIN_LIMIT - 0.5 < time.time() - first.at < timeout + DRAIN_LIMIT + 10


def long_poll_survives_a_transfer(stage):
    stage.start("consumer,deaf,120")
    poll = stage.start_of("consumer", 1)

    transfer(stage, poll.node, "--now")
    assert stage.start_of("consumer", 2).node != poll.node
    stage.watch_steps("consumer", poll, 4 * DRAIN_LIMIT)
    assert stage.stuck(poll.node) == "ticket" and stage.probe(poll.node, "/live")

    stage.finish("consumer")
    stage.until(lambda: not stage.stuck(poll.node), "the ticket has ended")
    assert transfer(stage, poll.node, f"--to-member={poll.node}", "--now").wait(PATIENCE) == 0
    assert stage.start_of("consumer", 3).pid == poll.pid


def long_poll_survives_a_pause(stage):
    stage.start("consumer,deaf,120")
    poll = stage.start_of("consumer", 1)

    stage.order("pause", "consumer")
    stage.watch_steps("consumer", poll, 5 * DRAIN_LIMIT)
    assert stage.leader() == poll.node and not stage.stuck(poll.node)

    stage.finish("consumer")
    stage.order("resume", "consumer")
    assert stage.start_of("consumer", 2).pid == poll.pid


def hung_poll_is_killed_after_a_pause(stage):
    timeout = 15
    stage.start(f"consumer,deaf,{timeout}")
    poll = stage.start_of("consumer", 1)

    stage.order("pause", "consumer")
    await_kill(stage, "consumer", poll)
    assert time.time() - poll.at > timeout + DRAIN_LIMIT - 0.5


def sigterm_ends_the_wait_for_a_kill(stage):
    stage.start("backup,deaf,600")
    run = stage.run("backup")
    transfer(stage, run.node, "--now")
    stage.until(lambda: stage.stuck(run.node) == "ticket", "the run is overdue")

    sigterm(stage, run.node)
    assert stage.members[run.node].wait(PATIENCE) == 0
    assert not is_running(run.pid)


def await_kill(stage, job, start):
    if stage.way == "rust":
        stage.until(lambda: not stage.probe(start.node, "/live"), "/live fails")
        return

    # The member cannot tell whether the feeder has ended either, and so waits for its timeout too.
    stage.until(lambda: not is_running(start.pid), "the process is killed", FEEDER_TIMEOUT)
    child = stage.notes(job, "child")[0]
    stage.until(lambda: not is_running(child.pid), "its child is killed")
    if stage.way != "command":
        culprit = f"(job {job}|one of the jobs ({job} and feeder|feeder and {job}))"
        kill = f"process {start.pid} on {start.node}, with 1 of its descendants, because {culprit}"
        stage.until(lambda: re.search(kill, stage.why()), "`why` names the kill")


def assert_feeder_goes_on(stage):
    """The consumer works again, and has never made a step after the next attempt's start."""
    now = time.time()
    stage.until(
        lambda: any(it.at > now for it in stage.notes("feeder", "step")), "the feeder works"
    )

    starts = stage.notes("feeder", "start")
    for step in stage.notes("feeder", "step"):
        assert max(it for it in starts if it.at <= step.at).pid == step.pid


def has_succeeded(stage, node, name):
    return any(it["name"] == name and it.get("last_success") for it in stage.status(node)["jobs"])


TABLE = {
    "transfer": (ALL, waits, transfer),
    "drain": (ALL, waits, drain),
    "trial": (ALL, waits, trial),
    "failback": (ALL, waits, failback),
    "drain in a step": (FUNCTIONS, move_waits_for_a_consumer, "wait"),
    "drain in a blocked step": (("python", "node"), move_waits_for_a_consumer, "block"),
    "trial of a block": (("python", "node"), trial_waits_for_a_block),
    "SIGTERM": (ALL, cuts_off, sigterm),
    "resign": (ALL, cuts_off, resign),
    "transfer --now": (ALL, cuts_off, transfer, "--now"),
    "drain --now": (ALL, cuts_off, drain, "--now"),
    "drain --force": (ALL, cuts_off, drain, "--force"),
    "remove-member": (ALL, cuts_off, remove),
    "lease_ms": (ALL, promises_at_most_the_drain_limit),
    "failed check": (("rust",), cuts_off_for_check),
    "stalled disk": (ALL, cuts_off_for_disk),
    "lease ends": (ALL, ends_with_the_lease),
    "timeout": (ALL, ends_alone, "timeout"),
    "cancel": (ALL, ends_alone, "cancel"),
    "ignored timeout": (("command",), command_is_killed_after_its_timeout),
    "stuck after a timeout": (FUNCTIONS, stuck_waits_for_the_other_run, "timeout"),
    "stuck after a cancel": (FUNCTIONS, stuck_waits_for_the_other_run, "cancel"),
    "blocked and healthy": (FUNCTIONS, blocked_run_has_its_own_time),
    "blocked and hung": (FUNCTIONS, blocked_run_ends_at_its_timeout),
    "blocked under a work_timeout": (("python", "node"), work_timeout_replaces_the_wait),
    "kill of a run": (FUNCTIONS, kill_follows_the_own_time, "backup"),
    "kill of a consumer": (FUNCTIONS, kill_follows_the_own_time, "consumer"),
    "no kill after a transfer": (FUNCTIONS, long_poll_survives_a_transfer),
    "no kill after a pause": (FUNCTIONS, long_poll_survives_a_pause),
    "kill after a pause": (FUNCTIONS, hung_poll_is_killed_after_a_pause),
    "SIGTERM before the kill": (FUNCTIONS, sigterm_ends_the_wait_for_a_kill),
}


@pytest.mark.parametrize(
    ("row", "way"), [(row, way) for row, (ways, *_) in TABLE.items() for way in ways]
)
def test_the_table(row, way):
    _, check, *arguments = TABLE[row]
    with Lab() as lab:
        try:
            stage = Stage(lab, way)
            check(stage, *arguments)
            if way != "command" and check is not ends_with_the_lease:
                assert_feeder_goes_on(stage)
        finally:
            print(lab.logs())
