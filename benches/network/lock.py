"""A client that holds an etcd lock, in the place of a cluster's leader."""

import random
import subprocess
import time
from collections.abc import Iterable
from pathlib import Path

from cluster import ETCD, PORT, Cluster, Setup, Term
from network import address, in_background

LOCK = "lock"
KEY = "leader"
# Each has a host of its own.
HOLDER, SERVER, WAITER = range(3)
# In seconds. No disturbance ends the waiter's session.
WAITER_TTL = 120


class LockCluster(Cluster):
    """One server of etcd, and two runs of `etcdctl lock`. A term is the time with the lock."""

    def __init__(self, setup: Setup, folder: Path) -> None:
        super().__init__([], setup, folder)
        # With this TTL, a crash takes as long as under hustings.
        self._ttl = (setup.tolerance or 2) + 1
        # The server and the client each notice an expiry up to a second late.
        self.observation = self._ttl + 2
        self._url = f"{'https' if setup.has_tls else 'http'}://{address(SERVER)}:{PORT}"

    def start_all(self) -> None:
        self._start_server()
        self._start_client(HOLDER, self._ttl)
        self.until_working()
        self._start_client(WAITER, WAITER_TTL)

        # The holder renews every 1.5 s. A trial begins at a random phase of that.
        time.sleep(1.5 * random.random())

    def _start_server(self) -> None:
        # A slow disk would count against the lock.
        command = [ETCD, "--unsafe-no-fsync"]
        command += [f"--listen-client-urls={self._url}", f"--advertise-client-urls={self._url}"]
        if self.setup.has_tls:
            command += [f"--cert-file=n{SERVER}/tls.crt", f"--key-file=n{SERVER}/tls.key"]

        log: Iterable[str] = self.spawn(SERVER, command).stdout or []
        next(line for line in log if "serving client traffic" in line)
        in_background(list, log)

    def _start_client(self, host: int, ttl: int) -> None:
        command = ["etcdctl", f"--endpoints={self._url}", "--dial-timeout=20s"]
        if self.setup.has_tls:
            command.append("--cacert=ca.crt")

        client = self.spawn(host, [*command, "lock", f"--ttl={ttl}", KEY])
        in_background(self._follow, host, client)

    def _follow(self, host: int, client: subprocess.Popen[str]) -> None:
        """The client prints its key once it has the lock, and exits when its session has ended."""
        term = Term(host)
        for line in client.stdout or []:
            if line.startswith(f"{KEY}/"):
                term = Term(host)
                self.terms.append(term)
        term.has_ended = True
