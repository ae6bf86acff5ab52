"""Warns of a time zone in this process's environment, which a sidecar cannot see."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence

from ._job import Job, parse_duration_ms

_DAY_MS = 86_400_000
_UTC = r"(.*[:/])?(utc|gmt|universal|zulu)?[-+0]*"


def ignored_zone_warnings(job: Job, of_member: Sequence[str] = ()) -> list[str]:
    """Returns the warning about an accepted job, unless the member has given it already."""
    if job._schedule is None or not _could_be_local(job._schedule.lower()):
        return []

    for variable in ("CRON_TZ", "TZ"):
        zone = os.environ.get(variable, "")
        if re.fullmatch(_UTC, zone.strip().lower()):
            continue

        setting = f'{variable}="{zone}"'
        warning = (
            f'job "{job.name}" has the schedule "{job._schedule}": it is read in UTC, and the '
            f"variable {setting} is ignored. Name the zone in the schedule, as in "
            "`30 2 * * * Europe/Berlin` or `@daily UTC`"
        )
        return [] if any(setting in other for other in of_member) else [warning]
    return []


def _could_be_local(schedule: str) -> bool:
    """Whether it is a period of whole days, or cron without a zone."""
    if (ms := parse_duration_ms(schedule.removeprefix("@every "))) is not None:
        return ms % _DAY_MS == 0
    return len(schedule.split()) == (1 if schedule.startswith("@") else 5)
