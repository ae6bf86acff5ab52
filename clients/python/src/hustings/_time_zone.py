"""Refuses or warns of a time zone in this process's environment, which a sidecar cannot see."""

import os
import re
from collections.abc import Sequence

from ._errors import RefusedError
from ._job import Job, parse_duration_ms

_DAY_MS = 86_400_000
# UTC, or no zone at all: `:/etc/localtime` selects the host's, as an unset variable does.
_NO_OTHER_ZONE = r":*((.*/)?(utc|uct|gmt|greenwich|universal|zulu|localtime)[-+0:]*)?"
_HOURLY = r"@hourly|\S+( (\*|\?|\*/1)){4}"
_REMEDY = "Name the zone in the schedule, as in `30 2 * * * Europe/Berlin` or `@daily UTC`"


def refuse_ignored_zone(job: Job) -> None:
    """Refuses cron without a zone, if its author may expect the zone of a variable to apply."""
    schedule = job._schedule
    if schedule is None or not _is_cron_without_zone(schedule.lower()):
        return

    # Only schedulers read CRON_TZ. TZ may be meant for the log, so it is no reason to refuse a
    # schedule that is due in every hour.
    is_hourly = re.fullmatch(_HOURLY, schedule.lower())
    for variable in ["CRON_TZ"] if is_hourly else ["CRON_TZ", "TZ"]:
        if value := _local_zone(variable):
            name = re.fullmatch(r":?([A-Za-z]+/[-+/\w]+)", value.strip())
            zone = name[1] if name else "Europe/Berlin"
            raise RefusedError(
                f'job "{job.name}" has the schedule "{schedule}": it would be read in UTC, although '
                f'the variable {variable}="{value}" is set. Name the zone in the schedule, as in '
                f"`{schedule} {zone}` or `{schedule} UTC`"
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
    return None if re.fullmatch(_NO_OTHER_ZONE, zone.strip().lower()) else zone


def _could_be_local(schedule: str) -> bool:
    """Whether it is a period of whole days, or cron without a zone."""
    ms = _period_ms(schedule)
    return _is_cron_without_zone(schedule) or (ms is not None and ms % _DAY_MS == 0)


def _is_cron_without_zone(schedule: str) -> bool:
    words = 1 if schedule.startswith("@") else 5
    return _period_ms(schedule) is None and len(schedule.split()) == words


def _period_ms(schedule: str) -> float | None:
    return parse_duration_ms(schedule.removeprefix("@every "))
