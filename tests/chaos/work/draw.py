"""Draws a random incident: a service, and one to three overlapping faults.

random_stage.py injects the faults into application.py and its members. A kind that is repeated in a
list of choices is drawn more often. Times are in seconds.
"""

import random
from typing import NamedTuple

SCHEDULED = ("schedule", "standby_jobs")
STANDBY = ("standby", "standby_jobs")
# These cut all of a member's links, only those that it opens, or only those that lead to it.
LINKS = ("cut", "cut_out", "cut_in")
CLOCKS = ("clock_offset", "clock_step")
DISKS = ("disk_slow", "disk_fails")
DATABASE = ("db_refuses", "db_times_out")


class Fault(NamedTuple):
    kind: str
    targets: str  # L worked last when the fault starts; F and G are the others
    start: float
    length: float | None  # None if it still goes on at the reading


class Plan(NamedTuple):
    """One incident.

    `way` is how the work runs: under `hustings run`, with `--schedule`, or under `--standby` as
    plain work or as a job. `clock_ahead` is the error of a wrong clock, if a fault sets one. With
    `deploys`, a rolling restart follows the faults.
    """

    way: str
    reports_progress: bool
    has_timeout: bool
    faults: list[Fault]
    clock_ahead: int
    deploys: bool


def draw(seed: int, number: int) -> Plan:
    rng = random.Random(f"{seed} {number}")
    way = rng.choice(["run", "run", "standby", "standby", *SCHEDULED])
    reports_progress = rng.random() < 0.6
    has_timeout = (reports_progress or way in SCHEDULED) and rng.random() < 0.7
    kinds = possible_kinds(way, has_timeout)

    faults: list[Fault] = []
    start = 0.0
    for _ in range(rng.randint(1, 3)):
        # One wrong clock leaves a majority that knows the time. It would pause a scheduled job.
        is_clock_free = way not in SCHEDULED and not any(it.kind in CLOCKS for it in faults)
        kind = rng.choice([*kinds, *CLOCKS * 2] if faults and is_clock_free else kinds)
        length = rng.uniform(7, 15)
        goes_on = rng.random() < 0.2
        targets = draw_targets(rng, kind, is_first=not faults)
        faults.append(Fault(kind, targets, start, None if goes_on else length))
        start += rng.uniform(0, length / 2)

    # The error is between 5 s and an hour, on a logarithmic scale.
    clock_ahead = rng.choice([-1, 1]) * round(5 * 720 ** rng.random())
    deploys = all(it.length for it in faults) and rng.random() < 0.35
    return Plan(way, reports_progress, has_timeout, faults, clock_ahead, deploys)


def possible_kinds(way: str, has_timeout: bool) -> list[str]:
    kinds = ["kill", "kill", "stop", "freeze", "freeze_host", "drain", "kill_leaders"]
    kinds += [*DISKS, *LINKS, *DATABASE * 2, "app_killed", "app_crashes"]
    if way in STANDBY:
        kinds += ["app_stopped", "app_stopped", "app_crashes"]
    if has_timeout:
        kinds += ["app_hangs", "app_hangs"]
    if has_timeout or way in STANDBY:
        kinds.append("app_frozen")
    return kinds


def draw_targets(rng: random.Random, kind: str, is_first: bool) -> str:
    """The first fault aims at the work, because an incident without an outage tests little."""
    if kind in CLOCKS:
        return rng.choice("LFG")
    if kind in ("kill_leaders", "app_frozen"):
        return "L"

    choices = ["L", "L", "LF"] if is_first else ["L", "L", "LF", "F", "G"]
    if kind in DATABASE or kind == "drain" or kind.startswith("app_"):
        return rng.choice(choices + ["FGL"] * 7)
    return rng.choice([*choices, "FG"])
