"""Runs a batch of trials at once: starts their groups, causes their faults, and watches."""

import os
import sched
import time
from collections.abc import Callable
from dataclasses import dataclass
from time import monotonic

from faults import FAULTS
from groups import Group, Groups
from load import Load, Meter
from outcomes import SILENCE, Incident, Outcome
from rivals import RENEWAL
from servers import Servers
from work import Step

START_MAX = 60.0
# Seconds of work before the first fault, and after the last recovery.
SETTLE, TAIL = 1.5, 1.5
# Seconds between two faults, so that a quick handover has the machine to itself.
SPACING = 0.06
# Seconds between two outages, so that their servers do not all start again at once.
OUTAGE_SPACING = 0.25
POLL = 0.2


@dataclass(frozen=True)
class Trial:
    system: str
    fault: str
    # When the fault begins, as a fraction of the interval between renewals.
    phase: float


@dataclass(frozen=True)
class Batch:
    outcomes: dict[Trial, Outcome]
    # From the first fault on.
    load: Load


def run_batch(trials: list[Trial], servers: Servers) -> Batch:
    starter = Groups(servers)
    groups = {
        trial: starter.start(
            trial.system,
            str(at),
            needs_own_servers=trial.fault == "outage",
            needs_proxies=trial.fault == "proxy",
        )
        for at, trial in enumerate(trials)
    }
    # The new data directories must not be written out during somebody's fsync.
    os.sync()
    limit = monotonic() + START_MAX
    wait_until(lambda: monotonic() > limit or all(group.log.last() for group in groups.values()))
    time.sleep(SETTLE)
    meter = Meter()
    incidents = cause_faults(groups)
    wait_until(lambda: all(is_over(incidents[trial], groups[trial]) for trial in trials))
    time.sleep(TAIL)
    ended, load = monotonic(), meter.read()
    outcomes = {
        trial: incidents[trial].outcome(groups[trial].log.steps(), ended) for trial in trials
    }
    return Batch(outcomes, load)


def cause_faults(groups: dict[Trial, Group]) -> dict[Trial, Incident]:
    incidents: dict[Trial, Incident] = {}
    scheduler = sched.scheduler(monotonic)

    def begin(trial: Trial) -> None:
        group, fault = groups[trial], FAULTS[trial.fault]
        before = current_step(trial, group)
        incidents[trial] = Incident(fault, monotonic(), before)
        fault.begin(group, before.candidate)
        if fault.end is not None:
            scheduler.enter(fault.lasts, 0, fault.end, (group, before.candidate))

    for trial, at in fault_times(groups).items():
        scheduler.enterabs(at, 0, begin, (trial,))
    scheduler.run()
    return incidents


def fault_times(groups: dict[Trial, Group]) -> dict[Trial, float]:
    """Gives each trial the first free moment at its phase. Renewals count from the first step."""
    firsts = {}
    for trial, group in groups.items():
        tenure = current_step(trial, group).tenure
        firsts[trial] = next(step.at for step in group.log.steps() if step.tenure == tenure)
    times: dict[Trial, float] = {}
    earliest = monotonic() + SPACING
    for trial, first in firsts.items():
        at = earliest + (first + trial.phase * RENEWAL - earliest) % RENEWAL
        while any(abs(at - taken) < spacing(trial, other) for other, taken in times.items()):
            at += RENEWAL
        times[trial] = at
    return times


def spacing(one: Trial, other: Trial) -> float:
    return OUTAGE_SPACING if one.fault == other.fault == "outage" else SPACING


def current_step(trial: Trial, group: Group) -> Step:
    now, step = monotonic(), group.log.last()
    if step is None or now - step.at > SILENCE:
        logs = group.servers[0].log_tail()
        raise SystemExit(f"nothing works before the fault of {trial}. Its servers logged:\n{logs}")
    return step


def is_over(incident: Incident, group: Group) -> bool:
    step = group.log.last()
    return monotonic() > incident.deadline or (step is not None and incident.is_recovery(step))


def wait_until(condition: Callable[[], bool]) -> None:
    while not condition():
        time.sleep(POLL)
