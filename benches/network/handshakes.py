"""Five members with RSA 4096 start while each runs for only 5 ms of every 100."""

import shutil
import signal
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from cluster import ETCD, PORT, WORK, etcd_command, issue_certificates, kill
from network import Network
from processes import start_logged

ADDRESSES = [f"127.0.0.1:{PORT + member}" for member in range(5)]
WAIT_MAX = 60


class Start(NamedTuple):
    seconds: float
    connections: int


def throttled_starts(systems: list[list[str]], trials: int) -> list[list[Start]]:
    """Returns the trials of each system. They run side by side, each on a quarter of a core."""
    with tempfile.TemporaryDirectory() as keys, ThreadPoolExecutor(len(systems)) as pool:
        issue_certificates(Path(keys), len(ADDRESSES), ["rsa:4096"])
        return list(pool.map(lambda it: [_start(it, keys) for _ in range(trials)], systems))


def _start(programs: list[str], keys: str) -> Start:
    enter = Network(1, 0).enter(0)
    members: list[subprocess.Popen[bytes]] = []

    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(keys, folder, dirs_exist_ok=True)
        log = Path(folder, "log")
        began = time.monotonic()
        try:
            for member in range(len(ADDRESSES)):
                command = [*enter, *_command(programs[member], member)]
                members.append(start_logged(command, log, cwd=folder, stdin=subprocess.DEVNULL))
                members[-1].send_signal(signal.SIGSTOP)

            while time.monotonic() < began + WAIT_MAX and b"became leader" not in log.read_bytes():
                _give_turns(members)
            return Start(time.monotonic() - began, _accepted_connections(members[0].pid))
        finally:
            for process in members:
                kill(process)


def _command(program: str, member: int) -> list[str]:
    if program == ETCD:
        return etcd_command(member, [f"https://{it}" for it in ADDRESSES], tolerance=2)

    own = [f"--id=n{member}", f"--data=data{member}", f"--tls=n{member}"]
    peers = [f"--peer=n{peer}={it}" for peer, it in enumerate(ADDRESSES)]
    return [program, "run", *own, *peers, "--", *WORK]


def _give_turns(members: list[subprocess.Popen[bytes]]) -> None:
    for process in members:
        process.send_signal(signal.SIGCONT)
        time.sleep(0.005)
        process.send_signal(signal.SIGSTOP)
        time.sleep(0.015)


def _accepted_connections(pid: int) -> int:
    """Counts them for the whole network namespace of the process."""
    lines = Path(f"/proc/{pid}/net/snmp").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("Tcp:"))
    return int(values[names.index("PassiveOpens")])
