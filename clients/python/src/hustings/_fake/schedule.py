"""Due times for the test double. clients/conformance/schedules.json holds them to the member's.

Times are seconds since 1970. A *wall* time is a zone's local time, counted as if it were UTC.
"""

import bisect
import calendar
import functools
import re
import zoneinfo
from datetime import UTC, datetime, tzinfo

from .._job import parse_duration_ms

DAY = 86_400
# Two Februaries with a fifth Monday can be 40 years apart.
SEARCH_DAYS = 40 * 366
NICKNAMES = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
MONTHS = "jan feb mar apr may jun jul aug sep oct nov dec"
WEEKDAYS = "sun mon tue wed thu fri sat"
DISPUTED_DAYS = (
    "cron implementations disagree on whether a date must match one day field or both. For both, "
    "put `+` before the weekday, as in `0 9 */2 * +mon`. For either, write both fields without "
    "`*`, as in `0 9 1-31/2 * mon`"
)
EQUAL_ENDS = "cron implementations disagree on a range with equal ends. Write one value, or `*`"


class Unsupported(ValueError):
    """This model cannot evaluate the schedule, but a member may accept it."""


class Period:
    def __init__(self, ms: float, text: str) -> None:
        if not 1000 <= ms <= 366 * DAY * 1000:
            raise ValueError("the shortest period is 1s, and the longest 366d")
        if "M" in re.findall("[A-Za-z]+", text):
            raise ValueError("`M` can mean minutes or months. Write `m` for minutes, or `@monthly`")
        self._ms = round(ms)

    def after(self, time: float) -> float:
        return (round(time * 1000, 3) // self._ms + 1) * self._ms / 1000


class Cron:
    def __init__(self, fields: list[str], zone: tzinfo) -> None:
        minute, hour, day, month, weekday = fields
        day = day.replace("?", "*")
        needs_both_days = weekday.startswith("+")
        weekday = weekday.removeprefix("+").replace("?", "*")
        self._zone = zone
        self._times = [
            3600 * h + 60 * m for h in _values(hour, 0, 23) for m in _values(minute, 0, 59)
        ]
        self._has_last_day = "l" in day.split(",")
        self._days = {n for part in day.split(",") if part != "l" for n in _values(part, 1, 31)}
        self._months = _values(month, 1, 12, MONTHS)
        self._weekdays = {it for part in weekday.split(",") for it in _weekdays(part)}
        self._is_fixed_time = "*" not in minute + hour
        self._cached_due_times = functools.lru_cache(8)(self._due_times)

        # With a wildcard in one of the day fields, a date must match both.
        is_debian_wildcard = day.startswith("*") or weekday.startswith("*")
        is_kubernetes_wildcard = not {"*", "*/1"}.isdisjoint(f"{day},{weekday}".split(","))
        if is_debian_wildcard != is_kubernetes_wildcard and not needs_both_days:
            raise ValueError(DISPUTED_DAYS)
        self._matches_either_day = not (needs_both_days or is_debian_wildcard)

    def after(self, time: float) -> float:
        yesterday = int(time // DAY) - 1
        for day in range(yesterday, yesterday + SEARCH_DAYS):
            due_times = self._cached_due_times(day * DAY)
            if due_times and due_times[-1] > time:
                return due_times[bisect.bisect_right(due_times, time)]
        raise ValueError("no such date exists. Check the day and the month")

    def _due_times(self, midnight: int) -> list[float]:
        date = datetime.fromtimestamp(midnight, UTC)
        days_left = calendar.monthrange(date.year, date.month)[1] - date.day
        weeks = ["", str((date.day + 6) // 7), *(["l"] if days_left < 7 else [])]
        days = (
            date.day in self._days or (self._has_last_day and days_left == 0),
            any((date.isoweekday() % 7, week) in self._weekdays for week in weeks),
        )

        is_due = any(days) if self._matches_either_day else all(days)
        if not is_due or date.month not in self._months:
            return []
        return sorted(due for time in self._times for due in self._resolve(midnight + time))

    def _resolve(self, wall: int) -> list[float]:
        """Daylight saving can skip a wall time, or repeat it. A fixed time still runs once."""
        offsets = {self._offset(wall - DAY), self._offset(wall + DAY)}
        times = [wall - offset for offset in offsets if self._offset(wall - offset) == offset]
        if not self._is_fixed_time:
            return times
        return [min(times)] if times else self._resolve(wall + 60)

    def _offset(self, time: float) -> float:
        offset = datetime.fromtimestamp(time, self._zone).utcoffset()
        return offset.total_seconds() if offset else 0


def parse(written: str) -> Period | Cron:
    """Raises ValueError, with the cause, for a schedule that is invalid or beyond this model."""
    text = written.lower()
    if (ms := parse_duration_ms(text.removeprefix("@every "))) is not None:
        return Period(ms, written)
    if re.fullmatch(r"(@every )?(\d[\d. ]*[a-zµ]+ ?)+", text):
        raise Unsupported("FakeMember reads periods in ms, s, m, h, d and w")

    # A zone that comes first moves to the end.
    text = re.sub(r"^(?:cron_)?tz=(\S+) (.*)", r"\2 \1", text)
    words = re.sub(r"^@\w+", lambda name: NICKNAMES.get(name[0], name[0]), text).split()
    if len(words) not in (5, 6):
        raise ValueError("FakeMember reads a period, or five cron fields and an optional zone")

    if re.search(r"\b(\w+)-\1\b", " ".join(words[:5]).replace("sun", "0")):
        raise ValueError(EQUAL_ENDS)

    cron = Cron(words[:5], _zone(words[5]) if len(words) == 6 else UTC)
    # This raises for a date that never comes.
    cron.after(0)
    return cron


@functools.cache
def _zone(name: str) -> tzinfo:
    if name == "utc":
        return UTC
    for known in zoneinfo.available_timezones():
        if known.lower() == name:
            return zoneinfo.ZoneInfo(known)
    raise Unsupported(f"the time zone {name!r} is unknown. Check its name, or install tzdata")


def _weekdays(part: str) -> set[tuple[int, str]]:
    """Returns weekdays, each with its week of the month: "1" to "5", "l" for last, or "" for all."""
    week = ""
    if match := re.fullmatch(r"(\w+)(?:#|(?=l))([1-5l])", part):
        part, week = match.groups()
    days = _values(part.replace("-sun", "-7"), 0, 7, WEEKDAYS)

    if re.match(r"\w+/", part) and 7 in days and 0 not in days:
        raise ValueError(
            "cron implementations disagree on whether this step reaches Sunday. List the weekdays, "
            "as in `mon,wed,fri`"
        )
    return {(n % 7, week) for n in days}


def _values(field: str, low: int, high: int, names: str = "") -> set[int]:
    problem = f"FakeMember cannot read {field!r}: use {low} to {high}, `*`, lists, ranges and steps"
    for number, name in enumerate(names.split(), low):
        field = re.sub(rf"\b{name}\b", str(number), field)

    values: set[int] = set()
    for part in field.split(","):
        part = re.sub(r"^\*(?=/|$)", f"{low}-{high}", part)
        part = re.sub(r"^(\d+)/", rf"\1-{high}/", part)
        match = re.fullmatch(r"(\d+)(?:-(\d+)(?:/([1-9]\d*))?)?", part, re.ASCII)
        if match is None:
            raise Unsupported(problem)

        first = int(match[1])
        last = int(match[2] or first)
        step = int(match[3] or 1)
        if min(first, last) < low or max(first, last) > high:
            raise ValueError(problem)
        if last < first or step > high - low + 1:
            raise Unsupported(problem)
        values.update(range(first, last + 1, step))
    return values
