"""FastAPI in several workers, which need the database to start, and query it in threads."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import psycopg
from fastapi import FastAPI

import hustings
from hustings import Leadership, fence

DATABASE_URL = os.environ["DATABASE_URL"]
RELEASE = os.environ["RELEASE"]
INSERT_ONCE = """
INSERT INTO effects (job, due, fence, release) SELECT %(job)s, %(due)s, %(fence)s, %(release)s
WHERE NOT EXISTS (SELECT FROM effects WHERE job = %(job)s AND due = %(due)s)
"""


def write(job: str, lead: Leadership) -> None:
    assert lead.due is not None
    row = {"job": job, "due": int(lead.due.timestamp()), "fence": lead.fence, "release": RELEASE}
    with psycopg.connect(DATABASE_URL) as connection:
        fence.enter(connection, job, lead)
        with fence.transaction(connection, job, lead):
            connection.execute(INSERT_ONCE, row)


async def run_once(job: str, lead: Leadership) -> None:
    await asyncio.to_thread(write, job, lead)


jobs = [
    hustings.Job(it, partial(run_once, it), schedule="2s", timeout=4) for it in ("bill", "chat")
]


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    psycopg.connect(DATABASE_URL, connect_timeout=2).close()
    async with hustings.leading(jobs):
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/")
async def index() -> dict[str, str]:
    return {"release": RELEASE}
