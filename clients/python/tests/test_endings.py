"""No process stops leading in silence, and the interpreter's exit lets the job in hand finish."""

import asyncio
import sys
import threading
from queue import SimpleQueue

import pytest
from support import PATIENCE, Process, wait_for
from test_testing import in_thread

import hustings
from hustings import Job, _connection, blocking
from hustings.testing import FakeMember

RETURNED = "returned without being asked to stop"

EXIT = """
import threading, hustings

def work(lead):
    from concurrent.futures import ThreadPoolExecutor
    with ThreadPoolExecutor() as pool:
        pool.submit(has_started.set)
        lead.sleep(3600)
        pool.submit(print, "the job has finished")

def serve():
    threading.main_thread().join()
    print("it still leads:", hustings.is_leader())
    client.stop()

has_started = threading.Event()
client = hustings.blocking.start({work})
has_started.wait()
"""


def start_leading(work):
    async def main():
        async with hustings.leading(work):
            await asyncio.Event().wait()

    return in_thread(main)


@pytest.mark.parametrize("work", [lambda lead: 1, [Job("a", lambda lead: 1)]])
def test_background_work_that_returns_is_warned_of(work, caplog):
    with FakeMember() as member, blocking.start(work):
        member.grant()
        wait_for("the warning", lambda: RETURNED in caplog.text)


@pytest.mark.parametrize("leftover", ["nothing", "task", "timer", "thread"])
def test_a_result_is_warned_of_only_with_a_leftover(member, leftover, caplog):
    is_over = threading.Event()

    async def work(lead):
        await lead.sleep(0.01)
        await asyncio.gather(asyncio.to_thread(int), asyncio.wait_for(asyncio.sleep(0), 60))
        if leftover == "task":
            return asyncio.create_task(asyncio.sleep(3600))
        if leftover == "timer":
            asyncio.get_running_loop().call_later(3600, int)
        if leftover == "thread":
            threading.Thread(target=is_over.wait, daemon=True).start()
        return "result"

    asyncio.run(hustings.while_leader(work))
    is_over.set()
    assert (RETURNED in caplog.text) == (leftover != "nothing")


@pytest.mark.parametrize("start", [blocking.start, start_leading])
@pytest.mark.parametrize("error", [SystemExit, BaseException, asyncio.CancelledError])
def test_any_exception_in_the_background_is_a_failure_and_the_work_runs_again(start, error, caplog):
    def work(lead):
        raise error

    with FakeMember() as member, start(work):
        member.grant()
        member.grant()
        wait_for("two failures", lambda: len(member.failures) == 2)
    assert "the work with fence 1" in caplog.text


def test_an_exit_with_an_error_status_is_a_failure_and_propagates(member):
    with pytest.raises(SystemExit):
        blocking.while_leader(lambda lead: sys.exit(3))
    assert member.wait_until_idle()["last_failure"]["message"] == "SystemExit: 3"


def test_each_leadership_has_a_new_thread():
    threads = SimpleQueue()

    def work(lead):
        threads.put(threading.current_thread())
        lead.sleep(3600)

    with FakeMember() as member, blocking.start(work):
        member.grant()
        first = threads.get(timeout=PATIENCE)
        member.revoke()
        member.grant()
        assert threads.get(timeout=PATIENCE) is not first


@pytest.mark.parametrize("work", ["work", "[hustings.Job('a', work)]"])
def test_the_job_in_hand_can_use_thread_pools_at_the_exit(member, folder, work):
    with Process([sys.executable, "-c", EXIT.format(work=work)], folder / "exit.log") as program:
        assert program.child.wait() == 0
        assert program.output() == "the job has finished\n"


def test_the_work_outlives_a_main_thread_that_leaves_the_service_to_another(member, folder):
    script = EXIT.format(work="work") + "threading.Thread(target=serve).start()"
    with Process([sys.executable, "-c", script], folder / "exit.log") as program:
        program.wait_for("it still leads: True")


def test_a_socket_that_stays_away_is_logged_again_and_again(member, monkeypatch, caplog):
    with blocking.start(lambda lead: lead.sleep(3600)):
        monkeypatch.setattr(_connection, "CONNECT_TIMEOUT", 0)
        monkeypatch.setattr(_connection, "REMINDER_INTERVAL", 0)
        member.stop()
        wait_for("two errors", lambda: caplog.text.count("this process cannot lead") >= 2)
