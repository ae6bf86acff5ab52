"""Clients of the locks in etcd and PostgreSQL, each set to bear a pause of 2 s."""

import asyncio
import base64
import contextlib
import json
import os
import random
from abc import ABC, abstractmethod
from collections.abc import Coroutine
from time import monotonic
from typing import Any

import psycopg

TTL = 3
# A pause of 2 s may begin just before a renewal, so the interval must be below 1 s. A shorter one
# than this would only leave more of the lease to wait for after a crash.
RENEWAL = 0.9
# Seconds between attempts after an error, and the mean between two polls of the lease row.
RETRY = 0.1
REQUEST_TIMEOUT = 1.0
UNREACHABLE = (OSError, asyncio.TimeoutError, psycopg.OperationalError)
SCHEMA = "CREATE TABLE leases (name text PRIMARY KEY, holder int, expires timestamptz NOT NULL)"


class Lost(Exception):
    """The lock is known to be lost."""


class Lock(ABC):
    """A lock that its holder trusts for `TTL` after it sent the last successful renewal."""

    valid_until = 0.0

    @abstractmethod
    async def acquire(self) -> None:
        """Waits for the lock, and sets `valid_until`."""

    @abstractmethod
    async def renew(self) -> None: ...

    @abstractmethod
    async def release(self) -> None:
        """Gives up the lock, or the place in its queue."""

    async def keep(self) -> None:
        """Renews until the lock is lost, or could not be renewed in time."""
        while monotonic() < self.valid_until:
            await asyncio.sleep(self.valid_until - TTL + RENEWAL - monotonic())
            sent = monotonic()
            try:
                # `wait_for` can swallow a cancellation, and the renewals would then never end.
                async with asyncio.timeout(self.valid_until - sent):
                    await self.renew()
            except Lost:
                return
            except UNREACHABLE:
                await asyncio.sleep(RETRY)
            else:
                self.valid_until = sent + TTL


async def race(*coroutines: Coroutine[Any, Any, object]) -> None:
    """Runs the coroutines until one ends, cancels the others, and raises its error."""
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    for task in done:
        task.result()


class EtcdLock(Lock):
    """etcd's lock service, through its JSON gateway. Waiters are queued, and do not poll."""

    def __init__(self, ports: list[int], name: str) -> None:
        self._ports, self._name = ports, base64.b64encode(name.encode()).decode()
        self._lease: str | None = None

    async def acquire(self) -> None:
        # A lease outlives an outage of etcd, and its key would block the queue for another TTL.
        await self.release()
        sent = monotonic()
        async with asyncio.timeout(REQUEST_TIMEOUT):
            granted = await self._call("lease/grant", TTL=TTL)
        self._lease, self.valid_until = granted["ID"], sent + TTL
        await race(self._call("lock/lock", name=self._name, lease=self._lease), self._keep_place())

    async def renew(self) -> None:
        answer = await self._call("lease/keepalive", ID=self._lease)
        if "TTL" not in answer["result"]:
            raise Lost

    async def release(self) -> None:
        if self._lease is not None:
            with contextlib.suppress(Lost):
                async with asyncio.timeout(REQUEST_TIMEOUT):
                    await self._call("lease/revoke", ID=self._lease)
            self._lease = None

    async def _keep_place(self) -> None:
        await self.keep()
        raise Lost

    async def _call(self, path: str, **request: object) -> Any:
        try:
            reader, writer = await asyncio.open_connection("127.0.0.1", self._ports[0])
        except OSError:
            self._ports = self._ports[1:] + self._ports[:1]
            raise
        with contextlib.closing(writer):
            body = json.dumps(request)
            head = f"POST /v3/{path} HTTP/1.0\r\nContent-Length: {len(body)}"
            writer.write(f"{head}\r\n\r\n{body}".encode())
            answer = (await reader.read()).decode()
        status, (_, _, body) = answer[9:12], answer.partition("\r\n\r\n")
        if status == "404":
            raise Lost
        if status != "200" or '"error"' in body:
            raise ConnectionError(f"etcd answered {path} with {answer!r}")
        return json.loads(body)


class Session:
    """A connection to PostgreSQL that is opened again after it has ended."""

    def __init__(self, port: int, options: str = "") -> None:
        self._address = f"host=127.0.0.1 port={port} user=bench dbname=postgres options='{options}'"
        self._db: psycopg.AsyncConnection[Any] | None = None

    async def execute(self, statement: str, *values: object) -> int:
        """Returns the number of rows."""
        if self._db is None or self._db.closed:
            self._db = await psycopg.AsyncConnection.connect(self._address, autocommit=True)
        return (await self._db.execute(statement, values)).rowcount

    async def close(self) -> None:
        if self._db is not None:
            await self._db.close()


class AdvisoryLock(Lock):
    """A session's advisory lock. Waiters are queued, and a renewal only checks the connection.

    TCP keepalives are left alone, because the kernel answers them for a stopped process. With
    `idle_session_timeout`, the server ends the session of a holder whose checks stop.
    """

    def __init__(self, port: int, name: str, has_timeout: bool) -> None:
        self._session = Session(port, f"-c idle_session_timeout={TTL}s" if has_timeout else "")
        self._key = int.from_bytes(name.encode(), "big")

    async def acquire(self) -> None:
        await self._session.close()
        await self._session.execute("SELECT pg_advisory_lock(%s)", self._key)
        self.valid_until = monotonic() + TTL

    async def renew(self) -> None:
        try:
            await self._session.execute("SELECT 1")
        except psycopg.OperationalError as error:
            raise Lost from error

    async def release(self) -> None:
        await self._session.execute("SELECT pg_advisory_unlock_all()")


class LeaseRow(Lock):
    """A row with a holder and an expiry on the server's clock. Waiters poll."""

    INSERT = "INSERT INTO leases VALUES (%s, NULL, '-infinity') ON CONFLICT DO NOTHING"
    TAKE = (
        f"UPDATE leases SET holder = %s, expires = now() + interval '{TTL} s' "
        "WHERE name = %s AND (holder = %s OR expires < now())"
    )
    RELEASE = "UPDATE leases SET expires = '-infinity' WHERE name = %s AND holder = %s"

    def __init__(self, port: int, name: str) -> None:
        self._session, self._name = Session(port), name

    async def acquire(self) -> None:
        await self._session.execute(self.INSERT, self._name)
        while True:
            sent = monotonic()
            if await self._take():
                self.valid_until = sent + TTL
                return
            # Without jitter, waiters that started together would poll together.
            await asyncio.sleep(RETRY * random.uniform(0.5, 1.5))

    async def renew(self) -> None:
        if not await self._take():
            raise Lost

    async def release(self) -> None:
        await self._session.execute(self.RELEASE, self._name, os.getpid())

    async def _take(self) -> bool:
        return await self._session.execute(self.TAKE, os.getpid(), self._name, os.getpid()) == 1
