"""The socket to the member. Unlike a transport of asyncio, any thread may send and read."""

import asyncio
import contextlib
import os
import socket
import threading
from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from ._system import now

LINE_MAX = 65_536
# It has room for all requests that can be under way, so a send never has to wait.
_SEND_BUFFER = 65_536


class Answer(NamedTuple):
    line: bytes
    # The time at which its request was sent. None if the member has spoken first.
    asked_at: float | None


async def open_socket(path: str) -> socket.socket:
    opened = socket.socket(socket.AF_UNIX)
    try:
        opened.setblocking(False)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER)
        await asyncio.get_running_loop().sock_connect(opened, path)
    except BaseException:
        opened.close()
        raise
    return opened


class Channel:
    """Pairs each answer with its request, and keeps it until the event loop takes it.

    The event loop calls `on_readable` when there may be answers, or the connection has ended.
    """

    def __init__(self, opened: socket.socket, on_readable: Callable[[], None]) -> None:
        # No more answers will come.
        self.has_ended = False
        self._socket: socket.socket | None = opened
        self._loop = asyncio.get_running_loop()
        self._on_readable = on_readable
        # A signal handler may write under the fence while its thread is in here.
        self._lock = threading.RLock()
        self._unread = b""
        self._sent: deque[float] = deque()
        self._answers: deque[Answer] = deque()
        self._newest: Answer | None = None
        self._loop.add_reader(opened.fileno(), on_readable)

    def count_open_requests(self) -> int:
        """Counts the requests whose answers the event loop has not taken."""
        with self._lock:
            return len(self._sent) + len(self._answers)

    def send(self, line: bytes) -> None:
        with self._lock:
            if self._socket is None:
                return

            self._sent.append(now())
            # The member's last answer can still be read, and the end of the connection follows it.
            with contextlib.suppress(OSError):
                self._socket.sendall(line)

    def send_unless_waiting(self, line: bytes) -> bool:
        """Sends the request if the member owes no answer. Returns whether it did."""
        with self._lock:
            if self._sent:
                return False
            self.send(line)
            return True

    def receive(self) -> None:
        """Reads what has arrived, without waiting."""
        with self._lock:
            if self._socket is None or self.has_ended:
                return

            try:
                data = self._socket.recv(LINE_MAX)
            except BlockingIOError:
                return
            except OSError:
                data = b""

            *lines, self._unread = (self._unread + data).split(b"\n")
            self.has_ended = not data
            if len(self._unread) > LINE_MAX:
                # No answer is that long, so this one fails to parse.
                lines.append(self._unread)
                self.has_ended = True

            for line in lines:
                self._newest = Answer(line, self._sent.popleft() if self._sent else None)
                self._answers.append(self._newest)

    def take(self) -> Answer | None:
        """Removes the oldest answer. Only the event loop calls it."""
        with self._lock:
            return self._answers.popleft() if self._answers and self._socket else None

    def read_ahead(self) -> Answer | None:
        """Returns the newest answer, and leaves all for the event loop, which may be blocked."""
        with self._lock:
            was_empty = not self._answers
            self.receive()
            if was_empty and self._answers:
                # The event loop may have been closed.
                with contextlib.suppress(RuntimeError):
                    self._loop.call_soon_threadsafe(self._on_readable)
            return self._newest

    def close(self) -> None:
        with self._lock:
            opened, self._socket = self._socket, None
            self.has_ended = True
            if opened is not None:
                self._loop.remove_reader(opened.fileno())
                opened.close()

    def disown(self) -> None:
        """Runs in a forked child, which must not keep the parent's socket open."""
        # The lock's owner may be a thread that the child lacks.
        self._lock = threading.RLock()
        opened, self._socket = self._socket, None
        self.has_ended = True
        if opened is not None:
            # The event loop still watches the number, so it must not become free.
            null = os.open(os.devnull, os.O_RDWR)
            os.dup2(null, opened.detach(), inheritable=False)
            os.close(null)
