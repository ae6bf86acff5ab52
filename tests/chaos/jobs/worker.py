"""The jobs for the Python clients. `worker.mjs`, `worker.rs` and `worker.sh` do the same.

JOBS lists each job as NAME,PERIOD,ATTEMPTS,LENGTH_MS[,RETRY_FOR]: see `Job` in evidence.py.
An attempt logs its start, its steps, and its failure or successful end to runs.txt. The file
NAME.mode makes it `fail`, `die` with its process, or `hold`. While the file NODE.outage exists,
that host has no database, and every job fails there.
"""

import asyncio
import contextlib
import os
import signal
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import hustings
from hustings import blocking

STEP = 0.05


class Attempt:
    def __init__(self, job: str, length: float, lead: hustings.Leadership | blocking.Leadership):
        self.job = job
        self.lead = lead
        self.deadline = time.time() + length
        self.log(time.time(), "start")

    def step(self, now: float) -> bool:
        """Returns whether the attempt goes on. The lease was confirmed after `now`."""
        mode = Path(f"{self.job}.mode").read_text()
        if mode == "die":
            os._exit(9)
        if mode == "fail" or os.path.exists(f"{self.lead.node}.outage"):
            self.log(now, "fail")
            raise RuntimeError("the query failed")

        is_done = now >= self.deadline if self.lead.due else self.lead.stopping
        goes_on = mode == "hold" or not is_done
        self.log(now, "step" if goes_on else "end")
        return goes_on

    def log(self, now: float, event: str) -> None:
        attempt = f"{self.lead.due.isoformat()} {self.lead.attempt}" if self.lead.due else "0 0"
        run = f"{self.job} {attempt}"
        with open("runs.txt", "a") as log:
            log.write(f"{now} {os.environ['JOBS_HOST']} {os.getpid()} {run} {event}\n")


async def work(job: str, length: float, lead: hustings.Leadership) -> None:
    attempt = Attempt(job, length, lead)
    while True:
        now = time.time()
        await lead.confirm()
        if not attempt.step(now):
            return
        await asyncio.sleep(STEP)


def work_blocking(job: str, length: float, lead: blocking.Leadership) -> None:
    attempt = Attempt(job, length, lead)
    while True:
        now = time.time()
        lead.confirm()
        if not attempt.step(now):
            return
        time.sleep(STEP)


def declare(function: Callable[..., Any]) -> list[Any]:
    jobs = []
    for spec in os.environ["JOBS"].split():
        name, period, attempts, length_ms, *retry_for = spec.split(",")
        options: dict[str, Any] = {}
        if period != "0":
            options["schedule"] = f"{period}s"
        if attempts != "0":
            options["attempts"] = int(attempts)
        if retry_for:
            options["retry_for"] = int(retry_for[0])

        jobs.append(hustings.Job(name, partial(function, name, int(length_ms) / 1000), **options))
    return jobs


async def idle(lead: hustings.Leadership) -> None:
    """Plain work, with which the benchmark compares idle jobs."""
    await lead.sleep(float("inf"))


async def main() -> None:
    jobs = declare(work)
    task = asyncio.create_task(hustings.while_leader(jobs) if jobs else hustings.while_leader(idle))
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    with contextlib.suppress(asyncio.CancelledError):
        await task


if "--blocking" in sys.argv:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    with blocking.start(declare(work_blocking)):
        signal.sigwait([signal.SIGTERM])
else:
    asyncio.run(main())
