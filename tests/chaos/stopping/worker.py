"""The application of `test_table.py` in Python.

`PLAN` lists the jobs as NAME,MODE,TIMEOUT_SECONDS. The job `consumer` is continuous, and the others
run when they are ordered. An attempt works until the file `NAME.done` exists, and notes its steps.
In the mode `wait` it can be cancelled, in `deaf` it cannot, and in `block` it blocks the event loop.
The job `feeder` is a healthy consumer, which needs `SAVE` seconds once it is asked to stop.
"""

import asyncio
import os
import subprocess
import time
from pathlib import Path

import hustings

STEP = 0.2
SAVE = 6


def note(job: str, event: str, pid: int | None = None) -> None:
    with open("notes", "a") as notes:
        notes.write(
            f"{time.time()} {os.environ['HUSTINGS_ID']} {pid or os.getpid()} {job} {event}\n"
        )


def goes_on(job: str) -> bool:
    is_done = Path(f"{job}.done").exists()
    note(job, "end" if is_done else "step")
    return not is_done


async def feed(lead: hustings.Leadership) -> None:
    note("feeder", "start")
    while await lead.sleep(STEP):
        note("feeder", "step")
        lead.alive()

    await asyncio.sleep(SAVE)
    note("feeder", "end")


def declare(name: str, mode: str, timeout: str) -> hustings.Job:
    if name == "feeder":
        return hustings.Job(name, feed, timeout=float(timeout))

    def blocking(lead: object) -> None:
        note(name, "start")
        with subprocess.Popen(["sleep", "600"], start_new_session=True) as child:
            note(name, "child", child.pid)
            while goes_on(name):
                time.sleep(STEP)
            child.kill()

    async def work(lead: hustings.Leadership) -> None:
        if mode == "wait":
            note(name, "start")
            while goes_on(name):
                await asyncio.sleep(STEP)
        elif mode == "block":
            blocking(lead)
        else:
            thread = asyncio.create_task(asyncio.to_thread(blocking, lead))
            while not thread.done():
                try:
                    await asyncio.shield(thread)
                except asyncio.CancelledError:
                    pass

        while name == "consumer" and await lead.sleep(STEP):
            lead.alive()

    schedule = None if name == "consumer" else "@yearly"
    return hustings.Job(name, work, schedule=schedule, timeout=float(timeout))


asyncio.run(hustings.while_leader([declare(*it.split(",")) for it in os.environ["PLAN"].split()]))
