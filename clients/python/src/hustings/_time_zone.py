"""Checks a schedule against the time zone of this process, which a sidecar cannot see."""

import os
import re

from ._errors import RefusedError
from ._job import Job, parse_duration_ms

# UTC, or no zone at all: `:/etc/localtime` selects the host's, as an unset variable does.
_NO_OTHER_ZONE = r":*((.*/)?(utc|uct|gmt|greenwich|universal|zulu|localtime)[-+0:]*)?"
_HOURLY = r"@hourly|\S+( (\*|\?|\*/1)){4}"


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
            zone = name[1] if name else "REGION/CITY"
            raise RefusedError(
                f'job "{job.name}" has the schedule "{schedule}": it would be read in UTC, although '
                f'the variable {variable}="{value}" is set. Name the zone in the schedule, as in '
                f"`{schedule} {zone}` or `{schedule} UTC`"
            )


def _local_zone(variable: str) -> str | None:
    zone = os.environ.get(variable, "")
    return None if re.fullmatch(_NO_OTHER_ZONE, zone.strip().lower()) else zone


def _is_cron_without_zone(schedule: str) -> bool:
    words = 1 if schedule.startswith("@") else 5
    is_period = parse_duration_ms(schedule.removeprefix("@every ")) is not None
    return not is_period and len(schedule.split()) == words
