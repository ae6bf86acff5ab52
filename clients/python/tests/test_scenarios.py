"""Plays ../../conformance/scenarios.json, which holds both test doubles to the same rules.

Times are seconds since the start. A job `fails` its first attempts at once, and the others sleep
for what it `takes`. Each step lists all events that it causes.
"""

import asyncio
import contextlib
import itertools
import json
import math
from datetime import UTC, datetime, timedelta

import pytest
from support import ROOT
from test_jobs import start_async

import hustings
from hustings.testing import FakeMember

SCENARIOS = json.loads((ROOT / "clients/conformance/scenarios.json").read_text())
START = datetime(2030, 1, 1, tzinfo=UTC)


def job_of(events, is_async, name, fails=0, takes=0, **options):
    starts = itertools.count()
    seconds = takes if "schedule" in options else math.inf

    @contextlib.contextmanager
    def recording(lead):
        due = f" {(lead.due - START).total_seconds():g}" if lead.due else ""
        events.append(f"{name}{due} #{lead.attempt}")
        if next(starts) < fails:
            raise ValueError("no")

        with contextlib.suppress(asyncio.CancelledError):
            yield
        if seconds:
            events.append(f"{name} {'stopped' if lead.stopping else 'done'}")

    def in_thread(lead):
        with recording(lead):
            lead.sleep(seconds)

    async def in_task(lead):
        with recording(lead):
            await lead.sleep(seconds)

    return hustings.Job(name, in_task if is_async else in_thread, **options)


def act(member, method, *arguments):
    options = dict(*arguments[2:])
    if "due" in options:
        options["due"] = START + timedelta(seconds=options["due"])
    getattr(member, "ask_to_stop" if method == "stop" else method)(*arguments[:2], **options)


@pytest.mark.parametrize(
    ("start", "is_async"),
    [(start_async, True), (start_async, False), (hustings.blocking.start, False)],
)
@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario["name"])
def test_scenario(scenario, start, is_async):
    events = []
    jobs = [job_of(events, is_async, **job) for job in scenario["jobs"]]

    with FakeMember(timeout=10) as member, start(jobs):
        for step in scenario["steps"]:
            if "refused" in step:
                refusals = (hustings.RefusedError, ValueError, AssertionError)
                with pytest.raises(refusals, match=step["refused"]):
                    act(member, *step["do"])
            else:
                act(member, *step["do"])

            assert events == step.get("events", []), step
            events.clear()
            if "failures" in step:
                assert len(member.failures) == len(step["failures"])
                assert all(map(str.startswith, member.failures, step["failures"], strict=False))

        if hustings.is_leader():
            member.revoke()
