"""Work that ends its own call has finished. Work whose call a stop signal ends has not.

The *call* is the client's `while_leader` or its equivalent. Once that ends, the program exits with
status 0. `decision` tells what its member does then under `--standby`: if the work has finished,
the exit is `FINAL`, and otherwise the member `RESTARTS` the program.
"""

import signal
import sys

import pytest

from harness import HERE, LONG_LEASE, SHORT_LEASE, TIMEOUT, wait_until
from test_restart import FINAL, RESTARTS, decision

# Each program runs the steps in its arguments as its work. `end` ends the call, and `signal` has a
# handler of SIGTERM end it. The work itself installs that handler, which is the hardest case.
NODE = """
const { whileLeader } = require("node:module").createRequire(process.argv[1])("hustings");
const { setTimeout: delay } = require("node:timers/promises");
const done = new AbortController();
const steps = {
  end: () => done.abort(),
  signal(lead) {
    process.on("SIGTERM", () => delay(1).then(steps.end));
    process.kill(process.pid);
    return lead.sleep(Infinity);
  },
  await_stop: (lead) => lead.sleep(Infinity),
  abort: () => delay(60_000, undefined, { signal: done.signal }),
  save: () => delay(3000),
  hang: () => delay(600_000),
  fail: () => Promise.reject(new Error("bug")),
};
whileLeader(async (lead) => {
  for (const step of process.argv.slice(2)) await steps[step](lead);
}, { signal: done.signal });
"""
PYTHON = """
import asyncio, contextlib, signal, sys, hustings
async def work(lead):
    for step in sys.argv[1:]:
        if step == "end":
            call.cancel()
        if step == "signal":
            signal.signal(signal.SIGTERM, lambda *_: call.cancel())
            signal.raise_signal(signal.SIGTERM)
        if step in ("signal", "await_stop"):
            await lead.sleep(600)
        if step == "save":
            await asyncio.sleep(3)
        assert step != "fail"
async def main():
    global call
    call = asyncio.create_task(hustings.while_leader(work))
    with contextlib.suppress(asyncio.CancelledError):
        await call
asyncio.run(main())
"""
BLOCKING = """
import os, queue, signal, sys, time, hustings.blocking
handles, ended = queue.SimpleQueue(), queue.SimpleQueue()
def work(lead):
    for step in sys.argv[1:]:
        if step == "end":
            handles.get().stop()
            ended.put(None)
        if step == "signal":
            os.kill(os.getpid(), signal.SIGTERM)
        if step in ("signal", "await_stop"):
            lead.sleep(600)
        if step == "save":
            time.sleep(3)
        assert step != "fail"
signal.signal(signal.SIGTERM, lambda *_: ended.put(None))
with hustings.blocking.start(work) as background:
    handles.put(background)
    while ended.empty():
        time.sleep(0.01)
"""
PROGRAMS = {
    "node": ["node", "-e", NODE, str(HERE.parent / "node/package.json")],
    "python": [sys.executable, "-c", PYTHON],
    "blocking": [sys.executable, "-c", BLOCKING],
}


def standby(lab, language, steps, *flags):
    return lab.member(*flags, "--standby", "--", *PROGRAMS[language], *steps.split())


@pytest.mark.parametrize("language", PROGRAMS)
@pytest.mark.parametrize(
    ("steps", "expected"),
    [("end", FINAL), ("end await_stop", FINAL), ("end fail", RESTARTS), ("signal", RESTARTS)],
    ids=["returns", "waits", "fails", "is signalled"],
)
def test_only_work_that_ends_its_own_call_has_finished(lab, language, steps, expected):
    standby(lab, language, steps, LONG_LEASE)

    assert decision(lab) == expected


@pytest.mark.parametrize("language", PROGRAMS)
def test_a_final_save_may_outlast_the_work_timeout(lab, language):
    standby(lab, language, "end save", SHORT_LEASE, "--work-timeout=1s")

    assert decision(lab) == FINAL


@pytest.mark.parametrize("language", PROGRAMS)
def test_work_that_was_asked_to_stop_first_has_not_finished(lab, language):
    standby(lab, language, "await_stop end", SHORT_LEASE, "--work-timeout=1s")

    assert decision(lab) == RESTARTS


def test_the_error_of_its_own_abort_is_no_failure(lab):
    standby(lab, "node", "end abort", LONG_LEASE)

    assert decision(lab) == FINAL


def test_work_that_hangs_after_its_own_abort_is_killed(lab):
    member = lab.member(SHORT_LEASE, "--kill-holder", "--drain-limit=500ms", "--work-timeout=1s")
    wait_until(member.is_ready, "it is ready")
    command = ["env", f"HUSTINGS_SOCKET={member.socket}", *PROGRAMS["node"], "end", "hang"]

    assert lab.spawn("program", command).wait(TIMEOUT) == -signal.SIGKILL
