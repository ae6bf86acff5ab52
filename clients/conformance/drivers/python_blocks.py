"""Blocks the event loop. Usage: python_blocks.py SCENE. See ../test_blocked_clients.py."""

import asyncio
import json
import sqlite3
import sys
import time

import hustings
from hustings import Job, Leadership, fence
from python_common import emit, reporting

scene = json.loads(sys.argv[1])
polling = asyncio.Event()


async def poll(lead: Leadership) -> None:
    polling.set()
    await asyncio.sleep(1)


async def consume(lead: Leadership) -> None:
    db = sqlite3.connect(":memory:")
    fence.enter(db, "answers", lead)
    emit("started", fence=lead.fence)
    if scene.get("poll"):
        await polling.wait()

    for seconds in scene["steps"]:
        time.sleep(seconds)  # noqa: ASYNC251 - the subject of the test
        with fence.transaction(db, "answers", lead):
            db.execute("CREATE TABLE IF NOT EXISTS answers (text)")
        await lead.sleep(0.5)
        lead.alive()

    emit("done", value=await lead.sleep(1))
    while await lead.sleep(1):
        lead.alive()


async def serve_request(seconds: float) -> None:
    async with hustings.leading([Job("nightly", poll, "@yearly")]):
        while not hustings.is_leader():
            await asyncio.sleep(0.1)
        await asyncio.sleep(0.5)

        time.sleep(seconds)  # noqa: ASYNC251 - the subject of the test
        emit("done", value=True)


with reporting():
    if "request" in scene:
        asyncio.run(serve_request(scene["request"]))
    else:
        jobs = [Job("consumer", consume, timeout=scene["timeout"])]
        if scene.get("poll"):
            jobs.append(Job("poll", poll, "3s", timeout=2))
        asyncio.run(hustings.while_leader(jobs))
