"""The servers that a service depends on: PostgreSQL, and an upstream API that can hold a call."""

import contextlib
import signal
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

import psycopg
from harness import PROGRAM, Lab, wait_until
from judge import Row
from processes import descendants, signal_all
from psycopg.rows import class_row

from servers import Servers, scratch_folder

# No key is unique, so a repeated effect shows as a second row.
SCHEMA = """
CREATE TABLE effects (
    id serial, job text, due bigint, fence bigint, release text,
    written float8 DEFAULT extract(epoch FROM clock_timestamp())
)
"""


class Database:
    def __init__(self, lab: Lab) -> None:
        servers = lab.keep(Servers(Path(PROGRAM), lab.keep(scratch_folder())))
        [self._server], [port] = servers.postgres()
        self.url = f"postgresql://bench@127.0.0.1:{port}/postgres"
        wait_until(self._connect, "PostgreSQL has started")
        self._connection.execute(SCHEMA)

    def stop(self) -> None:
        self._connection.close()
        self._server.process.send_signal(signal.SIGINT)
        self._server.process.wait()

    def start(self) -> None:
        self._server.start()
        wait_until(self._connect, "PostgreSQL has restarted")

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        self._signal_all(signal.SIGSTOP)
        try:
            yield
        finally:
            self._signal_all(signal.SIGCONT)

    def rows(self) -> list[Row]:
        query = "SELECT job, due, fence, release, written FROM effects ORDER BY id"
        return self._connection.cursor(row_factory=class_row(Row)).execute(query).fetchall()

    def conversation(self) -> list[list[str]]:
        """Returns the IDs of the messages in each of LangGraph's checkpoints, oldest first."""
        # The import takes seconds, and only one service needs it.
        from langgraph.checkpoint.postgres import PostgresSaver

        with PostgresSaver.from_conn_string(self.url) as saver:
            states = [it.checkpoint["channel_values"] for it in saver.list(None)]
        return [[it.id for it in state.get("messages", [])] for state in reversed(states)]

    def _signal_all(self, number: int) -> None:
        self._server.process.send_signal(number)
        signal_all(descendants(self._server.process.pid), number)

    def _connect(self) -> bool:
        try:
            self._connection = psycopg.connect(self.url, autocommit=True)
        except psycopg.OperationalError:
            return False
        return True


class Call(NamedTuple):
    job: str
    due: int
    node: str
    pid: int
    answer: threading.Event


class Upstream(ThreadingHTTPServer):
    """Each run calls this server between its read and its write."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self._wanted: str | None = None
        self._held: list[Call] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def hold(self, job: str) -> Call:
        """Returns the job's next call, which hangs until its `answer` is set."""
        self._wanted = job
        wait_until(lambda: self._held, f"{job} calls the upstream")
        return self._held.pop()

    def receive(self, call: Call) -> None:
        if call.job == self._wanted:
            self._wanted = None
            self._held.append(call)
            call.answer.wait()


class Handler(BaseHTTPRequestHandler):
    server: Upstream

    def do_GET(self) -> None:
        _, job, due, node, pid = self.path.split("/")
        self.server.receive(Call(job, int(due), node, int(pid), threading.Event()))
        self._answer(204)

    def do_POST(self) -> None:
        """Discards an OTLP export."""
        self.rfile.read(int(self.headers["Content-Length"]))
        self._answer(200)

    def _answer(self, status: int) -> None:
        # The caller may have been killed meanwhile.
        with contextlib.suppress(ConnectionError):
            self.send_response_only(status)
            self.end_headers()
