"""Runs jobs in Python. Usage: python_jobs.py async|plain|blocking JOBS. See ../test_jobs.py.

JOBS is a JSON list of objects, each with the arguments of `job_of`. With `plain`, the asyncio client
gets plain functions.
"""

import asyncio
import json
import os
import signal
import socket
import sys

import hustings
from python_common import emit, reporting


def obey(lead):
    """Runs one attempt, which takes the test's commands on a control connection of its own."""
    with socket.socket(socket.AF_UNIX) as control, control.makefile() as lines:

        def send(event, **fields):
            control.sendall(json.dumps({"event": event, **fields}).encode() + b"\n")

        control.connect(os.environ["DRIVER_CONTROL"])
        send("ready", pid=os.getpid())
        due_ms = lead.due and round(lead.due.timestamp() * 1000)
        send("started", fence=lead.fence, due_ms=due_ms, attempt=lead.attempt)

        for command, argument in map(json.loads, lines):
            if command == "return":
                return
            if command == "fail":
                raise RuntimeError(argument)
            if command == "alive":
                lead.alive()
            if command == "sleep" and asyncio.iscoroutine(sleeping := lead.sleep(argument)):
                asyncio.run(sleeping)
            send("done", value=lead.stopping)


def job_of(name, error=None, returns=False, **options):
    """Returns a job whose attempts raise `error`, return at once, or else obey the test."""

    def in_thread(lead):
        if error:
            raise RuntimeError(error)
        if not returns:
            obey(lead)

    async def in_task(lead):
        # The test decides when the attempt ends, also after it was cancelled.
        ended = asyncio.create_task(asyncio.to_thread(in_thread, lead))
        try:
            await asyncio.shield(ended)
        except asyncio.CancelledError:
            await ended

    return hustings.Job(name, in_task if sys.argv[1] == "async" else in_thread, **options)


async def lead_until_sigterm(jobs):
    terminated = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, terminated.set)
    async with hustings.leading(jobs):
        await terminated.wait()


with reporting():
    jobs = [job_of(**job) for job in json.loads(sys.argv[2])]
    if sys.argv[1] != "blocking":
        asyncio.run(lead_until_sigterm(jobs))
    else:
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        try:
            hustings.blocking.while_leader(jobs)
        except KeyboardInterrupt:
            pass
    emit("returned")
