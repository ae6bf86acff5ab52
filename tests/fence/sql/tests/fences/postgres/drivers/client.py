"""A leader that commits numbered jobs in fenced transactions, while ../drivers.rs freezes it.

The argument names the database driver: psycopg or asyncpg. The test steers it with lines on stdin:

1. It connects, prints `ready` and waits for a line.
2. If that is `stall`, it prints `stalled` inside a fenced transaction, and waits there.
3. Otherwise it reads the next job's number, prints `read` and waits for another line.
4. It commits that job, prints `wrote`, and commits further jobs until its token is refused.
"""

import asyncio
import importlib
import os
import sys

from hustings import fence

RESOURCE, TOKEN = os.environ["RESOURCE"], int(os.environ["HUSTINGS_FENCE"])
# The first statement selects the next job's number. The second inserts a job with its token.
NEXT_JOB_SQL, INSERT_JOB_SQL = os.environ["NEXT"], os.environ["INSERT"]
# A driver sends different messages once it has cached a statement, so the test covers both ways.
CACHES_STATEMENTS = os.environ["PREPARES"] == "true"
# These are the drivers' defaults. psycopg prepares a statement after this many executions.
PSYCOPG_PREPARE_THRESHOLD = 5
ASYNCPG_CACHE_SIZE = 100

# Each start imports only the driver that it uses.
driver = importlib.import_module(sys.argv[1])


class Psycopg:
    async def connect(self) -> None:
        threshold = PSYCOPG_PREPARE_THRESHOLD if CACHES_STATEMENTS else None
        self.db = driver.connect(autocommit=True, prepare_threshold=threshold)

    async def run(self, statement: str, *parameters: object) -> int:
        with fence.transaction(self.db, RESOURCE):
            return driver.RawCursor(self.db).execute(statement, parameters).fetchone()[0]

    async def stall(self) -> None:
        with fence.transaction(self.db, RESOURCE):
            report_and_wait("stalled")


class Asyncpg:
    async def connect(self) -> None:
        cache_size = ASYNCPG_CACHE_SIZE if CACHES_STATEMENTS else 0
        self.db = await driver.connect(statement_cache_size=cache_size)

    async def run(self, statement: str, *parameters: object) -> int:
        async with fence.transaction_async(self.db, RESOURCE):
            return await self.db.fetchval(statement, *parameters)

    async def stall(self) -> None:
        async with fence.transaction_async(self.db, RESOURCE):
            # `prepare` sends no Sync message, so the server does not count the session as idle.
            # The fence's idle timeout then frees no lock, and the successor must end the session.
            await self.db.prepare("SELECT 1")
            report_and_wait("stalled")


def report_and_wait(state: str) -> str:
    """Prints `state` for the test, and returns the test's next line."""
    print(state, flush=True)
    return input()


async def lead(client: Psycopg | Asyncpg) -> None:
    await client.connect()
    if report_and_wait("ready") == "stall":
        return await client.stall()

    job = await client.run(NEXT_JOB_SQL, RESOURCE)
    report_and_wait("read")
    await client.run(INSERT_JOB_SQL, RESOURCE, job, TOKEN)
    print("wrote", flush=True)

    while True:
        try:
            job = await client.run(NEXT_JOB_SQL, RESOURCE)
            await client.run(INSERT_JOB_SQL, RESOURCE, job, TOKEN)
        except fence.FenceRefused:
            return
        except Exception:  # noqa: BLE001 - the drivers raise many types for an ended session
            await client.connect()


asyncio.run(lead({"psycopg": Psycopg, "asyncpg": Asyncpg}[sys.argv[1]]()))
