"""The servers behind the locks: members of hustings, etcd and PostgreSQL, all on loopback."""

import contextlib
import functools
import itertools
import random
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from processes import POSTGRES_USER, init_postgres, postgres_folder, postgres_programs, start_logged

from rivals import SCHEMA

NAMES = "abc"
# The tolerance of 2 s is added to the work timeout, which makes it as long as the rivals' TTL.
HUSTINGS_OPTIONS = ("--work-timeout=1s", "--drain-limit=1s")
# Each outage copies the data directory, and the template databases are two thirds of its files.
SETUP = f"""{SCHEMA}
UPDATE pg_database SET datistemplate = false
DROP DATABASE template0
DROP DATABASE template1
"""
PROXY_SETTINGS = """global
  nbthread 1
  maxconn 100
defaults
  mode tcp
  retries 0
  timeout connect 1s
  timeout client 1h
  timeout server 1h
"""
# Below Linux's ephemeral ports, so that no connection takes the port of a server that is down.
PORTS = range(20_000, 32_000)


class Server:
    """A process that can crash, and start again on its data."""

    def __init__(
        self, folder: Path, *command: object, fatal: int = signal.SIGKILL, **options: Any
    ) -> None:
        self._command = command
        self.folder, self._fatal, self._options = folder, fatal, options
        self.start()

    def start(self) -> None:
        log = self.folder / "log"
        self.process = start_logged(self._command, log, cwd=self.folder, **self._options)

    def crash(self) -> None:
        self.process.send_signal(self._fatal)

    def log_tail(self) -> str:
        return (self.folder / "log").read_text(errors="replace")[-2000:]

    def close(self) -> None:
        self.crash()
        self.process.wait()


class Servers(contextlib.ExitStack):
    """Starts servers in scratch folders. Both end with the block."""

    def __init__(self, program: Path, template: Path) -> None:
        super().__init__()
        self._program, self._template = program, template

    def hustings(
        self, start_when: str, views: list[list[int]] | None = None
    ) -> tuple[list[Server], list[int], list[str]]:
        """Returns three members, their ports and their sockets.

        `views` has the ports of each member's peer list, if those differ.
        """
        folder = self._folder()
        views = views or [[free_port() for _ in NAMES]] * len(NAMES)
        members = [
            self._start(
                folder,
                *(self._program, "run", f"--id={name}", f"--data={name}", f"--socket={name}.sock"),
                *(
                    f"--peer={peer}=127.0.0.1:{port}"
                    for peer, port in zip(NAMES, view, strict=True)
                ),
                *(*HUSTINGS_OPTIONS, f"--start-when={start_when}"),
            )
            for name, view in zip(NAMES, views, strict=True)
        ]
        ports = [view[at] for at, view in enumerate(views)]
        return members, ports, [str(folder / f"{name}.sock") for name in NAMES]

    def proxy(self, routes: dict[int, int]) -> Server:
        """Returns an HAProxy that forwards TCP from each key's port to its value's."""
        folder = self._folder()
        sections = [
            f"listen from-{front}\n  bind 127.0.0.1:{front}\n  server only 127.0.0.1:{back}\n"
            for front, back in routes.items()
        ]
        (folder / "haproxy.cfg").write_text(PROXY_SETTINGS + "".join(sections))
        return self._start(folder, "haproxy", "-db", "-f", "haproxy.cfg")

    def etcd(self) -> tuple[list[Server], list[int]]:
        """Returns three servers, and their client ports."""
        folder, ports = self._folder(), [free_port() for _ in NAMES]
        peers = [f"http://127.0.0.1:{free_port()}" for _ in NAMES]
        clients = [f"http://127.0.0.1:{port}" for port in ports]
        cluster = ",".join(f"{name}={peer}" for name, peer in zip(NAMES, peers, strict=True))
        servers = [
            self._start(
                folder,
                *("etcd", f"--name={name}", f"--initial-cluster={cluster}"),
                *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
                *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
            )
            for name, peer, client in zip(NAMES, peers, clients, strict=True)
        ]
        return servers, ports

    def postgres(self) -> tuple[list[Server], list[int]]:
        """Returns one server, and its port."""
        folder, port = self._folder(), free_port()
        if not (self._template / "data").exists():
            create_database(self._template)
        subprocess.run(["cp", "-a", self._template / "data", folder], check=True)
        command = (postgres_programs() / "postgres", "-D", "data", "-p", port, "-k", "")
        options = ("-h", "127.0.0.1", "-N", 200)
        # SIGQUIT ends every process of the server at once. Its next start is a crash recovery.
        server = self._start(folder, *command, *options, fatal=signal.SIGQUIT, **POSTGRES_USER)
        return [server], [port]

    def _folder(self) -> Path:
        return self.enter_context(scratch_folder())

    def _start(self, folder: Path, *command: object, **options: Any) -> Server:
        server = Server(folder, *command, **options)
        self.callback(server.close)
        return server


def scratch_folder() -> contextlib.AbstractContextManager[Path]:
    return postgres_folder(prefix="hustings-locks-")


def create_database(folder: Path) -> None:
    programs = postgres_programs()
    init_postgres(programs, folder, "bench", "--wal-segsize=1")

    arguments = ["--single", "-F", "-Ddata", "--log_checkpoints=off", "postgres"]
    options = {"cwd": folder, "stdout": subprocess.DEVNULL, **POSTGRES_USER}
    subprocess.run([programs / "postgres", *arguments], input=SETUP.encode(), check=True, **options)


@functools.cache
def shuffled_ports() -> Iterator[int]:
    """Shuffled on first use, so that forked processes do not all pick the same port."""
    return itertools.cycle(random.sample(PORTS, len(PORTS)))


def free_port() -> int:
    while True:
        port = next(shuffled_ports())
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
