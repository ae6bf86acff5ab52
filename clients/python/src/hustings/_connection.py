"""One connection to the member: it waits for one leadership, and renews its lease."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import weakref
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Protocol, cast

from . import _protocol
from ._errors import NoSocketError, RefusedError, log
from ._job import Job
from ._leadership import Lease, now
from ._protocol import Ending

# How long the first connection is tried, in seconds: a sidecar may start after its application.
CONNECT_TIMEOUT = 10.0
RETRY_MIN, RETRY_MAX = 0.05, 1.0
# A timer that is later than LATE shows that this process was blocked. The member then gets GRACE
# to say whether the leadership has lasted.
LATE, GRACE = 0.05, 0.5
# The renewal that the member holds back, and the report that ends its wait.
UNANSWERED_MAX = 2
LINE_MAX = 65_536
REMEDY = (
    "Start this program with `hustings run --standby ... -- COMMAND` (for development: `hustings "
    "run --single --standby -- COMMAND`), or run `hustings run --socket PATH ...` beside it and "
    "set HUSTINGS_SOCKET to that path"
)

_endpoints_in_use: list[Endpoint] = []
_connections: weakref.WeakSet[Connection] = weakref.WeakSet()


class Link(Protocol):
    """Waits for one leadership, and keeps it: a `Connection`, or the test double's."""

    async def lead(self) -> Lease | None: ...
    def report(self, ending: Ending) -> None: ...
    def leave(self) -> None: ...
    def release(self, error: str | None = None, finished: bool = False) -> None: ...
    def close(self) -> None: ...


# Set while a `hustings.testing.FakeMember` is entered.
double: Callable[[Sequence[Job]], Link] | None = None


class Endpoint:
    """The member of one call, and the jobs that each of its connections declares."""

    def __init__(self, socket: str | os.PathLike[str] | None, jobs: Sequence[Job]) -> None:
        path = os.environ.get("HUSTINGS_SOCKET", "") if socket is None else os.fspath(socket)
        if not path and double is None:
            cause = (
                "HUSTINGS_SOCKET is not set" if socket is None else "the argument `socket` is empty"
            )
            raise NoSocketError(f"{cause}. {REMEDY}")

        self.jobs = jobs
        # Equal for the calls that use one member.
        self.key = (double, os.path.realpath(path))
        self._path = path
        self._double = double
        self._were_jobs_accepted = False
        self._logged_refusal: str | None = None

    @contextlib.contextmanager
    def in_use(self) -> Iterator[None]:
        _endpoints_in_use.append(self)
        if sum(other.key == self.key for other in _endpoints_in_use.copy()) > 1:
            log.warning(
                "this process already seeks leadership, and only one call leads at a time, so this "
                "work may never run. Pass all work to one call, as a list: "
                "[hustings.Job(name, work), hustings.Job(name, work, schedule=...)]"
            )
        try:
            yield
        finally:
            # A forked child has forgotten it.
            with contextlib.suppress(ValueError):
                _endpoints_in_use.remove(self)

    async def connect(self, timeout: float | None) -> Link:
        """Connects, and declares the jobs. After a setback, the link is closed and never leads."""
        if self._double is not None:
            return self._double(self.jobs)

        connection = await _connect(self._path, timeout)
        try:
            if not await self._declare(connection):
                connection.close()
        except BaseException:
            connection.close()
            raise
        return connection

    async def _declare(self, connection: Connection) -> bool:
        try:
            for job in self.jobs:
                if not await connection.declare(job):
                    return False
        except RefusedError as error:
            if not self._were_jobs_accepted:
                raise
            # A sidecar that was rolled back may be upgraded again.
            if str(error) != self._logged_refusal:
                log.error("%s. No job runs in this process meanwhile; it keeps trying", error)
                self._logged_refusal = str(error)
            return False

        self._were_jobs_accepted = True
        self._logged_refusal = None
        return True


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
    """Has at most two requests under way, apart from the release."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._is_closed = False
        self._unread = b""
        # The time at which each unanswered request was sent.
        self._sent: deque[float] = deque()
        self._timer: asyncio.TimerHandle | None = None
        self._grace_until = 0.0
        self._has_grace = True
        self._granted: asyncio.Future[Lease | RefusedError | None] = self._loop.create_future()
        self._lease: Lease | None = None
        self._declared: asyncio.Future[None] | None = None
        self._endings: deque[Ending] = deque()
        self._must_send_stop = False

    async def declare(self, job: Job) -> bool:
        """Returns False if the member has gone, has no room, or does not answer."""
        self._declared = self._loop.create_future()
        self._send(_protocol.job_line(job))
        either: list[asyncio.Future[Any]] = [self._declared, self._granted]
        answered, _ = await asyncio.wait(
            either, timeout=CONNECT_TIMEOUT, return_when=asyncio.FIRST_COMPLETED
        )
        self._declared = None

        if not answered:
            log.warning("the member does not answer the declaration of job %s", job.name)
            return False
        if self._granted.done() and isinstance(refusal := self._granted.result(), RefusedError):
            raise refusal
        return not self._granted.done()

    async def lead(self) -> Lease | None:
        """Waits for a leadership. Returns None if the member has gone, or has no room."""
        if self._is_closed:
            return None
        if not self._granted.done():
            self._send(_protocol.LEAD)
        granted = await self._granted
        if isinstance(granted, RefusedError):
            raise granted
        return granted

    def report(self, ending: Ending) -> None:
        self._endings.append(ending)
        self._renew()

    def leave(self) -> None:
        """Asks the member to start no more attempts, and to say when it is done."""
        self._must_send_stop = True
        self._renew()

    def release(self, error: str | None = None, finished: bool = False) -> None:
        """Tells the member that the work has ended."""
        self._send(_protocol.release_line(error, finished))

    def close(self) -> None:
        self._is_closed = True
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
            self._lease.take_orders({"done": True})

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
        elif self._declared is not None and answer["state"] == "idle":
            self._sent.popleft()
            self._declared.set_result(None)
        elif self._declared is not None and answer.get("error") == "invalid_job":
            self._settle(RefusedError(answer["message"]))
        elif self._declared is not None and answer.get("error") == "invalid_request":
            remedy = "upgrade its `hustings` program to the release of this package"
            self._settle(RefusedError(f"the member is too old to run jobs: {remedy}"))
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
        valid_until = self._sent.popleft() + answer["lease_ms"] / 1000
        if self._lease is None:
            self._lease = Lease(answer)
            self._settle(self._lease)
            self._arm(valid_until)
        lease = self._lease
        if lease.is_lost:
            return
        # An answer that was read late may bring a lease that is over, or nearly so.
        had_ended = not lease.holds()
        # Stop first, so that a thread which sees the new lease sees that too.
        if answer["stop"] and not lease.is_stopping:
            lease.stop()
        lease.valid_until = max(lease.valid_until, valid_until)
        self._has_grace = True

        self._renew()
        lease.take_orders(answer)
        if had_ended:
            lease.notify()

    def _renew(self) -> None:
        """Sends what there is to report, or a plain renewal if no request is unanswered."""
        lease = self._lease
        if lease is None or lease.is_lost or self._transport is None:
            return

        while len(self._sent) < (UNANSWERED_MAX if self._endings or self._must_send_stop else 1):
            alive = [attempt.id for attempt in lease.attempts.values() if attempt.take_progress()]
            line = _protocol.renew_line(
                self._endings,
                progress=lease.take_progress(),
                alive=alive,
                stop=self._must_send_stop,
            )
            self._must_send_stop = False
            self._send(line)

    def _send(self, line: bytes) -> None:
        if self._transport is not None:
            self._sent.append(now())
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
            for lease in (self._lease, *self._lease.attempts.values()):
                lease.is_lost = lease.is_stopping = True
        transport, self._transport = self._transport, None
        descriptor = -1 if transport is None else transport.get_extra_info("socket").fileno()
        if descriptor >= 0:
            # The transport still owns the number, so it must not become free.
            null = os.open(os.devnull, os.O_RDWR)
            os.dup2(null, descriptor, inheritable=False)
            os.close(null)


def _after_fork() -> None:
    _endpoints_in_use.clear()
    for connection in list(_connections):
        connection._disown()


os.register_at_fork(after_in_child=_after_fork)
