"""HUSTINGS_LEAD: runs an application without a member, on the test double's model of jobs."""

import asyncio
import math
import os
import time
from collections.abc import Sequence

from ._errors import RefusedError
from ._fake.jobs import declare
from ._fake.scheduler import Answer, FakeScheduler
from ._job import Job
from ._lease import WAIT_MAX, Lease
from ._protocol import Ending

NODE = "development"
_DRAIN_LIMIT = 10
# A database accepts the same token again after a restart. The lowest one can never lock a real
# leader out, and a resource that a real cluster has entered refuses this cluster's name.
_GRANT = {
    "fence": 1,
    "cluster": "hustings-development",
    "group": "main",
    "node": NODE,
    "drain_limit_ms": 1000 * _DRAIN_LIMIT,
}
_TICK = 0.02
_RESTART_PAUSE = 1.0


def chosen_mode(socket: object = None) -> str | None:
    """Returns "always" or "never", or None if a member decides who leads."""
    mode = os.environ.get("HUSTINGS_LEAD")
    if not mode:
        return None
    if mode not in ("always", "never"):
        raise RefusedError(f"HUSTINGS_LEAD is {mode!r}: set it to always or never, or unset it")

    members = [name for name in ("HUSTINGS_SOCKET", "HUSTINGS_FENCE") if os.environ.get(name)]
    if socket is not None:
        members.append("the argument `socket`")
    if members:
        raise RefusedError(
            f"HUSTINGS_LEAD={mode} is for running without a member, but {members[0]} is set too. "
            "Unset HUSTINGS_LEAD, so that the member decides who leads"
        )
    return mode


class LocalLink:
    """Grants leadership at once or never, and orders the attempts of jobs on the real clock."""

    def __init__(self, mode: str, jobs: Sequence[Job], is_restart: bool) -> None:
        self._mode = mode
        self._is_restart = is_restart
        declared = declare(jobs, {}, will_run=mode == "always")
        self._scheduler = FakeScheduler(declared, _DRAIN_LIMIT)
        self._lease = Lease(_GRANT)
        self._lease.valid_until = math.inf

    async def lead(self) -> Lease:
        # The timer keeps the waiting task from being collected as garbage.
        while self._mode == "never":
            await asyncio.sleep(WAIT_MAX)
        if self._is_restart:
            await asyncio.sleep(_RESTART_PAUSE)

        self._scheduler.take_over(time.time())
        self._tick()
        return self._lease

    def _tick(self) -> None:
        lease = self._lease
        if lease.is_lost or not self._scheduler.jobs:
            return
        asyncio.get_running_loop().call_later(_TICK, self._tick)

        now = time.time()
        for number, attempt in lease.attempts.items():
            if attempt.take_progress():
                self._scheduler.alive(number, now)
        self._deliver(self._scheduler.step(now))

    def _deliver(self, answer: Answer) -> None:
        if answer.get("stop"):
            self._lease.take_stop()
        self._lease.take_orders(answer)

    def report(self, ending: Ending) -> None:
        self._scheduler.end(ending, time.time())

    def leave(self) -> None:
        self._deliver(self._scheduler.hand_over(time.time()))

    def release(self, error: str | None = None, finished: bool = False) -> None:
        """No successor waits."""

    def close(self) -> None:
        self._lease.lose()

    abandon = close
