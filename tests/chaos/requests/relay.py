"""A TCP relay between one replica and PostgreSQL, which can fall silent."""

import contextlib
import socket
import socketserver
import threading
from collections.abc import Iterator
from pathlib import Path

# The server's reply to a COMMIT, in PostgreSQL's protocol.
COMMITTED = b"COMMIT\0"


class Relay(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, database: Path) -> None:
        """Listens on a free loopback port, and relays to the Unix socket `database`."""
        super().__init__(("127.0.0.1", 0), Link)
        self.port = self.server_address[1]
        self.database = database
        self.is_passing = threading.Event()
        self.is_passing.set()
        # The reply to the commit of the next transaction that has these bytes is withheld.
        self.doomed: bytes | None = None
        self.has_withheld = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()

    @contextlib.contextmanager
    def silent(self) -> Iterator[None]:
        """Holds all bytes during the block. Connections stay open, and new ones are accepted."""
        self.is_passing.clear()
        try:
            yield
        finally:
            self.is_passing.set()


class Link(socketserver.BaseRequestHandler):
    server: Relay
    is_doomed = False

    def handle(self) -> None:
        self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with socket.socket(socket.AF_UNIX) as database:
            database.connect(str(self.server.database))
            replies = threading.Thread(target=self._pass_replies, args=[database], daemon=True)
            replies.start()
            self._pass_statements(database)
            replies.join()

    def _pass_statements(self, database: socket.socket) -> None:
        with contextlib.suppress(OSError):
            for data in self._received(self.request):
                if self.server.doomed and self.server.doomed in data:
                    self.server.doomed = None
                    self.is_doomed = True
                database.sendall(data)

        with contextlib.suppress(OSError):
            database.shutdown(socket.SHUT_RDWR)

    def _pass_replies(self, database: socket.socket) -> None:
        with contextlib.suppress(OSError):
            for data in self._received(database):
                if self.is_doomed and COMMITTED in data:
                    self.server.has_withheld.set()
                else:
                    self.request.sendall(data)

        with contextlib.suppress(OSError):
            self.request.shutdown(socket.SHUT_RDWR)

    def _received(self, source: socket.socket) -> Iterator[bytes]:
        """Yields the bytes until the source closes. A silence holds that back too."""
        while True:
            data = source.recv(1 << 16)
            self.server.is_passing.wait()
            if not data:
                return
            yield data
