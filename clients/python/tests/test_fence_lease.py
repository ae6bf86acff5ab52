"""The fence confirms the lease with a real member, even while the work blocks its event loop."""

import asyncio
import contextlib
import os
import signal
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import wait_for

import hustings
from hustings import Job, fence


def write(lead, inside=lambda: None):
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        fence.enter(db, "orders", lead)
        with fence.transaction(db, "orders", lead):
            inside()


def write_in_thread(lead, inside=lambda: None):
    """The event loop waits for the thread, as it does in a library with a pool of threads."""
    with ThreadPoolExecutor() as threads:
        threads.submit(write, lead, inside).result()


def block_beyond_the_lease(lead):
    wait_for("the lease to lapse", lambda: not lead._lease.holds())


def outcome_of(call):
    try:
        call()
    except fence.FenceRefused:
        return "refused"
    return "written"


def run_once(work, *, as_job):
    """Returns the result of the work's first call."""

    async def main():
        result = asyncio.get_running_loop().create_future()

        async def call(lead):
            result.set_result(await work(lead))
            await lead.sleep(1e9)

        async with hustings.leading([Job("a", call)] if as_job else call):
            return await result

    return asyncio.run(main())


@pytest.mark.parametrize("as_job", [False, True])
@pytest.mark.parametrize("writer", [write, write_in_thread])
def test_a_leader_that_blocks_its_event_loop_still_writes(member, writer, as_job):
    async def work(lead):
        outcome = outcome_of(lambda: writer(lead, lambda: block_beyond_the_lease(lead)))
        # The event loop then takes the answers that the fence has read.
        await lead.confirm()
        return outcome, await lead.sleep(0.5)

    assert run_once(work, as_job=as_job) == ("written", True)
    assert member.work()["last_failure"] is None


@pytest.mark.parametrize("fault", [signal.SIGSTOP, signal.SIGKILL])
def test_a_blocked_leader_is_refused_if_its_member_does_not_answer(member, fault):
    def lose_member(lead):
        member.child.send_signal(fault)
        block_beyond_the_lease(lead)
        # The answer that was under way has added to the lease.
        wait_for("the end of that answer's lease", lambda: not lead._lease.confirm_in_place())

    async def work(lead):
        outcome = outcome_of(lambda: write(lead, lambda: lose_member(lead)))
        member.child.send_signal(signal.SIGCONT)
        return outcome

    assert run_once(work, as_job=False) == "refused"


def test_fenced_writes_do_not_hide_a_blocked_event_loop_for_ever(start_member):
    start_member("--work-timeout=1s")

    async def work(lead):
        began = time.monotonic()
        wait_for("a refusal", lambda: outcome_of(lambda: write(lead)) == "refused")
        return time.monotonic() - began

    # The limit is the timeout plus `tolerate_pauses`.
    assert run_once(work, as_job=True) > 2.5


def test_a_leader_writes_while_it_stops(member):
    outcomes = []

    def work(lead):
        lead.sleep(1e9)
        outcomes.append(outcome_of(lambda: write(lead)))

    with hustings.blocking.start(work):
        wait_for("the leadership", hustings.is_leader)
        wait_for("the work", lambda: member.work()["state"] == "running")

    assert outcomes == ["written"]


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_is_told_how_to_fence(member):
    async def work(lead):
        if (child := os.fork()) == 0:
            try:
                write(lead)
            except fence.FenceRefused as error:
                os._exit(0 if "fence_env" in str(error) else 1)
            finally:
                os._exit(2)
        return (await asyncio.to_thread(os.waitpid, child, 0))[1]

    assert run_once(work, as_job=False) == 0
