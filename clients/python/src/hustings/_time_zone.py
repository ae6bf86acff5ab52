"""Refuses or warns of a time zone in this process's environment, which a sidecar cannot see."""

import os
import re
from collections.abc import Sequence

from ._errors import RefusedError
from ._job import Job, parse_duration_ms

_DAY_MS = 86_400_000
_UTC = r"(.*[:/])?(utc|gmt|universal|zulu)?[-+0]*"
_REMEDY = "Name the zone in the schedule, as in `30 2 * * * Europe/Berlin` or `@daily UTC`"


def refuse_ignored_zone(job: Job) -> None:
    """Only schedulers read CRON_TZ, so its zone is meant for the job. TZ may be meant for the log."""
    zone = _local_zone("CRON_TZ")
    if zone and job._schedule is not None and _is_cron_without_zone(job._schedule.lower()):
        raise RefusedError(
            f'job "{job.name}" has the schedule "{job._schedule}": it would be read in UTC, although '
            f'the variable CRON_TZ="{zone}" is set. {_REMEDY}'
        )


def ignored_zone_warnings(job: Job, of_member: Sequence[str] = ()) -> list[str]:
    """Returns the warning about an accepted job, unless the member has given it already."""
    if job._schedule is None or not _could_be_local(job._schedule.lower()):
        return []

    for variable in ("CRON_TZ", "TZ"):
        if not (zone := _local_zone(variable)):
            continue

        setting = f'{variable}="{zone}"'
        warning = (
            f'job "{job.name}" has the schedule "{job._schedule}": it is read in UTC, and the '
            f"variable {setting} is ignored. {_REMEDY}"
        )
        return [] if any(setting in other for other in of_member) else [warning]
    return []


def _local_zone(variable: str) -> str | None:
    zone = os.environ.get(variable, "")
    return None if re.fullmatch(_UTC, zone.strip().lower()) else zone


def _could_be_local(schedule: str) -> bool:
    """Whether it is a period of whole days, or cron without a zone."""
    ms = _period_ms(schedule)
    return _is_cron_without_zone(schedule) or (ms is not None and ms % _DAY_MS == 0)


def _is_cron_without_zone(schedule: str) -> bool:
    words = 1 if schedule.startswith("@") else 5
    return _period_ms(schedule) is None and len(schedule.split()) == words


def _period_ms(schedule: str) -> float | None:
    return parse_duration_ms(schedule.removeprefix("@every "))
