"""Runs work in one process of one replica, while a local `hustings run` member leads.

For example:

    async def work(lead: hustings.Leadership) -> None:
        while await lead.sleep(10):
            await do_job(lead.fence)

    await hustings.while_leader(work)

Start the program with `hustings run --standby ... -- COMMAND`. `hustings.blocking` is the same for
threads, `hustings.fence` protects database writes, and `hustings.testing` has a test double.
"""

from . import blocking, fence
from ._errors import HustingsError, LeadershipLost, NoSocketError, RefusedError
from ._leadership import Leadership
from ._work import leading, while_leader

__all__ = [
    "HustingsError",
    "Leadership",
    "LeadershipLost",
    "NoSocketError",
    "RefusedError",
    "blocking",
    "fence",
    "leading",
    "while_leader",
]
