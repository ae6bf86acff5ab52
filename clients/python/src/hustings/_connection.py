"""One connection to the member: it waits for one leadership, and renews its lease."""

from __future__ import annotations

import asyncio
import functools
import json
import logging
import os
import weakref
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Optional, Protocol, cast

from ._errors import NoSocketError, RefusedError
from ._leadership import Lease, now

log = logging.getLogger("hustings")

# How long the first connection is tried, in seconds: a sidecar may start after its application.
CONNECT_TIMEOUT = 10.0
RETRY_MIN, RETRY_MAX = 0.05, 1.0
# A timer that is later than LATE shows that this process was blocked. The member then gets GRACE
# to say whether the leadership has lasted.
LATE, GRACE = 0.05, 0.5
# The member keeps 256 bytes of an error, and accepts lines of 4096.
ERROR_CHARS_MAX = 256
LINE_MAX = 65_536
REMEDY = (
    "Start this program with `hustings run --standby ... -- COMMAND` (for development: `hustings "
    "run --single --standby -- COMMAND`), or run `hustings run --socket PATH ...` beside it and "
    "set HUSTINGS_SOCKET to that path"
)

_LEAD = b'{"v":1,"op":"lead"}\n'
_RENEW = b'{"v":1,"op":"renew"}\n'
_RENEW_WITH_PROGRESS = b'{"v":1,"op":"renew","progress":true}\n'
_connections: weakref.WeakSet[Connection] = weakref.WeakSet()


class Link(Protocol):
    """Waits for one leadership, and keeps it: a `Connection`, or the test double's."""

    async def lead(self) -> Lease | None: ...
    def release(self, error: str | None = None, finished: bool = False) -> None: ...
    def close(self) -> None: ...


# Takes the time for which to try, or None for no limit.
Connect = Callable[[Optional[float]], Awaitable[Link]]
# Set while a `hustings.testing.FakeMember` is entered.
double: Connect | None = None


def connector(socket: str | os.PathLike[str] | None) -> Connect:
    if double is not None:
        return double
    path = os.environ.get("HUSTINGS_SOCKET", "") if socket is None else os.fspath(socket)
    if not path:
        cause = "HUSTINGS_SOCKET is not set" if socket is None else "the argument `socket` is empty"
        raise NoSocketError(f"{cause}. {REMEDY}")
    return functools.partial(_connect, path)


async def _connect(path: str, timeout: float | None) -> Connection:
    loop = asyncio.get_running_loop()
    began, pause, has_warned = now(), RETRY_MIN, False
    while True:
        try:
            _, connection = await loop.create_unix_connection(Connection, path)
        except OSError as error:
            if timeout is not None and isinstance(error, PermissionError):
                remedy = "Run as the member's user, or give the member --socket-mode"
                raise RefusedError(f"cannot connect to {path!r}: {error}. {remedy}") from error
            if timeout is not None and now() - began >= timeout:
                raise NoSocketError(f"cannot connect to {path!r}: {error}. {REMEDY}") from error
            if not has_warned and now() - began >= RETRY_MAX:
                log.warning("waiting for the member at %r: %s", path, error)
                has_warned = True
            await asyncio.sleep(pause)
            pause = min(2 * pause, RETRY_MAX)
        else:
            return connection


class Connection(asyncio.Protocol):
    """Has at most one request under way, apart from the release."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._unread = b""
        self._sent = 0.0
        self._timer: asyncio.TimerHandle | None = None
        self._grace_until = 0.0
        self._has_grace = True
        self._granted: asyncio.Future[Lease | RefusedError | None] = self._loop.create_future()
        self._lease: Lease | None = None

    async def lead(self) -> Lease | None:
        """Waits for a leadership. Returns None if the member has gone, or has no room."""
        if not self._granted.done():
            self._send(_LEAD)
        granted = await self._granted
        if isinstance(granted, RefusedError):
            raise granted
        return granted

    def release(self, error: str | None = None, finished: bool = False) -> None:
        """Tells the member that the work has ended."""
        request: dict[str, object] = {"v": 1, "op": "release"}
        if error is not None:
            request["error"] = error[:ERROR_CHARS_MAX].encode(errors="replace").decode()
        elif finished:
            request["finished"] = True
        self._send(json.dumps(request).encode() + b"\n")

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()
        self._transport = None
        self._lose()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        _connections.add(self)

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._settle(None)
        # The lease runs on, so the job in hand gets the rest of it.
        if self._lease is not None:
            self._lease.stop()

    def data_received(self, data: bytes) -> None:
        *lines, self._unread = (self._unread + data).split(b"\n")
        try:
            if len(self._unread) > LINE_MAX:
                raise ValueError("a line is too long")
            for line in lines:
                self._take(json.loads(line))
        except (ValueError, LookupError, TypeError) as error:
            self._settle(RefusedError(f"the socket is not that of a hustings member: {error!r}"))
            self._lose()

    def _take(self, answer: Mapping[str, Any]) -> None:
        if answer["state"] == "leading":
            self._extend(answer)
        elif answer["state"] == "refused" and answer["error"] != "shutting_down":
            text = f"the member refuses this client: {answer['message']}"
            if answer["error"] == "too_many_clients" or self._lease is not None:
                log.warning("%s", text)
                self._settle(None)
            self._settle(RefusedError(text))
            self._lose()
        else:
            self._settle(None)
            self._lose()

    def _extend(self, answer: Mapping[str, Any]) -> None:
        valid_until = self._sent + answer["lease_ms"] / 1000
        if self._lease is None:
            self._lease = Lease(answer)
            self._settle(self._lease)
            self._arm(valid_until)
        lease = self._lease
        if lease.is_lost:
            return
        # An answer that was read late may bring a lease that is over, or nearly so.
        is_news = not lease.holds() or answer["stop"]
        lease.valid_until = max(lease.valid_until, valid_until)
        lease.is_stopping |= answer["stop"]
        self._has_grace = True
        # Another thread may set the flag at any moment, so it is cleared only when it is reported.
        if lease.has_progress:
            lease.has_progress = False
            self._send(_RENEW_WITH_PROGRESS)
        else:
            self._send(_RENEW)
        if is_news:
            lease.notify()

    def _send(self, line: bytes) -> None:
        if self._transport is not None:
            self._sent = now()
            self._transport.write(line)

    def _settle(self, outcome: Lease | RefusedError | None) -> None:
        if not self._granted.done():
            self._granted.set_result(outcome)

    def _arm(self, due: float) -> None:
        self._timer = self._loop.call_later(due - now(), self._check, due)

    def _check(self, due: float) -> None:
        if self._has_grace and self._transport is not None and now() - due > LATE:
            self._grace_until, self._has_grace = now() + GRACE, False
        until = max(self._lease.valid_until if self._lease else 0.0, self._grace_until)
        if now() < until:
            self._arm(until)
        else:
            self._lose()

    def _lose(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._lease is not None:
            self._lease.lose()

    def _disown(self) -> None:
        """Runs in a forked child, which neither leads nor keeps the parent's socket open."""
        if self._lease is not None:
            # Its watchers belong to the parent's event loop, so they are not notified.
            self._lease.is_lost = self._lease.is_stopping = True
        transport, self._transport = self._transport, None
        descriptor = -1 if transport is None else transport.get_extra_info("socket").fileno()
        if descriptor >= 0:
            # The transport still owns the number, so it must not become free.
            null = os.open(os.devnull, os.O_RDWR)
            os.dup2(null, descriptor, inheritable=False)
            os.close(null)


def _after_fork() -> None:
    for connection in list(_connections):
        connection._disown()


os.register_at_fork(after_in_child=_after_fork)
