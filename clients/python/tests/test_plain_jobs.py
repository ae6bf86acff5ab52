"""Plain functions among the jobs of the asyncio client. test_scenarios.py has their scheduling."""

import asyncio
import contextlib
import contextvars
import functools
import sqlite3
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from support import PATIENCE, Member, Process, wait_for
from test_jobs import nothing_async, start_async
from test_unrun_work import decorated

import hustings
from hustings import Job, blocking, fence
from hustings.testing import FakeMember


def run_once(work: Callable[..., Any]) -> list[str]:
    """Returns the failures of one attempt."""
    with FakeMember(timeout=PATIENCE) as member, start_async([Job("a", work, "1m")]):
        member.grant()
        member.advance(60)
    return member.failures


def test_it_blocks_beyond_a_lease_beside_an_async_job_and_then_writes(
    start_member: Callable[..., Member],
) -> None:
    start_member("--tolerate-pauses", "1s")
    ticks: list[bool] = []
    has_written = threading.Event()

    def report(lead: blocking.Leadership) -> None:
        time.sleep(2.5)
        with contextlib.closing(sqlite3.connect(":memory:")) as db:
            fence.enter(db, "reports", lead)
            with fence.transaction(db, "reports", lead):
                db.execute("CREATE TABLE reports (body)")
        has_written.set()

    async def consume(lead: hustings.Leadership) -> None:
        while await lead.sleep(0.1):
            ticks.append(has_written.is_set())

    async def main() -> None:
        async with hustings.leading([Job("report", report, "1s"), Job("consumer", consume)]):
            assert await asyncio.to_thread(has_written.wait, PATIENCE)

    asyncio.run(main())
    assert ticks.count(False) > 12


@pytest.mark.parametrize("wrap", [lambda it: it, functools.partial, decorated, functools.cache])
def test_it_gets_a_thread_and_the_blocking_leadership(wrap: Callable[..., Any]) -> None:
    seen = []

    def work(lead: blocking.Leadership) -> None:
        seen.append((type(lead), threading.current_thread().name))

    assert run_once(wrap(work)) == []
    assert seen == [(blocking.Leadership, "hustings.job.a")]


def test_a_decorated_async_function_stays_on_the_event_loop() -> None:
    async def work(lead: hustings.Leadership) -> None:
        await lead.confirm()

    assert run_once(decorated(work)) == []


def test_a_decorator_may_make_it_awaitable() -> None:
    dues = []

    def work(lead: hustings.Leadership) -> None:
        dues.append(lead.due)

    @functools.wraps(work)
    def wrapper(lead: hustings.Leadership) -> object:
        return asyncio.to_thread(work, lead)

    assert (run_once(wrapper), len(dues)) == ([], 1)


def test_a_returned_coroutine_is_a_failure() -> None:
    def work(lead: blocking.Leadership) -> object:
        return nothing_async(lead)

    [failure] = run_once(work)
    assert "returned a coroutine" in failure


@pytest.mark.parametrize(("status", "failures"), [(0, 0), (3, 1)])
def test_its_exit_status_decides_the_outcome(status: int, failures: int) -> None:
    def work(lead: blocking.Leadership) -> None:
        sys.exit(status)

    assert len(run_once(work)) == failures


def test_it_inherits_context_variables_and_is_traced(recorded: Callable[[], Any]) -> None:
    from opentelemetry import trace

    tenant: contextvars.ContextVar[str] = contextvars.ContextVar("tenant")

    def work(lead: blocking.Leadership) -> None:
        trace.get_tracer("test").start_span(tenant.get()).end()

    async def main() -> None:
        tenant.set("acme")
        async with hustings.leading([Job("a", work, "1m")]):
            await asyncio.to_thread(member.grant)
            await asyncio.to_thread(member.advance, 60)

    with FakeMember(timeout=PATIENCE) as member:
        asyncio.run(main())

    spans = {span.name: span for span in recorded()}
    assert spans["acme"].parent.span_id == spans["raft.job"].context.span_id


def test_no_retry_starts_until_the_thread_of_a_timed_out_attempt_has_ended() -> None:
    attempts = []
    may_end = threading.Event()

    def work(lead: blocking.Leadership) -> None:
        attempts.append(lead)
        may_end.wait()

    with FakeMember(timeout=0.5) as member, start_async([Job("a", work, "1m", timeout=5)]):
        member.grant()
        member.advance(90)
        [first] = attempts
        with pytest.raises(hustings.LeadershipLost):
            first.confirm()

        may_end.set()
        wait_for("the failure", lambda: member.failures)
        member.advance(10)

    assert [lead.attempt for lead in attempts] == [1, 2]


def test_a_thread_that_hangs_does_not_keep_its_process_from_exiting(
    start_member: Callable[..., Member], folder: Path
) -> None:
    start_member("--drain-limit", "200ms")
    program = """
import asyncio, threading, hustings

has_begun = threading.Event()

def hang(lead):
    has_begun.set()
    threading.Event().wait()

async def main():
    async with hustings.leading([hustings.Job("hang", hang, "1s")]):
        await asyncio.to_thread(has_begun.wait)

asyncio.run(main())
"""
    with Process([sys.executable, "-c", program], folder / "program.log") as process:
        assert process.child.wait(PATIENCE) == 0
