"""Tells any process who leads, whether or not it seeks leadership."""

import asyncio
import contextlib
import json
import os
import threading
from concurrent.futures import Future
from dataclasses import dataclass
from socket import AddressFamily
from socket import socket as Socket

from . import _connection, _protocol, _without_member
from ._channel import LINE_MAX
from ._errors import NoSocketError, RefusedError
from ._holder import holders
from ._system import after_fork

ANSWER_TIMEOUT = 2.0


@dataclass(frozen=True)
class Leader:
    """The member that leads.

    Attributes:
        name: Its name.
        address: Its `--advertise` setting, or None if it has none.
    """

    name: str
    address: str | None


# The question under way on each socket. Callers share it, since a member has few connections.
_questions: dict[str, Future[Leader | None]] = {}
after_fork(_questions.clear)


def is_leader() -> bool:
    """Whether this process holds a lease at this moment. It does no I/O.

    The process can be paused right after it, so only the fence protects a write.
    """
    if _connection.double is None:
        if mode := _without_member.chosen_mode():
            return mode == "always"
        if _is_under_plain_run():
            return True
    return any(holder.lease.holds() for holder in holders.copy())


async def leader(*, socket: str | os.PathLike[str] | None = None) -> Leader | None:
    """Asks the local member who leads. Returns None if it knows no leader.

    Raises:
        NoSocketError: There is no member, it has no room, or it has not answered within 2 s.
        RefusedError: The member refuses this client.
    """
    answer = ask(socket)
    return await asyncio.wrap_future(answer) if isinstance(answer, Future) else answer


def ask(socket: str | os.PathLike[str] | None) -> Future[Leader | None] | Leader | None:
    """Returns a future if only the member knows the answer."""
    if _connection.double is not None:
        return Leader("test", None) if is_leader() else None
    if mode := _without_member.chosen_mode(socket):
        return Leader(_without_member.NODE, None) if mode == "always" else None
    if socket is None and _is_under_plain_run():
        return Leader(os.environ["HUSTINGS_NODE"], os.environ.get("RAFT_LEADER_ADDRESS") or None)

    path = _connection.socket_path(socket)
    question: Future[Leader | None] = Future()
    # One caller's cancellation must not reach the others.
    question.set_running_or_notify_cancel()

    shared = _questions.setdefault(path, question)
    if shared is question:
        try:
            threading.Thread(
                target=_answer, args=[path], name="hustings.leader", daemon=True
            ).start()
        except RuntimeError as error:
            _questions.pop(path).set_exception(error)
    return shared


def _is_under_plain_run() -> bool:
    """There, the member kills the command and its children before the lease ends."""
    variable = os.environ.get
    has_fence = variable("HUSTINGS_FENCE", "").isdecimal()
    return has_fence and bool(variable("HUSTINGS_NODE")) and not variable("HUSTINGS_SOCKET")


def _answer(path: str) -> None:
    try:
        found = _parse(_exchange(path))
    except Exception as error:  # noqa: BLE001 - each caller raises it
        _questions.pop(path).set_exception(error)
    else:
        _questions.pop(path).set_result(found)


def _exchange(path: str) -> bytes:
    try:
        with Socket(AddressFamily.AF_UNIX) as connection, connection.makefile("rb") as answers:
            connection.settimeout(ANSWER_TIMEOUT)
            connection.connect(path)
            # A member that refuses the connection closes it, and its reason can still be read.
            with contextlib.suppress(BrokenPipeError):
                connection.sendall(_protocol.LEADER)
            if line := answers.readline(LINE_MAX):
                return line
            raise ConnectionError("it closed the connection")
    except PermissionError as error:
        remedy = _connection.PERMISSION_REMEDY
        raise RefusedError(f"cannot connect to {path!r}: {error}. {remedy}") from error
    except OSError as error:
        problem = f"the member at {path!r} does not answer: {error}"
        raise NoSocketError(f"{problem}. Check that it runs, and ask again") from error


def _parse(line: bytes) -> Leader | None:
    try:
        answer = json.loads(line)
        if answer["state"] != "refused":
            name = answer["leader"]
            return None if name is None else Leader(name, answer.get("advertised"))

        is_temporary = answer["error"] in ("too_many_clients", "shutting_down")
        kind = NoSocketError if is_temporary else RefusedError
        raise kind(f"the member refuses this client: {answer['message']}")
    except (ValueError, LookupError, TypeError) as error:
        raise RefusedError(f"the socket is not that of a hustings member: {error!r}") from error
