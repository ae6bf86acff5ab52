"""A candidate: a process that waits for its lock, and works while it believes that it holds it.

SIGTERM makes it release the lock and exit. SIGUSR1 makes its work hang.
"""

import asyncio
import contextlib
import logging
import signal
from collections.abc import Callable, Coroutine
from time import monotonic
from typing import Any

import hustings
from rivals import RETRY, UNREACHABLE, Lock, Lost, race
from work import STEP, Work

Contend = Callable[[Work], Coroutine[Any, Any, None]]


def run(contend: Contend, work: Work) -> None:
    async def main() -> None:
        loop, task = asyncio.get_running_loop(), asyncio.create_task(contend(work))
        loop.add_signal_handler(signal.SIGTERM, task.cancel)
        loop.add_signal_handler(signal.SIGUSR1, work.hang)
        with contextlib.suppress(asyncio.CancelledError):
            await task

    # The client warns of each fault that the benchmark causes.
    logging.getLogger("hustings").setLevel(logging.ERROR)
    asyncio.run(main())


async def under_hustings(socket: str, work: Work) -> None:
    async def steps(lead: hustings.Leadership) -> None:
        work.begin_turn()
        while True:
            at = monotonic()
            await lead.confirm()
            await work.step(at)
            lead.alive()
            if not await lead.sleep(STEP):
                return

    await hustings.while_leader(steps, socket=socket)


async def under_lock(lock: Lock, work: Work) -> None:
    async def steps() -> None:
        work.begin_turn()
        while (at := monotonic()) < lock.valid_until:
            await work.step(at)
            await asyncio.sleep(STEP)

    try:
        while True:
            try:
                await lock.acquire()
            except (Lost, *UNREACHABLE):
                await asyncio.sleep(RETRY)
            else:
                await race(steps(), lock.keep())
    except asyncio.CancelledError:
        await lock.release()
        raise
