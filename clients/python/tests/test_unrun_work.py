"""Work that returns its code instead of running it has failed. A decorator hides it until the call."""

import functools

import pytest
from test_jobs import start_async

from hustings import Job, blocking
from hustings.testing import FakeMember


def generator(lead):
    yield


async def async_generator(lead):
    yield


async def coroutine(lead):
    pass


def decorated(function):
    @functools.wraps(function)
    def wrapper(lead):
        return function(lead)

    return wrapper


def decorated_async(function):
    @functools.wraps(function)
    async def wrapper(lead):
        return function(lead)

    return wrapper


FORMS = [(blocking.start, decorated), (start_async, decorated), (start_async, decorated_async)]


def failures_of(start, work, is_job):
    with FakeMember() as member, start([Job("a", work, "1m")] if is_job else work):
        member.grant()
        if is_job:
            member.advance(60)
    return member.failures


@pytest.mark.parametrize("is_job", [False, True])
@pytest.mark.parametrize("function", [generator, async_generator])
@pytest.mark.parametrize(("start", "decorate"), FORMS)
def test_a_returned_generator_is_a_failure(start, decorate, function, is_job):
    [failure] = failures_of(start, decorate(function), is_job)

    assert "returned a generator" in failure


@pytest.mark.parametrize(
    ("start", "decorate", "is_job"),
    [
        (start_async, decorated_async, True),
        (start_async, decorated_async, False),
        (blocking.start, decorated, False),
    ],
)
def test_a_returned_coroutine_is_a_failure(start, decorate, is_job):
    [failure] = failures_of(start, decorate(coroutine), is_job)

    assert "returned a coroutine" in failure


@pytest.mark.parametrize("is_job", [False, True])
@pytest.mark.parametrize(
    ("start", "decorate"), [(blocking.start, decorated), (start_async, decorated_async)]
)
def test_a_decorated_function_succeeds_and_may_return_an_iterator(start, decorate, is_job):
    runs = []

    def work(lead):
        runs.append(lead.fence)
        return iter(runs)

    assert (failures_of(start, decorate(work), is_job), runs) == ([], [1])
