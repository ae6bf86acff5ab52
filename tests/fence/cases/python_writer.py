"""The Python process of writer.py, which describes the protocol."""

import asyncio
import contextlib
import importlib
import json
import logging
import math
import re
import sys
from pathlib import Path

from hustings import Leadership, fence
from hustings._fence.identity import group_key
from hustings._lease import Attempt, Lease

DRIVER, URL, TOKEN, BOOTSTRAP = sys.argv[1:]
logging.basicConfig(level=logging.INFO)
library = importlib.import_module("asyncpg" if DRIVER == "asyncpg" else "psycopg")
lease = Lease({"fence": int(TOKEN), "cluster": "planner", "group": "main", "bootstrap": BOOTSTRAP})
lease.extend(math.inf)
attempts = []
going = asyncio.Event()


def answer(request, state):
    print(json.dumps([request["id"], state]), flush=True)


async def connect(url):
    if DRIVER == "asyncpg":
        return await library.connect(url, statement_cache_size=0)
    return await library.AsyncConnection.connect(url, autocommit=True, prepare_threshold=None)


async def run_step(db, step):
    if step == "hold":
        await going.wait()
    elif step == "stall":
        # This sends no Sync, so the server does not count the session as idle.
        await db.prepare("SELECT 'stalled'")
    elif isinstance(step, str):
        await db.execute(step)
    else:
        await asyncio.sleep(step)


async def follow_recipe(db, request):
    """Runs the manual's statements, and retries after a timeout as the manual says."""
    manual = (Path(__file__).parents[3] / "docs/fences.md").read_text()
    tables, transaction, *_ = re.findall(r"```sql\n(.*?)```", manual, re.DOTALL)
    _, limits, lock, bind, enter, *_ = re.sub(r"--.*", "", transaction).split(";")
    resource, key, token = request["resource"], group_key("planner", "main"), int(TOKEN)
    parameters = {lock: (resource, key, token), bind: (resource, key), enter: (resource, token)}

    await db.execute(tables)
    for tries_left in (2, 1, 0):
        try:
            async with db.transaction():
                for statement in (limits, lock, bind, enter):
                    cursor = library.AsyncRawCursor(db)
                    await cursor.execute(statement.strip(), parameters.get(statement))
                for step in request.get("steps", ()):
                    await run_step(db, step)
            return
        except library.errors.QueryCanceled:
            if not tries_left:
                raise


async def use(db, request):
    if DRIVER == "recipe":
        return await follow_recipe(db, request)

    arguments = (db, request["resource"], Leadership(attempts[request["attempt"]]))
    options = {name: request[name] for name in ("shared", "wait_max") if request.get(name)}
    if request["op"] == "enter":
        return await fence.enter_async(*arguments, **options)

    async with contextlib.AsyncExitStack() as stack:
        if "before" in request or request["resource"] is None:
            await stack.enter_async_context(db.transaction())
        if "before" in request:
            await db.execute(request["before"])
        if request["resource"] is not None:
            await stack.enter_async_context(fence.transaction_async(*arguments, **options))

        if "times" not in request:
            answer(request, "inside")
        for step in request["steps"]:
            await run_step(db, step)


async def serve(request):
    db = await connect(request.get("url", URL))
    try:
        for _ in range(request.get("times", 1)):
            await use(db, request)
        answer(request, "done")
    except fence.FenceRefused as error:
        print(error, file=sys.stderr, flush=True)
        answer(request, "refused")
    except Exception as error:  # noqa: BLE001 - the test judges it
        answer(request, repr(error))
    with contextlib.suppress(Exception):
        await db.close()


async def main():
    async with asyncio.TaskGroup() as tasks:
        while line := await asyncio.to_thread(sys.stdin.readline):
            request = json.loads(line)
            if request["op"] == "retry":
                for attempt in attempts:
                    attempt.lose()
                attempts.append(Attempt(lease, {"id": 1, "job": "a", "attempt": len(attempts) + 1}))
                answer(request, "done")
            elif request["op"] == "go":
                going.set()
                answer(request, "done")
            else:
                tasks.create_task(serve(request))


asyncio.run(main())
