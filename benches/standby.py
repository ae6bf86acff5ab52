"""The time from `kill -9` of the holder to exclusive work on a warm standby.

    PYTHONPATH=clients/python/src python benches/standby.py target/release/hustings [--trials N]

It compares hustings, a PostgreSQL advisory lock, and an etcd lock with a TTL of 3 s, by turns.
Each has three Python processes that wait for the lock. It needs psycopg, `etcd` on PATH and
Debian's PostgreSQL. After the kills, it pauses each holder for 2 s and counts the changes of holder.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import select
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import psycopg

import hustings

# Longer than hustings' backoff, so that no trial includes one.
HOLD = 5.5
PAUSE, TTL, PATIENCE = 2.0, 3, 60.0
NAMES = "abc"


def report_work() -> None:
    os.write(1, f"{os.getpid():10} {time.monotonic_ns():20}\n".encode())


def hold_hustings(path: str) -> None:
    async def work(lead: hustings.Leadership) -> None:
        report_work()
        await lead.sleep(float("inf"))

    asyncio.run(hustings.while_leader(work, socket=path))


def hold_postgres(address: str) -> None:
    with psycopg.connect(address, autocommit=True) as db:
        db.execute("SELECT pg_advisory_lock(1)")
        report_work()
        signal.pause()


def call_etcd(url: str, path: str, **request: object) -> Any:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"{url}/v3/{path}", json.dumps(request).encode()) as answer:
        return json.load(answer)


def hold_etcd(url: str) -> None:
    lease = call_etcd(url, "lease/grant", TTL=TTL)["ID"]

    def renew() -> None:
        # etcd's own client renews at a third of the TTL.
        while True:
            time.sleep(TTL / 3)
            call_etcd(url, "lease/keepalive", ID=lease)

    threading.Thread(target=renew, daemon=True).start()
    call_etcd(url, "lock/lock", name="am9i", lease=lease)
    report_work()
    signal.pause()


HOLDERS = {"hustings": hold_hustings, "postgres": hold_postgres, "etcd": hold_etcd}


class Machine(ExitStack):
    """A scratch folder, and the processes that end with it."""

    def __init__(self) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.folder.chmod(0o777)

    def spawn(self, *command: object, **options: Any) -> subprocess.Popen[bytes]:
        process = subprocess.Popen([str(word) for word in command], cwd=self.folder, **options)
        self.callback(process.wait)
        self.callback(process.kill)
        return process


class System:
    """Three holders, of which one works. `members` are paused with their holders."""

    def __init__(
        self, machine: Machine, name: str, addresses: list[str], members: list[int] | None = None
    ) -> None:
        self.machine, self.name, self.addresses, self.members = machine, name, addresses, members
        self.reports, self.output = os.pipe()
        self.holders = [self.start(address) for address in addresses]
        self.current, _ = self.next_work()
        self.times: list[float] = []
        self.moves = 0

    def start(self, address: str) -> subprocess.Popen[bytes]:
        script = Path(__file__).resolve()
        return self.machine.spawn(sys.executable, script, self.name, address, stdout=self.output)

    def has_report(self, timeout: float) -> bool:
        return bool(select.select([self.reports], [], [], timeout)[0])

    def next_work(self) -> tuple[int, int]:
        if not self.has_report(PATIENCE):
            raise SystemExit(f"no holder of {self.name} worked within {PATIENCE} s")
        pid, at = map(int, os.read(self.reports, 32).split())
        return [holder.pid for holder in self.holders].index(pid), at

    def replace(self, at: int) -> None:
        self.holders[at].kill()
        self.holders[at].wait()
        self.holders[at] = self.start(self.addresses[at])

    def kill(self) -> None:
        if self.has_report(0):
            raise SystemExit(f"the holder of {self.name} has changed between two trials")
        former, killed = self.current, time.monotonic_ns()
        self.holders[former].kill()
        self.current, began = self.next_work()
        self.times.append((began - killed) / 1e6)
        self.replace(former)

    def pause(self) -> None:
        former = self.current
        paused = [self.holders[former].pid] + ([self.members[former]] if self.members else [])
        for pid in paused:
            os.kill(pid, signal.SIGSTOP)
        time.sleep(PAUSE)
        for pid in paused:
            os.kill(pid, signal.SIGCONT)
        if self.has_report(TTL):
            self.moves += 1
            self.current, _ = self.next_work()
            if self.current != former:
                self.replace(former)


def free_addresses(count: int) -> list[str]:
    with ExitStack() as stack:
        servers = [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)
        ]
        return [f"127.0.0.1:{server.getsockname()[1]}" for server in servers]


def wait_until_up(probe: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            probe()
            return
        except (OSError, psycopg.OperationalError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def start_hustings(machine: Machine, program: Path) -> System:
    peers = [f"--peer={name}={address}" for name, address in zip(NAMES, free_addresses(3))]
    members = [
        machine.spawn(
            *(program, "run", f"--id={name}", f"--data={name}", f"--socket={name}.sock", *peers),
            stderr=subprocess.DEVNULL,
        ).pid
        for name in NAMES
    ]
    return System(machine, "hustings", [f"{name}.sock" for name in NAMES], members)


def start_postgres(machine: Machine) -> System:
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
    options: dict[str, Any] = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    if os.geteuid() == 0:
        options["user"] = "nobody"
    machine.spawn(programs / "initdb", "--no-sync", "-U", "bench", "pg", **options).wait()
    port = free_addresses(1)[0].split(":")[1]
    server = machine.spawn(programs / "postgres", "-D", "pg", "-p", port, "-k", "", **options)
    machine.callback(server.wait)
    machine.callback(server.send_signal, signal.SIGQUIT)
    address = f"host=127.0.0.1 port={port} user=bench dbname=postgres"
    wait_until_up(lambda: psycopg.connect(address).close())
    return System(machine, "postgres", [address] * 3)


def start_etcd(machine: Machine) -> System:
    urls = [f"http://{address}" for address in free_addresses(6)]
    peers, clients = urls[:3], urls[3:]
    cluster = ",".join(f"{name}={peer}" for name, peer in zip(NAMES, peers))
    for name, peer, client in zip(NAMES, peers, clients):
        machine.spawn(
            *("etcd", f"--name={name}", f"--initial-cluster={cluster}"),
            *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
            *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
            stderr=subprocess.DEVNULL,
        )
    wait_until_up(lambda: [call_etcd(url, "lease/grant", TTL=TTL) for url in clients])
    return System(machine, "etcd", clients)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path)
    parser.add_argument("--trials", type=int, default=20, choices=range(1, 1000), metavar="N")
    arguments = parser.parse_args()
    if shutil.which("etcd") is None:
        parser.error("etcd is not on PATH: run .ci/install")
    os.environ["PYTHONPATH"] = str(Path(hustings.__file__).resolve().parent.parent)
    with Machine() as machine:
        own = start_hustings(machine, arguments.program.resolve())
        systems = [own, start_postgres(machine), start_etcd(machine)]
        for trial in range(arguments.trials):
            for system in systems:
                # The kills are spread over the intervals of heartbeats and renewals.
                time.sleep(HOLD / len(systems) + trial / arguments.trials)
                system.kill()
        pauses = -(-arguments.trials // 4)
        for system in systems * pauses:
            system.pause()
    print("| | kill to work, ms, p50 / max | p50 ratio | holders lost to a 2 s pause |")
    print("|---|---|---|---|")
    for system in systems:
        median, longest = statistics.median(system.times), max(system.times)
        ratio, lost = median / statistics.median(own.times), f"{system.moves} of {pauses}"
        print(f"| {system.name} | {median:.2f} / {longest:.2f} | {ratio:.2f} | {lost} |")


if __name__ == "__main__":
    if len(sys.argv) == 3 and sys.argv[1] in HOLDERS:
        HOLDERS[sys.argv[1]](sys.argv[2])
    else:
        main()
