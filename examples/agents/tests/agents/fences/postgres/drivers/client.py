"""A leader for drivers.rs, which describes the protocol."""

from __future__ import annotations

import asyncio
import importlib
import os
import sys

from hustings import fence

RESOURCE, TOKEN = os.environ["RESOURCE"], int(os.environ["HUSTINGS_FENCE"])
NEXT, INSERT = os.environ["NEXT"], os.environ["INSERT"]
PREPARES = os.environ["PREPARES"] == "true"
# Each start imports only the driver that it uses.
driver = importlib.import_module(sys.argv[1])


class Psycopg:
    async def connect(self) -> None:
        threshold = 5 if PREPARES else None
        self.db = driver.connect(autocommit=True, prepare_threshold=threshold)

    async def run(self, statement: str, *parameters: object) -> int:
        with fence.transaction(self.db, RESOURCE):
            return driver.RawCursor(self.db).execute(statement, parameters).fetchone()[0]

    async def stall(self) -> None:
        with fence.transaction(self.db, RESOURCE):
            ask("stalled")


class Asyncpg:
    async def connect(self) -> None:
        self.db = await driver.connect(statement_cache_size=100 if PREPARES else 0)

    async def run(self, statement: str, *parameters: object) -> int:
        async with fence.transaction_async(self.db, RESOURCE):
            return await self.db.fetchval(statement, *parameters)

    async def stall(self) -> None:
        async with fence.transaction_async(self.db, RESOURCE):
            # This sends no Sync, so the server does not count the session as idle.
            await self.db.prepare("SELECT 1")
            ask("stalled")


def ask(state: str) -> str:
    print(state, flush=True)
    return input()


async def lead(client: Psycopg | Asyncpg) -> None:
    await client.connect()
    if ask("ready") == "stall":
        return await client.stall()
    job = await client.run(NEXT, RESOURCE)
    ask("read")
    await client.run(INSERT, RESOURCE, job, TOKEN)
    print("wrote", flush=True)
    while True:
        try:
            await client.run(INSERT, RESOURCE, await client.run(NEXT, RESOURCE), TOKEN)
        except fence.FenceRefused:
            return
        except Exception:  # noqa: BLE001 - an ended session has many names
            await client.connect()


asyncio.run(lead({"psycopg": Psycopg, "asyncpg": Asyncpg}[sys.argv[1]]()))
