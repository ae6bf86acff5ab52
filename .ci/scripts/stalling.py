"""Runs a test program as on a machine that keeps stalling.

Usage: stalling.py PROGRAM [ARGUMENT...]

The program and its descendants run for about 0.1 s, are suspended for 0.3 s, and so on. No other
process gets a signal. A process that a test has suspended stays suspended. Linux only.
"""

import contextlib
import os
import random
import signal
import subprocess
import sys
import time
from pathlib import Path

STALL_SECONDS = 0.3
RUN_SECONDS = 0.1


def read(path: Path) -> str:
    """Returns the text of a file in /proc, or nothing if its process has ended."""
    try:
        return path.read_text()
    except OSError:
        return ""


def threads(pid: int) -> list[Path]:
    try:
        return list(Path(f"/proc/{pid}/task").iterdir())
    except OSError:
        return []


def children(pid: int) -> list[int]:
    return [int(child) for thread in threads(pid) for child in read(thread / "children").split()]


def is_suspended(pid: int) -> bool:
    """Whether the process is stopped, or has a SIGSTOP that it has not handled yet."""
    for line in read(Path(f"/proc/{pid}/status")).splitlines():
        name, _, value = line.partition(":\t")
        if name == "State" and value.startswith("T"):
            return True
        if name == "ShdPnd" and int(value, 16) >> (signal.SIGSTOP - 1) & 1:
            return True
    return False


def suspend(pid: int, suspended: list[int]) -> None:
    """Suspends a process and then its descendants, and adds each one to `suspended`."""
    if not is_suspended(pid):
        suspended.append(pid)
        send(pid, signal.SIGSTOP)

    for child in children(pid):
        suspend(child, suspended)


def send(pid: int, sent: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, sent)


def stall(pid: int) -> None:
    suspended: list[int] = []
    try:
        suspend(pid, suspended)
        time.sleep(STALL_SECONDS)
    finally:
        # Children resume first, so that a test never finds its child suspended.
        for process in reversed(suspended):
            send(process, signal.SIGCONT)


def main(command: list[str]) -> int:
    if not command:
        sys.exit(__doc__)
    if not Path("/proc/thread-self/children").exists():
        sys.exit("cannot find a process's children: use Linux with CONFIG_PROC_CHILDREN")

    # An exception resumes the processes. The default action of SIGTERM would not.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    program = subprocess.Popen(command)
    try:
        while True:
            time.sleep(RUN_SECONDS * random.uniform(0.5, 1.5))
            if program.poll() is not None:
                return program.returncode
            stall(program.pid)
    finally:
        program.kill()
        program.wait()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
