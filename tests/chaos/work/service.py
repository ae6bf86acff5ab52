"""The reference workload: a web server with its own tracer provider, a consumer, and jobs.

SERVICE_JOBS declares the jobs in JSON. Without any, the consumer is the member's plain work.
Files stand in for the database: work.log gets each effect, and NODE.JOB holds that job's fault.

  fails, dies   It raises an error, or its process exits. The job `boot` is the process's start.
  hangs         It waits until it is cancelled, even if the fault is removed.
  blocks        It blocks its thread for as long as the fault lasts.
  swallows      The consumer loops, but catches an error in each step.
  returns       The consumer returns without an error.
  slow          A run takes 5 s.
"""

import asyncio
import contextlib
import json
import os
import signal
import time
from functools import partial
from pathlib import Path
from typing import Any

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

import hustings

STEP = 0.2
SLOW_RUN = 5
NODE = os.environ["SERVICE_NODE"]
LOG = os.open("work.log", os.O_WRONLY | os.O_APPEND)


class Attempt:
    def __init__(self, job: str, due: int = 0) -> None:
        self.job = job
        self.due = due

    async def query(self) -> str:
        """Acts as a call to the database. Returns any fault that the caller must act out."""
        fault = self.fault()
        if fault in ("fails", "dies", "hangs", "blocks"):
            self.log(fault)

        if fault == "fails":
            raise ConnectionError("the database refused the query")
        if fault == "dies":
            os._exit(9)
        if fault == "hangs":
            await asyncio.Event().wait()
        if fault == "blocks":
            self.block()
        return fault

    def block(self) -> None:
        while self.fault() == "blocks":
            time.sleep(STEP)

    def fault(self) -> str:
        with contextlib.suppress(FileNotFoundError):
            return Path(f"{NODE}.{self.job}").read_text()
        return ""

    def log(self, what: str) -> None:
        os.write(LOG, f"{time.time():.3f} {NODE} {self.job}@{self.due} {what}\n".encode())


class CommandLeadership:
    """The leadership of a command under plain `hustings run`, which a signal ends."""

    def alive(self) -> None:
        os.utime(os.environ["HUSTINGS_ALIVE_FILE"])

    async def sleep(self, seconds: float) -> bool:
        return await asyncio.sleep(seconds, True)


async def consume(lead: hustings.Leadership | CommandLeadership) -> None:
    attempt = Attempt("consumer")
    attempt.log("start")
    while (fault := await attempt.query()) != "returns":
        if fault != "swallows":
            attempt.log("done")
            lead.alive()
        if not await lead.sleep(STEP):
            return


async def work(job: str, length: float, lead: hustings.Leadership) -> None:
    assert lead.due
    attempt = Attempt(job, int(lead.due.timestamp()))
    began = time.monotonic()
    attempt.log("start")

    with trace.get_tracer("service").start_as_current_span(job):
        while True:
            is_slow = await attempt.query() == "slow"
            if time.monotonic() - began >= (SLOW_RUN if is_slow else length):
                return attempt.log("done")
            await asyncio.sleep(STEP)


def declare(name: str, length: float, **options: Any) -> hustings.Job:
    if "schedule" in options:
        return hustings.Job(name, partial(work, name, length), **options)
    return hustings.Job(name, consume, **options)


async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.readuntil(b"\r\n\r\n")
    writer.write(b"HTTP/1.0 200 OK\r\n\r\nok")
    writer.close()


async def serve() -> None:
    await Attempt("boot").query()
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)

    jobs = [declare(**job) for job in json.loads(os.environ["SERVICE_JOBS"])]
    host, port = os.environ["SERVICE_WEB"].split(":")
    async with hustings.leading(jobs or consume), await asyncio.start_server(answer, host, port):
        await stopping.wait()


trace.set_tracer_provider(TracerProvider())
asyncio.run(serve() if "HUSTINGS_SOCKET" in os.environ else consume(CommandLeadership()))
