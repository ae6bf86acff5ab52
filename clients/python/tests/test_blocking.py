"""The form for threads, with a real member."""

import math
import signal
import sys
import threading
import time
from queue import SimpleQueue
from types import SimpleNamespace

import pytest
from support import PATIENCE, wait_for

import hustings
from hustings import blocking


def next_fence():
    return blocking.while_leader(lambda lead: lead.fence)


def lease_threads():
    return {thread for thread in threading.enumerate() if thread.name == "hustings.lease"}


def test_the_work_runs_in_the_callers_thread_and_its_result_is_returned(member):
    def work(lead):
        began = time.monotonic()
        assert lead.sleep(0.2)
        return threading.current_thread(), lead.node, time.monotonic() - began >= 0.2

    assert blocking.while_leader(work) == (threading.current_thread(), "a", True)
    assert member.wait_until_idle()["state"] == "finished"


def test_an_async_function_is_refused():
    async def work(lead):
        pass

    with pytest.raises(TypeError, match="await hustings.while_leader"):
        blocking.while_leader(work)


@pytest.mark.parametrize("error", [ValueError, StopIteration])
def test_failed_work_is_reported_and_runs_again(member, error):
    fences = []

    def work(lead):
        fences.append(lead.fence)
        if len(fences) == 1:
            raise error

    blocking.while_leader(work)
    assert len(fences) == 2 and fences[0] < fences[1]
    assert error.__name__ in member.wait_until_idle()["last_failure"]["message"]


@pytest.mark.parametrize("interruption", [KeyboardInterrupt, SystemExit])
def test_an_interruption_releases_and_propagates(member, interruption):
    def work(lead):
        raise interruption

    with pytest.raises(interruption):
        blocking.while_leader(work)
    next_fence()
    assert member.wait_until_idle()["failures"] == 0


def test_an_interrupted_wait_for_the_socket_leaves_no_client_behind(folder):
    before = lease_threads()
    threading.Timer(0.2, signal.pthread_kill, [threading.get_ident(), signal.SIGUSR1]).start()
    former = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            blocking.while_leader(print, socket=folder / "socket")
    finally:
        signal.signal(signal.SIGUSR1, former)
    for thread in lease_threads() - before:
        thread.join(5)
        assert not thread.is_alive()


def test_stop_lets_a_job_finish_that_is_longer_than_the_lease(member):
    steps = SimpleQueue()

    def first(lead):
        steps.put("started")
        lead.sleep(math.inf)
        time.sleep(3)
        lead.confirm()
        steps.put("committed")

    def second(lead):
        steps.put("took over")
        lead.sleep(math.inf)

    # A process may seek leadership for one function only.
    roles = [first, second]

    def work(lead):
        roles.pop(0)(lead)

    holder = blocking.start(work)
    assert steps.get(timeout=PATIENCE) == "started"
    with blocking.start(work):
        holder.stop()
        assert steps.get_nowait() == "committed"
        assert steps.get(timeout=PATIENCE) == "took over"
    assert member.wait_until_idle()["failures"] == 0


def test_a_thread_that_outlasts_the_drain_limit_does_not_keep_the_leadership(start_member):
    start_member("--drain-limit", "100ms")
    leads, is_over, before = SimpleQueue(), threading.Event(), lease_threads()
    with blocking.start(lambda lead: (leads.put(lead), is_over.wait())):
        lead = leads.get(timeout=PATIENCE)
    with pytest.raises(hustings.LeadershipLost):
        lead.confirm()
    assert next_fence() > lead.fence
    is_over.set()
    wait_for("the end of the threads", lambda: lease_threads() <= before)


def test_the_work_can_stop_its_own_thread(member):
    handles, ends = SimpleQueue(), SimpleQueue()

    def work(lead):
        handles.get().stop()
        ends.put(lead.sleep(math.inf))

    handles.put(blocking.start(work))
    assert ends.get(timeout=PATIENCE) is False
    assert member.wait_until_idle()["failures"] == 0


def test_a_frozen_member_ends_the_lease_and_the_work_resumes_with_it(member):
    leads = SimpleQueue()

    def work(lead):
        leads.put(lead)
        leads.put(lead.sleep(math.inf))

    with blocking.start(work):
        first = leads.get(timeout=PATIENCE)
        member.child.send_signal(signal.SIGSTOP)
        assert leads.get(timeout=PATIENCE) is False
        with pytest.raises(hustings.LeadershipLost):
            first.confirm()
        member.child.send_signal(signal.SIGCONT)
        assert leads.get(timeout=PATIENCE).fence > first.fence


def test_progress_from_the_thread_reaches_the_member(start_member):
    member = start_member("--work-timeout", "1s", "--tolerate-pauses", "1s")

    def work(lead):
        for _ in range(25):
            lead.alive()
            assert lead.sleep(0.1)

    blocking.while_leader(work)
    assert member.wait_until_idle()["failures"] == 0


def test_green_threads_are_refused(monkeypatch):
    patched = SimpleNamespace(is_module_patched=lambda module: module == "threading")
    monkeypatch.setitem(sys.modules, "gevent.monkey", patched)
    with pytest.raises(hustings.HustingsError, match="gthread"):
        blocking.start(lambda lead: None, socket="unused")
