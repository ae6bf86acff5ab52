"""A writer for SQLAlchemy and Django, with as much of tests/fence/cases/writer.py as writes.py needs."""

import asyncio
import contextlib
import json
import math
import sys
import threading
from contextlib import AbstractAsyncContextManager
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import django
from django.conf import settings
from django.db import connection, transaction
from sqlalchemy import NullPool, create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from hustings import Leadership, fence
from hustings._lease import Lease

type Request = dict[str, Any]

DRIVER, URL, TOKEN, BOOTSTRAP = sys.argv[1:]
lease = Lease({"fence": int(TOKEN), "cluster": "planner", "group": "main", "bootstrap": BOOTSTRAP})
lease.extend(math.inf)
lead = Leadership(lease)
printing = threading.Lock()


def with_django(request: Request) -> None:
    with contextlib.closing(connection):
        if request["op"] == "enter":
            return fence.enter(connection, "orders", lead)

        while True:
            scope = fenced(connection, request) if request["resource"] else transaction.atomic()
            with scope, connection.cursor() as cursor:
                for step in request["steps"]:
                    cursor.execute(step)


def with_session(request: Request) -> None:
    with create_engine(engine_url(), poolclass=NullPool).connect() as own, Session(own) as db:
        if request["op"] == "enter":
            return fence.enter(db, "orders", lead)

        while True:
            with fenced(db, request) if request["resource"] else db.begin():
                for step in request["steps"]:
                    db.execute(text(step))


async def with_async_session(request: Request) -> None:
    engine = create_async_engine(engine_url(), poolclass=NullPool)
    async with engine.connect() as own, AsyncSession(own) as db:
        if request["op"] == "enter":
            return await fence.enter_async(db, "orders", lead)

        while True:
            scope: AbstractAsyncContextManager[object] = (
                fence.transaction_async(db, "orders", lead, shared=request.get("shared", False))
                if request["resource"]
                else db.begin()
            )
            async with scope:
                for step in request["steps"]:
                    await db.execute(text(step))


def fenced(db: object, request: Request) -> contextlib.AbstractContextManager[object]:
    return fence.transaction(db, "orders", lead, shared=request.get("shared", False))


def engine_url() -> str:
    return URL.replace("postgresql", DRIVER.replace("sqlalchemy", "postgresql"), 1)


def serve(request: Request, loop: asyncio.AbstractEventLoop) -> None:
    state = "done"
    try:
        if request["op"] == "retry":
            pass
        elif DRIVER == "django":
            with_django(request)
        elif DRIVER.endswith("asyncpg"):
            asyncio.run_coroutine_threadsafe(with_async_session(request), loop).result()
        else:
            with_session(request)
    except Exception as error:  # noqa: BLE001 - the benchmark ends each writer by closing its session
        state = repr(error)

    with printing:
        print(json.dumps([request["id"], state]), flush=True)


async def main() -> None:
    place = {name.upper(): value for name, value in parse_qsl(urlsplit(URL).query)}
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", **place}
    settings.configure(DATABASES={"default": database})
    django.setup()

    while line := await asyncio.to_thread(sys.stdin.readline):
        arguments = (json.loads(line), asyncio.get_running_loop())
        threading.Thread(target=serve, args=arguments, daemon=True).start()


asyncio.run(main())
