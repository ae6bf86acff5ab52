"""One connection to the member: it waits for one leadership, and renews its lease."""

import asyncio
import json
import math
import os
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from socket import socket as Socket
from typing import Any, Protocol

from . import _calls, _protocol
from ._channel import Answer, Channel, open_socket
from ._errors import REMINDER_INTERVAL, NoSocketError, RefusedError, log
from ._job import Job
from ._lease import Lease
from ._protocol import Ending
from ._system import HAS_UNIX_SOCKETS, after_fork, now
from ._time_zone import refuse_ignored_zone
from ._without_member import LocalLink, chosen_mode

# How long the first connection is tried, in seconds: a sidecar may start after its application.
CONNECT_TIMEOUT = 10.0
RETRY_MIN, RETRY_MAX = 0.05, 1.0
# An answer that is read late shows that this process was blocked. The member then gets this long
# to say whether the leadership has lasted.
GRACE = 0.5
# The renewal that the member holds back, and the report that ends its wait.
UNANSWERED_MAX = 2
# Without a `work_timeout`, a member that lacks the feature `blocked` bears a blocked holder for this
# many seconds after its lease.
BLOCKED_MAX = 30.0
ANSWER_POLL_INTERVAL = 0.001
REMEDY = (
    "Start this program with `hustings run --standby ... -- COMMAND` (for development: `hustings "
    "run --single --volatile --standby -- COMMAND`), or run `hustings run --socket PATH ...` beside "
    "it and set HUSTINGS_SOCKET to that path. To run tests or a development server without a "
    "member, set HUSTINGS_LEAD=never or HUSTINGS_LEAD=always"
)
PERMISSION_REMEDY = "Run as the member's user, or give the member --socket-mode"

_connections: weakref.WeakSet[Connection] = weakref.WeakSet()


class Link(Protocol):
    """Waits for one leadership, and keeps it: a `Connection`, or the test double's."""

    async def lead(self) -> Lease | None: ...
    def report(self, ending: Ending) -> None: ...
    def leave(self) -> None: ...
    def release(self, error: str | None = None, finished: bool = False) -> None: ...
    def abandon(self) -> None: ...
    def close(self) -> None: ...


# Set while a `hustings.testing.FakeMember` is entered.
double: Callable[[Sequence[Job]], Link] | None = None


class Endpoint:
    """The member of one call, and the jobs that each of its connections declares."""

    def __init__(
        self,
        socket: str | os.PathLike[str] | None,
        work: object,
        jobs: Sequence[Job],
        *,
        is_async: bool = True,
        is_background: bool = False,
    ) -> None:
        for job in jobs:
            refuse_ignored_zone(job)

        self._mode = None if double else chosen_mode(socket)
        path = "" if double or self._mode else socket_path(socket)
        if self._mode == "always":
            log.warning(
                "HUSTINGS_LEAD=always: this process leads without an election, as does every other "
                "with this setting. Use it only for development"
            )
        elif self._mode == "never":
            log.warning("HUSTINGS_LEAD=never: no work or job runs in this process")

        self.is_async = is_async
        # No caller waits for the work's result, or for its exception.
        self.is_background = is_background
        self.jobs = jobs
        # Equal for the calls that use one member.
        self.key = (double, os.path.realpath(path))
        self._work = work
        self._path = path
        self._double = double
        self._were_jobs_accepted = False
        self._logged_refusal: str | None = None

    async def begin(self) -> Link:
        """Makes the call's first connection. `retire` must follow, unless this raises."""
        # A call that has just been cancelled retires in this turn of the event loop.
        await asyncio.sleep(0)
        if self._mode != "never":
            _calls.register(self, self.key, self._work, self.jobs)

        try:
            return await self.connect(CONNECT_TIMEOUT)
        except BaseException:
            self.retire()
            raise

    def retire(self) -> None:
        """Records that the call seeks no further leadership. Any thread may call it."""
        _calls.unregister(self)

    async def connect(self, timeout: float | None) -> Link:
        """Connects, and declares the jobs. After a setback, the link is closed and never leads."""
        if self._double is not None:
            return self._double(self.jobs)
        if self._mode is not None:
            return LocalLink(self._mode, self.jobs, is_restart=timeout is None)

        connection = await _connect(self._path, timeout)
        if self.is_background:
            # Nobody would restart this process, and the one with the other jobs may yet end.
            connection.on_other_jobs = self._log_refusal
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
            self._log_refusal(str(error))
            return False

        self._were_jobs_accepted = True
        self._logged_refusal = None
        return True

    def _log_refusal(self, text: str) -> None:
        if text != self._logged_refusal:
            log.error("%s. No job runs in this process meanwhile; it keeps trying", text)
            self._logged_refusal = text


def socket_path(socket: str | os.PathLike[str] | None) -> str:
    if not HAS_UNIX_SOCKETS:
        raise NoSocketError(
            "a member needs Unix, such as Linux, macOS or WSL. To run on this system, unset "
            "HUSTINGS_SOCKET, and set HUSTINGS_LEAD=never or HUSTINGS_LEAD=always"
        )

    path = os.environ.get("HUSTINGS_SOCKET", "") if socket is None else os.fspath(socket)
    if not path:
        cause = "HUSTINGS_SOCKET is not set" if socket is None else "the argument `socket` is empty"
        raise NoSocketError(f"{cause}. {REMEDY}")
    return path


async def _connect(path: str, timeout: float | None) -> Connection:
    began, pause, has_warned = now(), RETRY_MIN, False
    remind_at = began + CONNECT_TIMEOUT
    while True:
        try:
            opened = await open_socket(path)
        except OSError as error:
            if timeout is not None and isinstance(error, PermissionError):
                remedy = PERMISSION_REMEDY
                raise RefusedError(f"cannot connect to {path!r}: {error}. {remedy}") from error
            if timeout is not None and now() - began >= timeout:
                raise NoSocketError(f"cannot connect to {path!r}: {error}. {REMEDY}") from error
            if not has_warned and now() - began >= RETRY_MAX:
                log.warning("waiting for the member at %r: %s", path, error)
                has_warned = True
            if now() >= remind_at:
                remind_at = now() + REMINDER_INTERVAL
                log.error(
                    "this process cannot lead: the member at %r has been unreachable for %.0f s "
                    "(%s). Restart the member, or restore the socket's directory",
                    path,
                    now() - began,
                    error,
                )
            await asyncio.sleep(pause)
            pause = min(2 * pause, RETRY_MAX)
        else:
            return Connection(opened)


class Connection:
    """Has at most two requests under way, apart from the release."""

    def __init__(self, opened: Socket) -> None:
        # If set, it gets the refusal `other_jobs`, which is then only a setback.
        self.on_other_jobs: Callable[[str], None] | None = None
        self._loop = asyncio.get_running_loop()
        self._channel = Channel(opened, self._read)
        self._is_closed = False
        self._is_connected = True
        self._timer: asyncio.TimerHandle | None = None
        # The end of the lease, or of the grace.
        self._cancel_at = math.inf
        self._granted: asyncio.Future[Lease | RefusedError | None] = self._loop.create_future()
        self._lease: Lease | None = None
        self._declared: asyncio.Future[Mapping[str, Any]] | None = None
        self._endings: deque[Ending] = deque()
        self._must_send_stop = False
        self._must_send_progress = False
        self._thread = threading.current_thread()
        _connections.add(self)

    async def declare(self, job: Job) -> bool:
        """Returns False if the member has gone, has no room, or does not answer."""
        answer = await self._send_job(job)
        if answer is None:
            return False
        if answer["state"] == "refused":
            raise RefusedError(answer.get("message"))
        return True

    async def _send_job(self, job: Job) -> Mapping[str, Any] | None:
        declared = self._declared = self._loop.create_future()
        self._channel.send(_protocol.job_line(job))
        either: list[asyncio.Future[Any]] = [declared, self._granted]
        answered, _ = await asyncio.wait(
            either, timeout=CONNECT_TIMEOUT, return_when=asyncio.FIRST_COMPLETED
        )
        self._declared = None

        if not answered:
            log.warning("the member does not answer the declaration of job %s", job.name)
        if self._granted.done() and isinstance(refusal := self._granted.result(), RefusedError):
            raise refusal
        return declared.result() if declared.done() else None

    async def lead(self) -> Lease | None:
        """Waits for a leadership. Returns None if the member has gone, or has no room."""
        if self._is_closed:
            return None
        if not self._granted.done():
            self._channel.send(_protocol.LEAD)
        granted = await self._granted
        if isinstance(granted, RefusedError):
            raise granted
        return granted

    def report(self, ending: Ending) -> None:
        self._endings.append(ending)
        self._renew()

    def leave(self) -> None:
        """Begins a planned stop: the member hands over, and counts the drain limit from now."""
        self._must_send_stop = True
        self._renew()

    def release(self, error: str | None = None, finished: bool = False) -> None:
        """Tells the member that the work has ended."""
        # The record of a short run would lack its progress. Past the lease's end, a renewal
        # would hide from the member that the lease ran out.
        lease = self._lease
        has_outcome = error is not None or finished
        if has_outcome and lease and now() < lease.valid_until and lease.take_progress():
            self._channel.send(_protocol.renew_line(deque(), progress=True))

        self._channel.send(_protocol.release_line(error, finished))

    def abandon(self) -> None:
        """The caller goes on while the work still runs. The connection stays for its release."""

    def close(self) -> None:
        self._is_closed = True
        self._lose()
        self._disconnect()

    def _disconnect(self) -> None:
        self._is_connected = False
        self._channel.close()
        self._settle(None)
        # The lease runs on, so the job in hand gets the rest of it.
        if self._lease is not None and not self._lease.is_lost:
            # No answer can come, so there is no grace.
            self._cancel_at = self._lease.valid_until
            self._arm()
            self._lease.stop()
            self._lease.take_orders({"done": True})

    def _read(self) -> None:
        self._channel.receive()
        # Another thread may read the last answer and the end meanwhile.
        has_ended = self._channel.has_ended
        try:
            while answer := self._channel.take():
                self._take(json.loads(answer.line), answer.asked_at)
        except (ValueError, LookupError, TypeError) as error:
            self._settle(RefusedError(f"the socket is not that of a hustings member: {error!r}"))
            self._lose()

        if has_ended and self._is_connected:
            self._disconnect()

    def _take(self, answer: Mapping[str, Any], asked_at: float | None) -> None:
        if answer["state"] == "leading":
            self._extend(answer, _lease_end(answer, asked_at))
        elif self._declared is not None and (
            answer["state"] == "idle" or answer.get("error") in ("invalid_job", "invalid_request")
        ):
            self._declared.set_result(answer)
        elif answer["state"] == "refused" and answer["error"] != "shutting_down":
            text = f"the member refuses this client: {answer['message']}"
            if answer["error"] == "too_many_clients" or self._lease is not None:
                log.warning("%s", text)
                self._settle(None)
            elif answer["error"] == "other_jobs" and self.on_other_jobs is not None:
                self.on_other_jobs(text)
                self._settle(None)
            self._settle(RefusedError(text))
            self._lose()
        else:
            self._settle(None)
            self._lose()

    def _extend(self, answer: Mapping[str, Any], valid_until: float) -> None:
        if self._lease is None:
            self._lease = Lease(answer)
            self._lease.renew_ahead = self._renew_ahead
            self._lease.renew_early = self._renew_early
            self._settle(self._lease)
        lease = self._lease
        if lease.is_lost:
            return
        # An answer that was read late may bring a lease that is over, or nearly so.
        had_ended = not lease.holds()
        # Stop first, so that a thread which sees the new lease sees that too.
        if answer["stop"] and not lease.is_stopping:
            lease.take_stop()
        lease.extend(valid_until)
        self._renew()

        # Only a blocked process reads an answer after the work was due to be cancelled.
        asked = now()
        was_blocked = asked >= min(self._cancel_at, lease.valid_until)
        self._cancel_at = max(lease.valid_until, asked + GRACE if was_blocked else 0.0)
        if had_ended:
            self._arm()

        lease.on_activity()
        lease.take_orders(answer)
        if had_ended:
            lease.notify()

    def _renew(self) -> None:
        """Sends what there is to report, or a plain renewal if no request is unanswered."""
        lease = self._lease
        if lease is None or lease.is_lost or not self._is_connected:
            return

        while self._channel.count_open_requests() < self._open_requests_max():
            alive = [attempt.id for attempt in lease.attempts.values() if attempt.take_progress()]
            line = _protocol.renew_line(
                self._endings,
                progress=lease.take_progress(),
                alive=alive,
                stop=self._must_send_stop,
                sleep=lease.take_sleep(),
                blocker=lease.take_blocker(),
            )
            self._must_send_stop = self._must_send_progress = False
            self._channel.send(line)

    def _open_requests_max(self) -> int:
        has_report = self._endings or self._must_send_stop or self._must_send_progress
        return UNANSWERED_MAX if has_report else 1

    def _renew_early(self) -> None:
        # Past the lease's end, a renewal would hide from the member that the event loop is blocked.
        if threading.current_thread() is self._thread and self._lease and self._lease.holds():
            self._must_send_progress = True
            self._renew()

    def _renew_ahead(self) -> bool:
        """Asks the member whether the lease holds, in any thread. The event loop may be blocked."""
        lease = self._lease
        assert lease is not None
        request, blocked_max = _blocked_renewal(lease)
        deadline = now() + GRACE

        while not lease.is_lost and now() < lease.valid_until + blocked_max:
            # This process may be paused at any point, so the last read comes after the deadline.
            is_last_read = now() >= deadline or self._channel.has_ended
            valid_until = _lease_end_of(self._channel.read_ahead())
            if valid_until is None:
                return False
            if now() < valid_until:
                return True

            if not self._channel.has_ended and self._channel.send_unless_waiting(request):
                deadline = now() + GRACE
            elif is_last_read:
                return False
            time.sleep(ANSWER_POLL_INTERVAL)
        return False

    def _settle(self, outcome: Lease | RefusedError | None) -> None:
        if not self._granted.done():
            self._granted.set_result(outcome)

    def _arm(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_later(max(self._cancel_at - now(), 0), self._check)

    def _check(self) -> None:
        # After a blocked event loop, this can run before the answer in the socket is read.
        self._read()
        if self._lease is None or self._lease.is_lost:
            return

        if now() < self._cancel_at:
            self._arm()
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
                lease.is_lost = lease.is_stopping = lease.is_inherited = True
        self._is_connected = False
        self._channel.disown()


def _blocked_renewal(lease: Lease) -> tuple[bytes, float]:
    """Returns the renewal for a blocked event loop, and for how many seconds it may be sent."""
    if "blocked" in lease.grant.get("features", ()):
        return _protocol.RENEW_BLOCKED, math.inf

    # Plain renewals must not hide for ever from the member that the event loop is blocked.
    timeout_ms = lease.work_timeout_ms
    return _protocol.RENEW, BLOCKED_MAX if timeout_ms is None else timeout_ms / 1000


def _lease_end(answer: Mapping[str, Any], asked_at: float | None) -> float:
    if asked_at is None:
        raise ValueError("nothing was asked")
    return asked_at + float(answer["lease_ms"] / 1000)


def _lease_end_of(answer: Answer | None) -> float | None:
    """Returns None unless the answer grants a lease. The event loop reports an invalid one."""
    try:
        return None if answer is None else _lease_end(json.loads(answer.line), answer.asked_at)
    except ValueError, LookupError, TypeError:
        return None


def _disown_all() -> None:
    for connection in list(_connections):
        connection._disown()


after_fork(_disown_all)
