"""The asyncio form, with a real member. The conformance suite covers the lease protocol."""

import asyncio
import contextlib
import math
import signal

import pytest

import hustings
from hustings import _connection


async def until_stopped(lead):
    await lead.sleep(math.inf)


async def enter_leading(**options):
    async with hustings.leading(until_stopped, **options):
        pytest.fail("the block has run")


FORMS = {
    "while_leader": lambda **it: asyncio.run(hustings.while_leader(until_stopped, **it)),
    "leading": lambda **it: asyncio.run(enter_leading(**it)),
    "blocking.while_leader": lambda **it: hustings.blocking.while_leader(print, **it),
    "blocking.start": lambda **it: hustings.blocking.start(print, **it),
}


@pytest.mark.parametrize("form", FORMS)
def test_without_a_socket_the_error_says_what_to_run(form, folder, monkeypatch):
    with pytest.raises(hustings.NoSocketError, match="HUSTINGS_SOCKET is not set.*run --standby"):
        FORMS[form]()
    monkeypatch.setattr(_connection, "CONNECT_TIMEOUT", 0.1)
    with pytest.raises(hustings.NoSocketError, match="cannot connect to .*absent.*run --standby"):
        FORMS[form](socket=folder / "absent")


def test_another_programs_socket_is_refused(folder):
    def greet(_, writer):
        writer.write(b"220 hello\n")
        writer.close()

    async def main():
        async with await asyncio.start_unix_server(greet, folder / "other"):
            await hustings.while_leader(until_stopped, socket=folder / "other")

    with pytest.raises(hustings.RefusedError, match="not that of a hustings member"):
        asyncio.run(main())


def test_failed_work_is_reported_and_runs_again_until_it_returns(member, caplog):
    fences = []

    async def work(lead):
        fences.append(lead.fence)
        if len(fences) == 1:
            raise ValueError("no model \N{PILE OF POO}\n" + 5000 * "x")
        return lead.node

    assert asyncio.run(hustings.while_leader(work)) == "a"
    assert len(fences) == 2 and fences[0] < fences[1]
    assert "ValueError: no model" in caplog.text
    status = member.wait_until_idle()
    assert (status["state"], status["failures"]) == ("finished", 1)
    assert status["last_failure"]["message"].startswith("ValueError: no model \N{PILE OF POO}")


def test_the_end_of_the_block_lets_the_job_finish(member):
    steps = []

    async def main():
        started = asyncio.Event()

        async def work(lead):
            started.set()
            await lead.sleep(math.inf)
            await asyncio.sleep(0.1)
            await lead.confirm()
            steps.append("committed")

        async with hustings.leading(work):
            await started.wait()
        steps.append("left")

    asyncio.run(main())
    assert steps == ["committed", "left"]
    assert member.wait_until_idle()["failures"] == 0


def test_cancelling_all_tasks_is_no_failure(member):
    async def main():
        started = asyncio.Queue()

        async def work(lead):
            started.put_nowait(asyncio.current_task())
            await lead.sleep(math.inf)

        call = asyncio.create_task(hustings.while_leader(work))
        # One of the two orders in which `asyncio.run` does it.
        (await started.get()).cancel()
        call.cancel()
        await asyncio.wait([call])

    asyncio.run(main())
    assert member.wait_until_idle()["failures"] == 0


def test_work_that_ignores_cancellation_does_not_keep_the_leadership(start_member):
    start_member("--drain-limit", "100ms")

    async def main():
        leads, is_over = asyncio.Queue(), asyncio.Event()

        async def stubborn(lead):
            leads.put_nowait(lead)
            while not is_over.is_set():
                with contextlib.suppress(asyncio.CancelledError):
                    await is_over.wait()

        async def successor(lead):
            with pytest.raises(hustings.LeadershipLost):
                await first.confirm()
            return lead.fence

        async with hustings.leading(stubborn):
            first = await leads.get()
        assert await hustings.while_leader(successor) > first.fence
        is_over.set()

    asyncio.run(main())


def test_it_reconnects_to_a_restarted_member(start_member):
    async def main():
        events = asyncio.Queue()

        async def work(lead):
            events.put_nowait(lead.fence)
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                events.put_nowait("cancelled")
                raise

        member = start_member()
        call = asyncio.create_task(hustings.while_leader(work))
        first = await events.get()
        member.stop(signal.SIGKILL)
        start_member("--drain-limit", "100ms")
        assert await events.get() == "cancelled"
        assert await events.get() > first
        assert not call.done()

    asyncio.run(main())
