"""Runs work in one process of one replica, while a local `hustings run` member leads.

    async def work(lead: hustings.Leadership) -> None:
        while await lead.sleep(10):
            await do_job(lead.fence)

    await hustings.while_leader(work)

Start the program with `hustings run --standby ... -- COMMAND`. For threads, see `hustings.blocking`.
"""

from ._errors import HustingsError, LeadershipLost, NoSocketError, RefusedError
from ._leadership import Leadership
from ._work import leading, while_leader

__all__ = [
    "HustingsError",
    "Leadership",
    "LeadershipLost",
    "NoSocketError",
    "RefusedError",
    "leading",
    "while_leader",
]
