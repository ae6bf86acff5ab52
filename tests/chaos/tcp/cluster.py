"""Three members of hustings or etcd on a `Network`, and the times at which each one worked."""

import contextlib
import math
import os
import random
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from certificates import P_256, issue
from network import Network, address, in_background
from processes import poll, process_tree, signal_all

MEMBERS = range(3)
ETCD = "etcd"
PORT = 7300
# A sidecar reaches member N from this local port plus N.
SIDECAR_PORT = 7310
# The work prints what etcd logs when it is elected.
WORK = ["sh", "-c", "echo became leader at term $HUSTINGS_FENCE pid $$; exec sleep 9999"]


@dataclass(frozen=True)
class Setup:
    round_trip: float = 0.001
    has_tls: bool = False
    # Each member connects through an HAProxy on its own host. Not for etcd.
    has_sidecar: bool = False
    # In seconds. None leaves the default of 2 s.
    tolerance: int | None = None
    congestion_control: str = "cubic"


@dataclass
class Term:
    """The time in which a member's work ran, or in which a member of etcd acted as leader."""

    member: int
    began: float = field(default_factory=time.monotonic)
    has_ended: bool = False


class Cluster:
    def __init__(self, programs: Sequence[str], setup: Setup, folder: Path) -> None:
        self.setup = setup
        self.network = Network(len(MEMBERS), setup.round_trip, setup.congestion_control)
        self.terms: list[Term] = []
        self.members: dict[int, subprocess.Popen[str]] = {}
        self.sidecars: dict[int, subprocess.Popen[bytes]] = {}
        # By this many seconds after a disturbance, a lease that it has cost has run out.
        self.observation = (setup.tolerance or 2) + 0.7
        self._programs = programs
        self._folder = folder

    def settled(self, seconds: float = 2) -> Term:
        """Returns the current term after a calm time, at a random phase of the heartbeats."""
        self.until_working()
        time.sleep(seconds + random.random())
        return self.until_working()

    def until_working(self) -> Term:
        def current() -> Term | None:
            return next((term for term in self.terms[-1:] if not term.has_ended), None)

        return poll(current, "for a leader", 120, 0.1)

    def start_all(self) -> None:
        for member in MEMBERS:
            if self.setup.has_sidecar:
                self.start_sidecar(member)

            is_etcd = self._programs[member] == ETCD
            command = self._etcd(member) if is_etcd else self._hustings(member)
            in_background(self._read_log, member, self.spawn(member, command))

    def spawn(self, member: int, command: Sequence[str]) -> subprocess.Popen[str]:
        self.members[member] = subprocess.Popen(
            [*self.network.enter(member), *command],
            cwd=self._folder,
            env={"PATH": os.environ["PATH"]},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        return self.members[member]

    def start_sidecar(self, member: int) -> None:
        lines = ["global", "maxconn 200", "nbthread 1", "defaults", "mode tcp"]
        lines += ["timeout connect 5s", "timeout client 1h", "timeout server 1h"]
        for peer in MEMBERS:
            lines += [f"listen n{peer}", f"bind 127.0.0.1:{SIDECAR_PORT + peer}"]
            lines += [f"server n{peer} {address(peer)}:{PORT}"]

        config = self._folder / f"sidecar{member}.cfg"
        config.write_text("\n".join([*lines, ""]))
        command = [*self.network.enter(member), "haproxy", "-q", "-f", str(config)]
        self.sidecars[member] = subprocess.Popen(command)

    def _hustings(self, member: int) -> list[str]:
        command = [self._programs[member], "run", f"--id=n{member}", f"--data=data{member}"]
        command += [f"--listen=0.0.0.0:{PORT}"]
        command += [f"--tls=n{member}" if self.setup.has_tls else "--insecure"]
        if self.setup.tolerance:
            command.append(f"--tolerate-pauses={self.setup.tolerance}s")

        for peer in MEMBERS:
            direct, proxied = f"{address(peer)}:{PORT}", f"127.0.0.1:{SIDECAR_PORT + peer}"
            if peer != member:
                command.append(f"--peer=n{peer}={proxied if self.setup.has_sidecar else direct}")
        return [*command, "--", *WORK]

    def _etcd(self, member: int) -> list[str]:
        scheme = "https" if self.setup.has_tls else "http"
        urls = [f"{scheme}://{address(peer)}:{PORT}" for peer in MEMBERS]
        return etcd_command(member, urls, self.setup.tolerance or 2)

    def _read_log(self, member: int, process: subprocess.Popen[str]) -> None:
        term = Term(member)
        for line in process.stdout or []:
            if found := re.search(r"became leader at term \d+(?: pid (\d+))?", line):
                term = Term(member)
                self.terms.append(term)
                if found[1]:
                    in_background(_end_with_process, term, int(found[1]))
            elif "became follower at term" in line:
                term.has_ended = True
        term.has_ended = True


def running_cluster(programs: Sequence[str], setup: Setup) -> AbstractContextManager[Cluster]:
    """`programs` has each member's `hustings`, or ETCD."""
    return running(partial(Cluster, programs), setup)


@contextlib.contextmanager
def running(create: Callable[[Setup, Path], Cluster], setup: Setup) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as folder:
        if setup.has_tls:
            issue_certificates(Path(folder), len(MEMBERS), P_256)

        cluster = create(setup, Path(folder))
        try:
            cluster.start_all()
            cluster.settled()
            yield cluster
        finally:
            for process in cluster.members.values():
                kill(process)
            for sidecar in cluster.sidecars.values():
                kill(sidecar)


def kill(process: subprocess.Popen[str] | subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        signal_all(process_tree(process.pid), signal.SIGKILL)
        process.wait()


def etcd_command(member: int, urls: Sequence[str], tolerance: int) -> list[str]:
    """Its heartbeats are those of hustings, and its timeout is about as long as the lease."""
    clients = f"http://127.0.0.1:{2400 + member}"
    command = [
        ETCD,
        f"--name=n{member}",
        "--heartbeat-interval=250",
        f"--election-timeout={tolerance * 1000 + 500}",
        f"--listen-peer-urls={urls[member]}",
        f"--initial-advertise-peer-urls={urls[member]}",
        f"--listen-client-urls={clients}",
        f"--advertise-client-urls={clients}",
        "--initial-cluster=" + ",".join(f"n{peer}={url}" for peer, url in enumerate(urls)),
    ]
    if urls[member].startswith("https"):
        command += [f"--peer-cert-file=n{member}/tls.crt", f"--peer-key-file=n{member}/tls.key"]
        command += ["--peer-trusted-ca-file=ca.crt", "--peer-client-cert-auth"]
    return command


def issue_certificates(folder: Path, members: int, key: Sequence[str]) -> None:
    """Writes the folders n0, n1 and so on, each for a member's `--tls`."""
    issue(folder, {f"n{member}": address(member) for member in range(members)}, key)


def _end_with_process(term: Term, pid: int) -> None:
    poll(lambda: not Path(f"/proc/{pid}").exists(), "for the end of the work", math.inf)
    term.has_ended = True
