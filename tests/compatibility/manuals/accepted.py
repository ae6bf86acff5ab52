"""The differences for the worse that are accepted in programs of 0.1.2. Later ones have none.

Two more are accepted, and need no rule:

- An awaited nested call on a Node pool joins its block only after a delay, because only time tells
  it from a call that nobody awaits. Times are not compared.
- Two jobs that lock rows before the fence can deadlock, in every release. The manual warns of it,
  and none of its programs does so.
"""

from __future__ import annotations

from judge import LOST_WRITE, RELEASED_STATUS, STATUS, STOPPED_SHORT, Difference

OLD_STATUS = (
    "An older `hustings status` fails on a new condition, even if that blocks no rollout. "
    "The upgrade notes say to upgrade the CLI first."
)
RESTART = (
    "A standby command that exits with 0 starts again unless its work has finished, because a "
    "recycled web server must. Only the new Node package can say that work aborted its own signal."
)
STALL = (
    "While a client is blocked, `hustings status` shows `work_stalled` and fails, because no work "
    "runs. Its probes pass, and nothing pages."
)


def reason_to_accept(scenario: str, has_new_package: bool, difference: Difference) -> str | None:
    has_harmless_condition = difference.health.conditions and STATUS in difference.health.passing
    if difference.aspect == RELEASED_STATUS and has_harmless_condition:
        return OLD_STATUS

    is_stalled = scenario.endswith("-blocking-call") and difference.detail == "fails when blocked"
    if is_stalled and difference.aspect in (STATUS, RELEASED_STATUS):
        return STALL if difference.health.conditions == {"work_stalled"} else None

    is_restarted = scenario == "node-exits" or (scenario == "node-aborts" and not has_new_package)
    if is_restarted and follows_from_restarts(difference):
        return RESTART
    return None


def follows_from_restarts(difference: Difference) -> bool:
    return difference.aspect not in (STOPPED_SHORT, LOST_WRITE, "/ready", "/live")
