"""However work ends, its local variables are freed at once, without the cycle collector."""

import asyncio
import contextlib
import gc
import logging
import sqlite3
import sys
import weakref
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import pytest
from databases import each_driver, leader
from support import PATIENCE, wait_for
from test_testing import in_thread

import hustings
from hustings import Job, blocking, fence
from hustings._errors import log
from hustings.testing import FakeMember


class Rows:
    """Stands for the data that the work has loaded."""


@pytest.fixture(autouse=True)
def _no_collector(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    # pytest's handlers keep each record, and with it the traceback.
    monkeypatch.setattr(log, "callHandlers", logging.Formatter().format)
    gc.disable()
    yield
    gc.enable()


def throw(kind: type[BaseException]) -> None:
    raise kind("no upstream")


def throw_with_cause(lead: Any) -> None:
    try:
        throw(OSError)
    except OSError as error:
        raise ValueError("no upload") from error


def throw_in_block(lead: Any) -> None:
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        fence.enter(db, "orders", lead)
        with fence.transaction(db, "orders", lead):
            throw(OSError)


ENDINGS: dict[str, Callable[[Any], object]] = {
    "return": lambda lead: None,
    "error": lambda lead: throw(OSError),
    "cause": throw_with_cause,
    "fenced": throw_in_block,
    "exit 0": lambda lead: sys.exit(0),
    "exit 1": lambda lead: sys.exit(1),
    "BaseException": lambda lead: throw(BaseException),
    "CancelledError": lambda lead: throw(asyncio.CancelledError),
}
each_form = pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
each_kind = pytest.mark.parametrize("is_job", [True, False], ids=["job", "single loop"])


class Program:
    """Work that loads `Rows`, and then calls `end`. With `waits`, it first waits to be ended."""

    def __init__(self, end: Callable[[Any], object], waits: bool = False) -> None:
        self.loaded: list[weakref.ref[Rows]] = []
        self._end = end
        self._waits = waits

    def work(self, lead: blocking.Leadership) -> None:
        rows = Rows()
        self.loaded.append(weakref.ref(rows))
        if self._waits:
            lead.sleep(3600)
            lead.confirm()
        self._end(lead)

    async def work_async(self, lead: hustings.Leadership) -> None:
        rows = Rows()
        self.loaded.append(weakref.ref(rows))
        # `asyncio.timeout` and `TaskGroup` keep the task like this.
        task = asyncio.current_task()
        assert task is not None

        if self._waits:
            await lead.sleep(3600)
            await asyncio.Event().wait()
        self._end(lead)

    def start(self, is_async: bool, is_job: bool) -> contextlib.AbstractContextManager[object]:
        work: Any = self.work_async if is_async else self.work
        if is_job:
            work = [Job("a", work, "1m", timeout=10, attempts=1)]
        return lead_async(work) if is_async else blocking.start(work)

    def wait_until_freed(self) -> None:
        wait_for("the work's start", lambda: self.loaded)
        wait_for("the end of its locals", lambda: self.loaded[0]() is None)


def lead_async(work: Callable[[Any], Awaitable[None]]) -> contextlib.AbstractContextManager[object]:
    async def main() -> None:
        async with hustings.leading(work):
            await asyncio.Event().wait()

    return in_thread(main)


@each_form
@each_kind
@pytest.mark.parametrize("ending", ENDINGS)
def test_work_that_ends_by_itself(is_async: bool, is_job: bool, ending: str) -> None:
    program = Program(ENDINGS[ending])

    with FakeMember(timeout=PATIENCE) as member, program.start(is_async, is_job):
        member.grant()
        if is_job:
            member.advance(60)
        program.wait_until_freed()


@each_form
@each_kind
def test_work_that_loses_its_lease(is_async: bool, is_job: bool) -> None:
    program = Program(ENDINGS["return"], waits=True)

    with FakeMember(timeout=PATIENCE) as member, program.start(is_async, is_job):
        member.grant()
        member.advance(60)
        member.revoke()
        program.wait_until_freed()


@each_form
@pytest.mark.parametrize("cause", ["timeout", "operator", "drain limit"])
def test_an_attempt_that_is_cancelled(is_async: bool, cause: str) -> None:
    program = Program(ENDINGS["return"], waits=True)

    with FakeMember() as member, program.start(is_async, is_job=True):
        member.grant()
        member.advance(60)
        if cause == "timeout":
            member.advance(10)
        elif cause == "operator":
            member.order("cancel", "a")
        else:
            member.ask_to_stop()
        program.wait_until_freed()


@each_form
def test_a_traced_attempt(is_async: bool, recorded: Callable[[], object]) -> None:
    program = Program(ENDINGS["error"])

    with FakeMember(timeout=PATIENCE) as member, program.start(is_async, is_job=True):
        member.grant()
        member.advance(60)
        program.wait_until_freed()
    assert recorded()


def test_work_in_the_caller_s_thread(member: object) -> None:
    program = Program(ENDINGS["error"])

    def work(lead: blocking.Leadership) -> bool:
        if not program.loaded:
            program.work(lead)
        return program.loaded[0]() is None

    assert blocking.while_leader(work)


@pytest.mark.xdist_group("postgres")
@each_driver
async def test_an_error_in_a_fenced_block(store: Any, db: Any) -> None:
    loaded: list[weakref.ref[Rows]] = []

    async def work(shared: bool, is_joined: bool) -> None:
        rows = Rows()
        loaded.append(weakref.ref(rows))
        outer = db.begin() if is_joined else contextlib.AsyncExitStack()
        async with outer, db.fenced(leader(1), shared=shared):
            throw(OSError)

    for shared in (False, True):
        for is_joined in (False, True):
            with contextlib.suppress(OSError):
                await work(shared, is_joined)
    assert [it() is None for it in loaded] == 4 * [True]
