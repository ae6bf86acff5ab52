"""Only one call of a process leads at a time, so a second one with other work is refused."""

import asyncio
import dataclasses
import functools
import os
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


def consume(queue, lead):
    lead.sleep(1e9)


def closure(queue):
    return lambda lead: consume(queue, lead)


@dataclasses.dataclass
class Consumer:
    queue: list = dataclasses.field(default_factory=list)

    def __call__(self, lead):
        consume(self.queue, lead)

    def run(self, lead):
        consume(self.queue, lead)


# The two functions of each pair have the same code.
LOOKALIKES = [
    (functools.partial(consume, "orders"), functools.partial(consume, "emails")),
    (closure("orders"), closure("emails")),
    (Consumer().run, Consumer().run),
    (Consumer(), Consumer()),
]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (jobs("mail"), jobs("backup")),
        (jobs("mail"), jobs("mail", "backup")),
        (jobs("mail"), [Job("mail", mail, "1h")]),
        (jobs("mail"), [Job("mail", backup)]),
        (jobs("mail"), mail),
        (mail, backup),
        *LOOKALIKES,
        *(([Job("mail", first)], [Job("mail", second)]) for first, second in LOOKALIKES),
    ],
)
def test_other_work_is_refused_until_the_first_call_has_ended(member, first, second):
    with blocking.start(first), pytest.raises(RefusedError, match="Pass all work to one call"):
        blocking.start(second)

    blocking.start(second).stop()


@pytest.mark.parametrize("has_jobs", [False, True])
def test_other_async_work_is_refused_until_the_first_call_has_ended(member, has_jobs):
    def lifespan(queue):
        async def work(lead):
            consumed.put_nowait(queue)
            await lead.sleep(1e9)

        return hustings.leading([Job("consume", work)] if has_jobs else work)

    async def main():
        for queue in ("orders", "emails"):
            async with lifespan(queue):
                with pytest.raises(RefusedError, match="Pass all work to one call"):
                    await lifespan("other").__aenter__()
                assert await asyncio.wait_for(consumed.get(), PATIENCE) == queue

    consumed = asyncio.Queue()
    asyncio.run(main())


CONSUMER = Consumer()


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (mail, mail),
        (CONSUMER, CONSUMER),
        (CONSUMER.run, CONSUMER.run),
        ([Job("mail", closure("orders"))],) * 2,
        ([Job("mail", CONSUMER.run)], [Job("mail", CONSUMER.run)]),
        (jobs("mail", "backup"), jobs("backup", "mail")),
    ],
)
def test_the_same_work_may_be_started_twice(member, caplog, first, second):
    with blocking.start(first), blocking.start(second):
        assert not caplog.text


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_worker_may_start_other_work(member):
    with blocking.start(mail):
        if (child := os.fork()) == 0:
            status = 1
            try:
                blocking.start(backup).stop()
                status = 0
            finally:
                os._exit(status)

        assert os.waitpid(child, 0)[1] == 0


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
