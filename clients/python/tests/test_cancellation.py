"""Lost work is cancelled until it ends, its cleanup finishes, and only then is it released."""

import asyncio
import contextlib
import json
import socket
import threading
import time

import pytest
from support import PATIENCE, wait_for
from test_jobs import start_async

import hustings
from hustings import Job, _execution, _holder
from hustings.testing import FakeMember

each_form = pytest.mark.parametrize(
    "form", [lambda work: work, lambda work: [Job("a", work)]], ids=["loop", "job"]
)


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch):
    monkeypatch.setattr(_execution, "CLEANUP_MIN", 0.02)
    monkeypatch.setattr(_execution, "REPEAT_INTERVAL", 0.01)


async def swallow_twice():
    for _ in range(2):
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(3600)
    await asyncio.sleep(3600)


async def prompt_replies():
    """Drops a cancellation if the reply is there, which it is whenever a timer runs."""
    loop = asyncio.get_running_loop()
    while True:
        reply = loop.create_future()
        loop.call_soon(lambda it=reply: it.done() or it.set_result(None))
        try:
            await reply
        except asyncio.CancelledError:
            if reply.cancelled():
                raise
        time.sleep(0.003)  # noqa: ASYNC251


async def directly(step):
    await step


async def in_gather(step):
    await asyncio.gather(step, asyncio.sleep(3600))


async def in_wait_for(step):
    await asyncio.wait_for(step, 3600)


async def in_task_group(step):
    async with asyncio.TaskGroup() as group:
        group.create_task(step)
        await asyncio.sleep(3600)


NESTINGS = [directly, in_gather, in_wait_for, in_task_group]


def as_work(step):
    async def work(lead):
        # The fake member waits until a job sleeps.
        sleep = asyncio.create_task(lead.sleep(3600))
        try:
            await step()
        finally:
            sleep.cancel()

    return work


@each_form
@pytest.mark.parametrize("nesting", NESTINGS)
@pytest.mark.parametrize("stubborn", [swallow_twice, prompt_replies])
def test_a_swallowed_cancellation_is_repeated_and_cleanup_finishes(form, nesting, stubborn):
    steps = []

    async def step():
        try:
            steps.append("started")
            await stubborn()
        finally:
            await asyncio.wait_for(asyncio.sleep(0.1), 3600)
            steps.append("rolled back")

    with FakeMember(timeout=20) as member, start_async(form(as_work(lambda: nesting(step())))):
        member.grant()
        wait_for("the start", lambda: steps)
        member.revoke()
        assert steps == ["started", "rolled back"]
    assert member.failures == []


def test_one_repetition_ends_work_that_drops_the_cancellations_of_timers(monkeypatch):
    monkeypatch.setattr(_execution, "REPEAT_INTERVAL", 3600)
    steps = []

    async def step():
        steps.append("started")
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(3600)

        try:
            await prompt_replies()
        finally:
            steps.append("ended")

    with FakeMember(timeout=5) as member, start_async(as_work(step)):
        member.grant()
        wait_for("the start", lambda: steps)
        member.revoke()
        assert steps == ["started", "ended"]


def test_a_timeout_cancels_until_the_attempt_ends():
    job = Job("a", as_work(swallow_twice), "1m", timeout=5, attempts=1)
    with FakeMember() as member, start_async([job]):
        member.grant()
        member.advance(65)
        assert member.failures == ["a: it timed out after 5 s"]


@each_form
def test_leaving_the_block_ends_work_whose_cleanup_hangs(form, start_member):
    start_member("--drain-limit", "100ms")

    async def main():
        tasks = asyncio.Queue()

        async def work(lead):
            tasks.put_nowait(asyncio.current_task())
            try:
                await asyncio.sleep(3600)
            finally:
                await asyncio.sleep(3600)

        async with hustings.leading(form(work)):
            task = await tasks.get()
        assert task.done()

    asyncio.run(main())


@pytest.fixture(params=["asyncio", "anyio", "asgiref"])
def to_thread(request):
    if request.param == "anyio":
        return pytest.importorskip("anyio.to_thread").run_sync
    if request.param == "asgiref":
        from asgiref.sync import sync_to_async

        return lambda call: sync_to_async(call)()
    return asyncio.to_thread


@each_form
@pytest.mark.parametrize("nesting", NESTINGS)
def test_the_release_waits_for_a_hung_thread(form, nesting, to_thread, caplog):
    has_started = threading.Event()
    may_end = threading.Event()

    def hang():
        has_started.set()
        may_end.wait(PATIENCE)

    work = as_work(lambda: nesting(to_thread(hang)))
    with FakeMember() as member, start_async(form(work)):
        member.grant()
        assert has_started.wait(PATIENCE)
        member.revoke(wait=False)
        assert "the leadership with fence 1 was lost" in caplog.text

        wait_for("the warning", lambda: "still runs after its cancellation" in caplog.text)
        assert member._holder is not None
        may_end.set()
        wait_for("the release", lambda: member._holder is None)


def test_a_stall_across_the_end_of_the_lease_earns_no_grace_from_a_silent_member(folder):
    grant = {"state": "leading", "lease_ms": 500, "stop": False, "fence": 1, "drain_limit_ms": 100}
    grant.update(cluster="c", group="g", node="a")
    turns = []

    async def work(lead):
        time.sleep(0.6)  # noqa: ASYNC251
        while True:
            turns.append(await asyncio.sleep(0))

    async def main():
        clients = asyncio.Queue()
        server = await asyncio.start_unix_server(lambda *it: clients.put_nowait(it), folder / "s")
        async with hustings.leading(work, socket=folder / "s"):
            requests, answers = await clients.get()
            server.close()
            await requests.readline()
            answers.write(json.dumps(grant).encode() + b"\n")
            await requests.readuntil(b"release")
            answers.close()

    asyncio.run(main())
    # The work is cancelled within a few turns of the event loop. `GRACE` would allow far more.
    assert len(turns) < 5


def test_work_that_ends_after_its_caller_has_left_is_released_on_its_connection(
    folder, monkeypatch
):
    monkeypatch.setattr(_holder, "CANCELLED_WAIT_MAX", 0)
    grant = {"state": "leading", "lease_ms": 60_000, "stop": False, "fence": 1, "drain_limit_ms": 1}
    grant.update(cluster="c", group="g", node="a")
    start_and_end = threading.Barrier(2, timeout=PATIENCE)

    def work(lead):
        start_and_end.wait()
        start_and_end.wait()

    with socket.create_server(str(folder / "s"), family=socket.AF_UNIX) as server:
        client = hustings.blocking.start(work, socket=folder / "s")
        with server.accept()[0] as connection, connection.makefile() as requests:
            requests.readline()
            connection.sendall(json.dumps(grant).encode() + b"\n")
            start_and_end.wait()
            client.stop()
            start_and_end.wait()
            # The second renewal announces the stop.
            assert [json.loads(line)["op"] for line in requests] == ["renew", "renew", "release"]
