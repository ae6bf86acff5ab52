"""Runs work in one process of one replica, while a local `hustings run` member leads.

For example:

    async def report(lead: hustings.Leadership) -> None:
        await write_report(lead.due, lead.fence)

    await hustings.while_leader([hustings.Job("report", report, schedule="15m")])

Start the program with `hustings run --standby ... -- COMMAND`. `hustings.blocking` is the same for
threads, `hustings.fence` protects database writes, and `hustings.testing` has a test double.
"""

from . import blocking, fence
from ._errors import HustingsError, LeadershipLost, NoSocketError, RefusedError
from ._job import Job
from ._leadership import Leadership
from ._tracing import link_spans
from ._who_leads import Leader, is_leader, leader
from ._work import leading, while_leader

__all__ = [
    "HustingsError",
    "Job",
    "Leader",
    "Leadership",
    "LeadershipLost",
    "NoSocketError",
    "RefusedError",
    "blocking",
    "fence",
    "is_leader",
    "leader",
    "leading",
    "link_spans",
    "while_leader",
]
