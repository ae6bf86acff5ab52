"""Only one call of a process leads at a time, so a second one with other work is refused."""

import asyncio
import functools
import threading

import pytest
from support import PATIENCE

import hustings
from hustings import Job, RefusedError, blocking


def mail(lead):
    lead.sleep(1e9)


def backup(lead):
    lead.sleep(1e9)


def jobs(*names):
    return [Job(name, mail) for name in names]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (jobs("mail"), jobs("backup")),
        (jobs("mail"), jobs("mail", "backup")),
        (jobs("mail"), [Job("mail", mail, "1h")]),
        (jobs("mail"), [Job("mail", backup)]),
        (jobs("mail"), mail),
        (mail, backup),
        (functools.partial(mail), functools.partial(backup)),
    ],
)
def test_other_work_is_refused_until_the_first_call_has_ended(member, first, second):
    with blocking.start(first), pytest.raises(RefusedError, match="Pass all work to one call"):
        blocking.start(second)

    blocking.start(second).stop()


def test_the_same_jobs_may_be_started_twice(member, caplog):
    with blocking.start(jobs("mail", "backup")), blocking.start(jobs("backup", "mail")):
        pass

    assert "already seeks" not in caplog.text


def test_an_application_may_be_set_up_twice(member, caplog):
    def set_up():
        return blocking.start(lambda lead: mail(lead))

    with set_up(), set_up():
        assert "the same function" in caplog.text


def test_no_call_is_refused_where_nothing_runs(monkeypatch):
    monkeypatch.setenv("HUSTINGS_LEAD", "never")

    with blocking.start(mail), blocking.start(backup):
        assert not hustings.is_leader()


def test_a_refused_job_does_not_keep_a_later_call_out(member):
    with pytest.raises(RefusedError, match="schedule"):
        blocking.start([Job("mail", mail, "soon")])

    blocking.start(jobs("backup")).stop()


def test_work_may_stop_its_call_and_start_another(member):
    is_started, has_run = threading.Event(), threading.Event()
    calls = []

    def switch(lead):
        is_started.wait()
        calls[0].stop()
        calls.append(blocking.start(lambda lead: has_run.set()))

    calls.append(blocking.start(switch))
    is_started.set()

    assert has_run.wait(PATIENCE)


def test_a_new_list_may_start_while_the_old_one_drains(member):
    async def main():
        has_begun, may_end = asyncio.Event(), asyncio.Event()

        async def slow(lead):
            has_begun.set()
            await may_end.wait()

        old = asyncio.create_task(hustings.while_leader([Job("old", slow)]))
        await has_begun.wait()
        with pytest.raises(RefusedError):
            await hustings.while_leader([Job("new", slow)])

        old.cancel()
        has_begun.clear()
        async with hustings.leading([Job("new", slow)]):
            may_end.set()
            await asyncio.wait_for(has_begun.wait(), PATIENCE)

    asyncio.run(main())
