"""Draws an incident of the reference workload: a fault, an operator's vain attempt, and a repair.

A step is a method of `ServiceStage` with its arguments, and `|` separates alternatives. L is the
member that works first, F and G are the others, W works now, and * is all three. The views are read
after the fault's steps, and again after those of the repair.

The reference workload is service.py, and the *views* are `status`, `why` and the alerts. A *way* is
how the workload runs. The step `nightfall` waits until the nightly job starts, `daybreak` until it
succeeds, and `mend` removes the injected faults.
"""

import random
from typing import NamedTuple

JOBS = ("embedded", "python")
LOOPS = ("embedded_loop", "python_loop", "command")  # the consumer alone, as plain work
ALL = (*JOBS, *JOBS, *LOOPS)
# What an operator may try in vain before the repair. An empty string is no attempt.
MEDDLING = ("", "", "restart F", "restart G", "restart W", "operate transfer --now --to-member F")
ANY_ROLLOUT = "deploy F G L | deploy L F G | deploy F L G"


class Kind(NamedTuple):
    # What the work's log must show at the first reading: `lasting` or `past` harm. Or else the
    # fault takes out a `spare` member while the work goes on, `maybe` does harm, or is a harmless
    # `control`.
    effect: str
    causes: str  # any of them is right; `job_lost` also needs the reason after the colon
    fault: str
    repair: str = ""
    ways: tuple[str, ...] = JOBS
    setup: str = ""  # `at_most_once` and `short_night` for the nightly job, or `no_timeouts`
    culprits: str = "*"  # the members that the cause may name
    seen_by_peers: str = ""  # also right for a source that cannot have the culprit's records


class ServicePlan(NamedTuple):
    kind: str
    way: str
    has_timeouts: bool
    delay: float
    fault: list[str]
    repair: list[str]


# fmt: off
KINDS = {
    "clean_deploy": Kind("control", "planned", f"{ANY_ROLLOUT}; wait 6", ways=ALL),
    "deploy_at_night": Kind("control", "planned", "nightfall; restart L; deploy F G; wait 8"),
    "deploy_adds_job": Kind("control", "planned", f"add_job; {ANY_ROLLOUT}; wait 6"),
    "maintenance": Kind("control", "planned", "operate drain L; restart L; operate undrain L; wait 8", ways=ALL),

    # Work that stops without an error or a timeout.
    "swallows_errors": Kind("lasting", "work_silent", "fault consumer swallows *; wait 27", "mend", ALL, "no_timeouts"),
    "consumer_hangs": Kind("lasting", "work_silent", "fault consumer hangs L; wait 27", "mend; restart L | operate resign", ALL, "no_timeouts", "L"),
    "consumer_blocks": Kind("maybe", "work_silent work_stalled", "fault consumer blocks L; wait 27", "mend", ALL, "no_timeouts", "L"),
    "consumer_returns": Kind("lasting", "work_finished", "fault consumer returns L; wait 12", "mend; operate resign", ("embedded_loop", "command"), culprits="L"),
    "run_hangs": Kind("lasting", "work_stalled", "fault frequent hangs L; wait 20", "mend; job cancel frequent | operate resign | restart L", setup="no_timeouts", culprits="L"),

    # Lost and missed runs.
    "deploy_loses_run": Kind("past", "job_lost:planned_stop", "nightfall; restart L; wait 6", "job retry nightly --force", setup="at_most_once"),
    "loss_then_success": Kind("past", "job_lost:planned_stop", "nightfall; restart L | operate resign; daybreak; wait 3", setup="at_most_once short_night"),
    "crash_loses_run": Kind("past", "crash job_lost:crashed", "nightfall; crash L; wait 5; boot L; wait 5", "job retry nightly --force", setup="at_most_once", culprits="L"),
    "nightly_fails": Kind("past", "work_failed job_lost:failed", "fault nightly fails *; nightfall; wait 9", "mend; job retry nightly", setup="at_most_once"),
    "job_overruns": Kind("lasting", "job_lost:overrun", "fault frequent slow *; wait 18", "mend", setup="no_timeouts"),
    "job_fails": Kind("lasting", "work_failed", "fault frequent fails *; wait 14", "mend"),
    "database_down": Kind("lasting", "work_failed", "fault consumer,frequent,nightly fails *; wait 14", "mend", ALL),
    "slow_disks": Kind("past", "slow_disk", "slow_disks 5; wait 4"),

    # Mistakes in deploys and settings.
    "release_fails": Kind("lasting", "work_failed", "fault frequent fails F G; deploy F G; shut L; fault frequent fails L; boot L; wait 12", "mend"),
    "release_crashes": Kind("spare", "no_worker crash restart_loop", "shut F; fault boot dies F; boot F; wait 14", "mend; restart F", culprits="F"),
    "release_hangs": Kind("spare", "no_worker", "shut F; fault boot hangs F; boot F; wait 36", culprits="F"),
    "release_lacks_job": Kind("lasting", "job_undeclared", "drop_job F; restart F; operate transfer --now --to-member F; wait 36", "mend; restart F"),
    "timeout_too_short": Kind("lasting", "work_stalled work_failed", "shorten_timeout F; restart F; operate transfer --now --to-member F; wait 14", "mend; restart F"),
    "invalid_setting": Kind("spare", "start_failed misconfigured", "configure F DRAIN_LIMIT 30 | configure F EXPECT_MEMBERS 5 | configure F TLS missing; shut F; boot F; wait 12", "mend", culprits="F", seen_by_peers="planned"),
    "wrong_name": Kind("spare", "start_failed misconfigured", "configure F CLUSTER staging; shut F; boot F; wait 12", "mend", culprits="F", seen_by_peers="planned"),
    "port_in_use": Kind("spare", "start_failed", "shut F; occupy_port F; boot F; wait 12", "mend", culprits="F", seen_by_peers="planned"),
    "all_stopped_at_once": Kind("past", "planned no_quorum", "shut *; wait 9; boot *; wait 10", ways=ALL),
    "scaled_down": Kind("lasting", "no_quorum", "shut F G | shut L G; wait 14", "boot *", ALL),

    # An operator's own acts. A cancelled run is no incident.
    "all_drained": Kind("lasting", "drained", "drain F G L; wait 14", "undrain F; undrain G; undrain L", ALL),
    "run_cancelled": Kind("control", "cold_start", "nightfall; job cancel nightly; wait 9", "job retry nightly --force"),

    # Hosts.
    "dead_disk": Kind("spare", "failed_disk", "fault disk fail F; wait 12", "mend", culprits="F"),
    "deploy_on_dead_disk": Kind("lasting", "failed_disk no_quorum", "fault disk fail F; wait 5; shut L; wait 14", "mend; boot L"),
    "survivor_restarts": Kind("lasting", "no_quorum crash", "crash L G; wait 4; shut F; boot F; wait 4; shut F; boot F; wait 6", "boot *", ALL),
}
# fmt: on


def draw_service(rng: random.Random, name: str, way: str | None = None) -> ServicePlan:
    kind = KINDS[name]
    way = way or rng.choice(kind.ways)
    has_timeouts = "no_timeouts" not in kind.setup and rng.random() < 0.5

    # A restart beside a lost spare would be a second incident, with a cause of its own.
    meddling = rng.choice(MEDDLING) if kind.effect == "lasting" else ""
    repair = choose_steps(rng, f"{meddling}; {kind.repair}")
    fault = choose_steps(rng, kind.fault)
    return ServicePlan(name, way, has_timeouts, rng.uniform(0, 2), fault, repair)


def choose_steps(rng: random.Random, steps: str) -> list[str]:
    return [rng.choice(step.split(" | ")) for step in steps.split("; ") if step]
