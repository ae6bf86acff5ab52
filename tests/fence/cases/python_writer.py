"""The Python process of writer.py, which describes the protocol."""

import asyncio
import contextlib
import importlib
import json
import logging
import sys

from hustings import Leadership, fence

try:
    from hustings._lease import Attempt, Lease
except ImportError:  # up to release 0.1.4
    from hustings._leadership import Attempt, Lease

DRIVER, URL, TOKEN, BOOTSTRAP = sys.argv[1:]
logging.basicConfig(level=logging.INFO)
library = importlib.import_module("asyncpg" if DRIVER == "asyncpg" else "psycopg")
lease = Lease({"fence": int(TOKEN), "cluster": "planner", "group": "main", "bootstrap": BOOTSTRAP})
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


async def use(db, request):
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

        answer(request, "inside")
        for step in request["steps"]:
            await run_step(db, step)


async def serve(request):
    db = await connect(request.get("url", URL))
    try:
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
