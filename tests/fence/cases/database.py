"""A PostgreSQL server with PgBouncer, and a proxy that delays and counts round trips."""

import contextlib
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import psycopg

sys.path.append(str(Path(__file__).resolve().parents[3] / "tests/support"))

from processes import (
    POSTGRES_PORT,
    init_postgres,
    poll,
    postgres_folder,
    postgres_programs,
    running_postgres,
    running_process,
)

# These only name Unix sockets in the server's folder.
DIRECT, POOLED, PROXIED = POSTGRES_PORT, 6432, 7432
PATIENCE = 60


def wait_until(what: str, condition: Callable[[], object]) -> None:
    poll(condition, f"until {what}", PATIENCE)


class Database:
    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def url(self, port: int = DIRECT, role: str = "app") -> str:
        return f"postgresql:///postgres?host={self.folder}&port={port}&user={role}"

    def connect(self, role: str = "app") -> psycopg.Connection[Any]:
        return psycopg.connect(self.url(role=role), autocommit=True)

    def query(self, statement: str, role: str = "app") -> list[Any]:
        with self.connect(role) as db:
            cursor = db.execute(statement)
            return [row[0] for row in cursor] if cursor.description else []

    def answers(self, port: int) -> bool:
        with (
            contextlib.suppress(psycopg.OperationalError),
            psycopg.connect(self.url(port, "admin")),
        ):
            return True
        return False

    @contextlib.contextmanager
    def pooler(self) -> Iterator[None]:
        settings = self.folder / "pgbouncer.ini"
        settings.write_text(
            f"[databases]\npostgres = host={self.folder} port={DIRECT} user=app\n[pgbouncer]\n"
            f"unix_socket_dir = {self.folder}\nlisten_port = {POOLED}\nauth_type = any\n"
            "pool_mode = transaction\ndefault_pool_size = 90\n"
            "ignore_startup_parameters = extra_float_digits\n"
        )
        user = ["--user", "nobody"] if os.geteuid() == 0 else []
        with running_process(["pgbouncer", *user, settings], stderr=subprocess.DEVNULL):
            wait_until("PgBouncer answers", lambda: self.answers(POOLED))
            yield


@contextlib.contextmanager
def start_database() -> Iterator[Database]:
    """Runs the server in HUSTINGS_POSTGRES_BIN, or else the installed one."""
    programs = Path(os.environ.get("HUSTINGS_POSTGRES_BIN") or postgres_programs())

    with postgres_folder() as folder:
        init_postgres(programs, folder, "admin", "-E", "UTF8")
        with running_postgres(programs, folder, "admin", PATIENCE):
            database = Database(folder)
            database.query("CREATE ROLE app LOGIN; GRANT ALL ON SCHEMA public TO app", "admin")
            yield database


class Proxy:
    """Forwards PROXIED to DIRECT. A round trip is an answer that follows a request."""

    def __init__(self, database: Database, delay: float) -> None:
        self.round_trips = 0
        self._delay = delay
        self._sockets = f"{database.folder}/.s.PGSQL."
        self._listener = socket.create_server(f"{self._sockets}{PROXIED}", family=socket.AF_UNIX)
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        os.unlink(self._listener.getsockname())
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while client := self._listener.accept()[0]:
                server = socket.socket(socket.AF_UNIX)
                server.connect(f"{self._sockets}{DIRECT}")
                asked = threading.Event()
                for forward in (self._forward_requests, self._forward_answers):
                    threading.Thread(
                        target=forward, args=(client, server, asked), daemon=True
                    ).start()

    def _forward_requests(
        self, client: socket.socket, server: socket.socket, asked: threading.Event
    ) -> None:
        with contextlib.suppress(OSError):
            while data := client.recv(1 << 20):
                asked.set()
                server.sendall(data)
            server.shutdown(socket.SHUT_WR)

    def _forward_answers(
        self, client: socket.socket, server: socket.socket, asked: threading.Event
    ) -> None:
        with contextlib.suppress(OSError), client, server, contextlib.ExitStack() as stack:
            # A close alone would not reach the client while the other thread reads its socket.
            stack.callback(client.shutdown, socket.SHUT_RDWR)
            while data := server.recv(1 << 20):
                if asked.is_set():
                    time.sleep(self._delay)
                    asked.clear()
                    self.round_trips += 1
                client.sendall(data)
