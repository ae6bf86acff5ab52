"""The test double, with each form of the client. test_processes.py runs it under FastAPI."""

import asyncio
import contextlib
import threading

import pytest

import hustings
from hustings.testing import FakeMember


@contextlib.contextmanager
def in_thread(main):
    """Runs the coroutine function `main` in an event loop of another thread during the block."""
    loop = asyncio.new_event_loop()
    task = loop.create_task(main())
    thread = threading.Thread(target=loop.run_until_complete, args=[asyncio.wait([task])])
    thread.start()
    try:
        yield
    finally:
        loop.call_soon_threadsafe(task.cancel)
        thread.join()
        loop.close()


def client(form, steps, interval=60):
    """Work that records its fence after each interval, and how it ended."""

    async def work(lead):
        try:
            while await lead.sleep(interval):
                steps.append(lead.fence)
            await lead.confirm()
            steps.append("stopped")
        except asyncio.CancelledError:
            steps.append("lost")
            raise

    def blocking_work(lead):
        try:
            while lead.sleep(interval):
                steps.append(lead.fence)
            lead.confirm()
            steps.append("stopped")
        except hustings.LeadershipLost:
            steps.append("lost")
            raise

    async def lifespan():
        async with hustings.leading(work):
            await asyncio.Event().wait()

    if form == "blocking":
        return hustings.blocking.start(blocking_work)
    return in_thread(lifespan if form == "leading" else lambda: hustings.while_leader(work))


@pytest.mark.parametrize("form", ["while_leader", "leading", "blocking"])
def test_it_grants_stops_and_revokes(form):
    steps = []
    with FakeMember() as member, client(form, steps):
        assert member.grant() == 1
        member.advance(59)
        assert steps == []
        member.advance(121)
        assert steps == [1, 1, 1]
        member.ask_to_stop()
        assert member.grant(7) == 7
        member.advance(60)
        member.revoke()
        assert member.grant() == 8
        member.revoke()
        assert steps == [1, 1, 1, "stopped", 7, "lost", "lost"]
        member.grant()
    assert steps[-1] == "stopped"
    assert member.failures == []
    with pytest.raises(hustings.NoSocketError):
        hustings.blocking.start(print)


def test_fractions_of_a_second_add_up():
    steps = []
    with FakeMember() as member, client("blocking", steps, interval=0.1):
        member.grant()
        member.advance(0.3)
        assert steps == [1, 1, 1]


def test_clients_take_turns():
    # Each client has an event loop of its own.
    loops = {}

    async def work(lead):
        loops[lead.fence] = asyncio.get_running_loop()
        await lead.sleep(1e9)

    def start():
        return in_thread(lambda: hustings.while_leader(work))

    with FakeMember() as member, start():
        first = member.grant()
        with start():
            # The second client may not wait yet when the first one has been stopped.
            for _ in range(100):
                member.ask_to_stop()
                fence = member.grant()
                member.advance(60)
                if loops[fence] is not loops[first]:
                    break
            assert loops[fence] is not loops[first]


def test_a_job_in_hand_can_be_held_across_a_revocation():
    may_go_on, seen = threading.Event(), []

    def work(lead):
        may_go_on.wait()
        seen.append(lead.stopping)
        raise ValueError("too late")

    with FakeMember() as member, hustings.blocking.start(work):
        member.grant()
        member.revoke(wait=False)
        may_go_on.set()
        member.grant()
        assert seen[0] is True and member.failures[0] == "ValueError: too late"


def test_misuse_is_explained():
    async def on_the_loop():
        member.grant()

    may_end = threading.Event()
    with FakeMember(timeout=0.5) as member:
        with pytest.raises(AssertionError, match="no client waits"):
            member.grant()
        with pytest.raises(AssertionError, match="call grant first"):
            member.revoke()
        with pytest.raises(AssertionError, match="asyncio.to_thread"):
            asyncio.run(on_the_loop())
        with pytest.raises(RuntimeError, match="another FakeMember"), FakeMember():
            pass
        with hustings.blocking.start(lambda lead: may_end.wait()):
            member.grant()
            with pytest.raises(AssertionError, match="neither called lead.sleep nor ended"):
                member.advance(1)
            with pytest.raises(AssertionError, match="must return when lead.stopping"):
                member.ask_to_stop()
            may_end.set()
