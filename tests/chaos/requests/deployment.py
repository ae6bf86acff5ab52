"""Three replicas of examples/http behind its HAProxy, with a PostgreSQL server of their own."""

import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self

import certificates
import processes
import psycopg
from judge import Row
from processes import fetch, poll, reserved_port, start_logged
from psycopg.rows import class_row
from relay import Relay

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "examples/http"
HUSTINGS = Path(os.environ.get("HUSTINGS_PROGRAM", ROOT / "target/debug/hustings")).resolve()
ASSISTANT = Path(os.environ.get("ASSISTANT_PROGRAM", ROOT / "target/debug/assistant")).resolve()
MEMBERS = ("n0", "n1", "n2")
ROLE = "assistant"
# In seconds, like all times here.
PATIENCE = 90


class Deployment(contextlib.ExitStack):
    """The logs and the members' data go in `folder`."""

    def __init__(
        self, folder: Path, variables: Mapping[str, str] | None = None, has_tls: bool = False
    ) -> None:
        super().__init__()
        self.folder = folder
        self.replicas: dict[str, subprocess.Popen[bytes]] = {}
        self._variables = variables or {}
        self._has_tls = has_tls

    def __enter__(self) -> Self:
        try:
            self._start_all()
        except BaseException:
            self.close()
            raise
        return self

    def start(self, member: str) -> None:
        listen = f"127.0.0.1:{self.web_ports[member]}"
        variables = {
            "DATABASE_URL": f"postgresql://{ROLE}@127.0.0.1:{self.relays[member].port}/postgres",
            "LISTEN": listen,
            "HUSTINGS_ADVERTISE": f"http://{listen}",
            "HUSTINGS_CLUSTER": "assistant",
            "HUSTINGS_ID": member,
            "HUSTINGS_DATA": f"data/{member}",
            "HUSTINGS_PEERS": ",".join(f"{it}={self._address(it)}" for it in MEMBERS),
            **self._variables,
        }
        if self._has_tls:
            variables |= {"HUSTINGS_TLS": member, "HUSTINGS_OPERATORS": "operator"}

        self.replicas[member] = self._run(member, [ASSISTANT], env=variables)

    def stop(self, member: str) -> None:
        """Stops a replica as a deploy does."""
        code = processes.stop_process(self.replicas[member], signal.SIGTERM, PATIENCE)
        assert code == 0, f"{member} exited with {code}"

    def kill(self, member: str) -> None:
        self.replicas[member].kill()
        self.replicas[member].wait()

    def leader(self) -> str:
        """Waits for a member that admits requests."""
        return poll(lambda: [it for it in MEMBERS if self.admits(it)], "for a leader", PATIENCE)[0]

    def admits(self, member: str) -> bool:
        return self.probe(member, "/leader")

    def probe(self, member: str, path: str) -> bool:
        return fetch(f"http://{self._address(member)}{path}", PATIENCE) is not None

    def wait_until_ready(self) -> None:
        """Waits until each member could lead, and HAProxy sends requests to each."""
        self.leader()
        poll(lambda: all(self.probe(it, "/ready/work") for it in MEMBERS), "for all", PATIENCE, 0.1)
        poll(lambda: self._balanced() == set(MEMBERS), "for HAProxy", PATIENCE, 0.1)

    def command(self, words: str, member: str, *arguments: str) -> str:
        """Runs `hustings WORDS ADDRESS ARGUMENTS`, and returns its output."""
        line = [str(HUSTINGS), *words.split(), self._address(member), *arguments]
        line += ["--tls=operator"] if self._has_tls else []
        done = subprocess.run(
            line,
            cwd=self.folder,
            env={},
            capture_output=True,
            text=True,
            timeout=PATIENCE,
            check=False,
        )
        assert done.returncode == 0, f"hustings {words}: {done.stdout}{done.stderr}"
        return done.stdout

    def begin_digest(self, leader: str) -> None:
        def is_running() -> bool:
            status = json.loads(fetch(f"http://{self._address(leader)}/status", PATIENCE) or "{}")
            orders = [job.get("ordered") or {} for job in status.get("jobs", [])]
            return any(it.get("outcome") == "running" for it in orders)

        self.command("job run", leader, "digest")
        poll(is_running, "for the digest to begin", PATIENCE)

    def rows(self) -> list[Row]:
        select = "SELECT chat, turn, text, fence FROM messages ORDER BY stored"
        return self._database.cursor(row_factory=class_row(Row)).execute(select).fetchall()

    def count(self, rows: str) -> int:
        """Counts `rows`, which is a table with an optional condition."""
        [(count,)] = self._database.execute(f"SELECT count(*) FROM {rows}".encode())
        return int(count)

    def _start_all(self) -> None:
        self.port, self._stats_port = self._free_port(), self._free_port()
        self.web_ports = {it: self._free_port() for it in MEMBERS}
        self._member_ports = {it: self._free_port() for it in MEMBERS}
        if self._has_tls:
            certificates.issue(self.folder, dict.fromkeys([*MEMBERS, "operator"], "127.0.0.1"))

        socket = self._start_postgres()
        self.relays = {it: self.enter_context(Relay(socket)) for it in MEMBERS}
        for member in MEMBERS:
            self.start(member)
        self._start_haproxy()
        self.wait_until_ready()

    def _start_postgres(self) -> Path:
        """Returns the server's socket."""
        programs = processes.postgres_programs()
        folder = self.enter_context(processes.postgres_folder())
        processes.init_postgres(programs, folder, ROLE)
        self.enter_context(processes.running_postgres(programs, folder, ROLE, PATIENCE))

        port = processes.POSTGRES_PORT
        connection = psycopg.connect(
            host=str(folder), port=port, user=ROLE, dbname="postgres", autocommit=True
        )
        self._database = self.enter_context(connection)
        self._database.execute((EXAMPLE / "schema.sql").read_bytes())
        return folder / f".s.PGSQL.{port}"

    def _start_haproxy(self) -> None:
        text = (EXAMPLE / "haproxy.cfg").read_text()
        ports = {8080: self.port} | {7330 + n: self.web_ports[it] for n, it in enumerate(MEMBERS)}
        for shipped, free in ports.items():
            assert f":{shipped}\n" in text, f"haproxy.cfg lacks port {shipped}"
            text = text.replace(f":{shipped}\n", f":{free}\n")

        # The backend is the file's last section. These lines only observe.
        text += "    http-response set-header x-replica %s\n"
        text += f"listen stats\n    bind 127.0.0.1:{self._stats_port}\n    stats uri /\n"
        (self.folder / "haproxy.cfg").write_text(text)
        self._run("haproxy", ["haproxy", "-db", "-n", "500", "-f", "haproxy.cfg"])

    def _balanced(self) -> set[str]:
        """Returns the replicas that have passed HAProxy's last check."""
        table = fetch(f"http://127.0.0.1:{self._stats_port}/;csv", PATIENCE) or b""
        lines = [line.split(",") for line in table.decode().splitlines()]
        return {it[1] for it in lines if it[1] in MEMBERS and it[17] == "UP" and "L7OK" in it}

    def _run(self, name: str, command: list[object], **options: Any) -> subprocess.Popen[bytes]:
        process = start_logged(command, self.folder / f"{name}.log", cwd=self.folder, **options)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def _free_port(self) -> int:
        return self.enter_context(reserved_port())

    def _address(self, member: str) -> str:
        return f"127.0.0.1:{self._member_ports[member]}"
