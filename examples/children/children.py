"""Runs a job's child process, and kills it when the job is cancelled.

Copy this module, and call `await run_child(lead, "./dump.sh")`, or `run_child_blocking` in a thread.
The call raises if the command fails or the work was cancelled. docs/python.md has the limits.
"""

import asyncio
import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Iterator

import hustings

# Kills the command's process group when the pipe closes, as it does if this process is killed.
WATCHED = 'exec 3<&0 </dev/null; ( (read _ <&3; kill -KILL 0) >&- 2>&- & ); exec "$@" 3<&-'


async def run_child(lead: hustings.Leadership, *command: str) -> None:
    await lead.confirm()
    with process_group(lead.fence_env(), *command) as child:
        while child.poll() is None and not lead.stopping:
            await asyncio.sleep(0.05)
    await lead.confirm()


def run_child_blocking(lead: hustings.blocking.Leadership, *command: str) -> None:
    lead.confirm()
    with process_group(lead.fence_env(), *command) as child:
        while child.poll() is None and not lead.stopping:
            time.sleep(0.05)
    lead.confirm()


@contextlib.contextmanager
def process_group(env: dict[str, str], *command: str) -> Iterator[subprocess.Popen[bytes]]:
    shell = ["sh", "-c", WATCHED, "sh", *command]
    with subprocess.Popen(
        shell, env=os.environ | env, stdin=subprocess.PIPE, start_new_session=True
    ) as child:
        try:
            yield child
            if child.returncode:
                # The arguments may hold secrets.
                raise subprocess.CalledProcessError(child.returncode, command[0])
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)
