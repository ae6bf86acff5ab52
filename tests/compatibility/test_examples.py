"""The release's Rust examples run on this library, with the commands of their headers."""

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
from pathlib import Path
from urllib.request import Request

import psycopg
import pytest
import rust_examples
from accepted import Check, accepted, upgrade_command, upgrade_files
from processes import (
    fetch,
    init_postgres,
    open_url,
    poll,
    postgres_folder,
    postgres_programs,
    reserved_port,
    running_postgres,
    signal_all,
    start_logged,
    stop_process,
)

TREE = Path(os.environ["RELEASED_TREE"]).resolve()
TIMEOUT = 120

# These check their own results, and end by themselves.
FINISHING = [
    "demo",
    "watch",
    "failover",
    "transport",
    "nodes",
    "mcp",
    "a2a",
    "blackboard",
    "cascade",
    "delegation",
    "saga",
]
# The command of each example that runs as one process.
COMMANDS = {name: name for name in FINISHING} | {
    "delegation": "delegation --tasks 150 --kills 2",
    "saga": "saga --tasks 150 --kills 2",
    "service": "HUSTINGS_SINGLE=true HUSTINGS_DATA=data/single service",
    "shards": "HUSTINGS_SINGLE=true HUSTINGS_DATA=data/shards shards",
}

# The command of replica $N, and what the leader prints.
REPLICATED = {
    "scrape": ("scrape $N", "leading with the fencing token"),
    "systemd": ("systemd $N", "act, and send the fencing token"),
    "axum_transport": ("SECRET=change-me axum_transport $N", "working"),
    "node": ("node --id n$N --listen $MEMBER $PEER_FLAGS --data n$N", "leading alone"),
}
# The settings of replica $N of a web service.
WEB = "HUSTINGS_ID=n$N HUSTINGS_DATA=data/n$N HUSTINGS_PEERS=$PEERS LISTEN=$HTTP"
# Some examples have their ports in their source.
FIXED_PORTS = [base + n for base in (7320, 7330, 7340, 7350) for n in range(3)]


class Host(contextlib.ExitStack):
    """Runs commands in one folder, with the examples on PATH and no variable of the user."""

    def __init__(self, folder, programs):
        super().__init__()
        self.folder = folder
        (folder / "bin").mkdir()
        for name, program in programs.items():
            (folder / "bin" / name).symlink_to(program)

    def start(self, name, command, **variables):
        path = f"{self.folder / 'bin'}:{os.environ['PATH']}"
        process = start_logged(
            ["sh", "-c", f"exec env {command}"],
            self.folder / f"{name}.log",
            cwd=self.folder,
            env={"PATH": path, "TMPDIR": str(self.folder), **variables},
            stdin=subprocess.DEVNULL,
            process_group=0,
        )
        self.callback(process.wait)
        self.callback(signal_all, [-process.pid], signal.SIGKILL)
        return process

    def start_alone(self, name):
        return self.start(name, upgrade_command(accepted(Check.RUST_RUN, name), COMMANDS[name]))

    def start_replicas(self, command):
        """Returns the processes of three replicas. `self.http` gets their variables $HTTP."""
        for port in FIXED_PORTS:
            require_free(port)
        members = [self.free_address() for _ in range(3)]
        peers = [f"n{n}={address}" for n, address in enumerate(members)]
        self.http = [self.free_address() for _ in range(3)]

        return [
            self.start(
                n,
                command,
                N=str(n),
                MEMBER=members[n],
                HTTP=self.http[n],
                PEERS=",".join(peers),
                PEER_FLAGS=" ".join(f"--peer {it}" for it in peers if it != peers[n]),
            )
            for n in range(3)
        ]

    def free_address(self):
        return f"127.0.0.1:{self.enter_context(reserved_port())}"

    def log(self, name):
        return (self.folder / f"{name}.log").read_text()

    def wait_for(self, text, names):
        """Returns the first of these processes to print the text."""
        return poll(lambda: [it for it in names if text in self.log(it)], f"for {text}", TIMEOUT)[0]


def require_free(port):
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            pytest.fail(f"the examples need port {port}: stop the process that has it")


def ask(address):
    """Returns the assistant's answer in a chat that is named like the replica, or nothing."""
    question = json.dumps({"chat": address, "text": "Why?", "words": 2}).encode()
    request = Request(f"http://{address}/answers", question, {"Content-Type": "application/json"})
    with contextlib.suppress(OSError), open_url(request, timeout=TIMEOUT) as response:
        return response.read()
    return b""


def stop(*processes):
    for process in processes:
        assert stop_process(process, signal.SIGTERM, TIMEOUT) == 0


@pytest.fixture(scope="session")
def programs(tmp_path_factory):
    """Builds the examples. One that has an accepted difference must show it, and takes its step."""
    rust_examples.point_at_checkout(TREE)
    programs = rust_examples.build(TREE)

    rows = accepted(Check.RUST_RUN)
    for row in rows:
        with Host(tmp_path_factory.mktemp("unchanged"), programs) as host:
            with contextlib.suppress(subprocess.TimeoutExpired):
                host.start(row.program, COMMANDS[row.program]).wait(TIMEOUT)
            assert row.symptom in host.log(row.program), row.is_gone()

    if rows:
        upgrade_files(rows, TREE)
        rust_examples.rebuild(TREE, [row.program for row in rows])
    return programs


@pytest.fixture
def host(tmp_path, programs):
    with Host(tmp_path, programs) as host:
        yield host
    for log in sorted(tmp_path.glob("*.log")):
        print(log.name, log.read_text()[-3000:], sep="\n")


@pytest.fixture
def database():
    """Yields the address of a PostgreSQL database with the assistant's tables."""
    programs = postgres_programs()
    with postgres_folder() as folder:
        init_postgres(programs, folder, "postgres")
        with running_postgres(programs, folder, "postgres", TIMEOUT):
            address = f"host={folder} user=postgres"
            with psycopg.connect(address) as db:
                db.execute((TREE / "examples/http/schema.sql").read_text())
            yield address


def test_every_example_compiles_and_has_a_test(programs):
    assert set(programs) == {*COMMANDS, *REPLICATED, "assistant", "tickets"}


def test_the_rust_in_the_manual_compiles_and_runs(programs):
    done = rust_examples.cargo(TREE, "test", "--doc", *rust_examples.EVERYTHING)
    assert done.returncode == 0, done.stdout + done.stderr
    for page in ("Readme", "getting_started", "service", "guide::library", "guide::transports"):
        assert re.search(f" - {page} .* ok", done.stdout), done.stdout


@pytest.mark.parametrize("name", FINISHING)
def test_an_example_ends_with_success(host, name):
    assert host.start_alone(name).wait(TIMEOUT) == 0


@pytest.mark.parametrize("name", REPLICATED)
def test_a_replica_works_and_another_takes_over(host, name):
    command, working = REPLICATED[name]
    replicas = host.start_replicas(command)
    leader = host.wait_for(working, range(3))
    stop(replicas[leader])

    others = {0, 1, 2} - {leader}
    host.wait_for(working, others)
    stop(*(replicas[n] for n in others))


def test_service_works_alone(host):
    service = host.start_alone("service")
    host.wait_for("works with fencing token", ["service"])
    stop(service)


def test_shards_serves_each_shard(host):
    shards = host.start_alone("shards")
    for shard in range(8):
        host.wait_for(f"modulo 8 is {shard}", ["shards"])
    stop(shards)


def test_assistant_streams_and_stores_an_answer_through_each_replica(host, database):
    settings = f"DATABASE_URL='{database}' HUSTINGS_ADVERTISE=http://$HTTP {WEB}"
    replicas = host.start_replicas(f"HUSTINGS_CLUSTER=assistant {settings} assistant")
    for address in host.http:
        poll(lambda it=address: b"done" in ask(it), "for an answer", TIMEOUT)
    stop(*replicas)

    with psycopg.connect(database) as db:
        chats = db.execute("SELECT chat FROM messages GROUP BY chat HAVING count(*) >= 2")
        assert {chat for (chat,) in chats} == set(host.http)


def test_tickets_answers_a_ticket(host):
    (host.folder / "data/tickets").mkdir(parents=True)
    replicas = host.start_replicas(f"HUSTINGS_CLUSTER=tickets {WEB} tickets")
    first, second, _ = (f"http://{address}/tickets/t1" for address in host.http)

    poll(lambda: fetch(first, TIMEOUT, "POST") is not None, "for the ticket", TIMEOUT)
    poll(lambda: (fetch(second, TIMEOUT) or b"").count(b"\n") == 3, "for its answers", TIMEOUT)
    stop(*replicas)
