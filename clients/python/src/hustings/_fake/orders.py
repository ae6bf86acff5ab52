"""Applies an operator's order to the test double's model of a job."""

from datetime import UTC, datetime

from .._errors import RefusedError
from .._lease import rfc3339
from .jobs import FakeJob
from .run import Run
from .schedule import Cron, Period

ACTIONS = ("run", "retry", "pause", "resume", "cancel")


def check_arguments(action: str, due: datetime | None, force: bool) -> None:
    if action not in ACTIONS:
        raise ValueError(f"the action is {action!r}: pass one of {', '.join(ACTIONS)}")
    if due is not None and (not isinstance(due, datetime) or due.utcoffset() is None):
        raise TypeError(f"due is {due!r}: pass a datetime with a tzinfo")
    if due is not None and action not in ("retry", "cancel"):
        raise ValueError("only retry and cancel take a due time: leave it out")
    if force and action != "retry":
        raise ValueError("only retry takes force: leave it out")


def apply(job: FakeJob, action: str, due: float | None, force: bool, now: float) -> None:
    entry = job.entry
    job.skip_paused(now)

    if action in ("pause", "resume"):
        entry.is_paused = action == "pause"
    elif job.schedule is None:
        raise _refusal(job, "is continuous, and has no runs: use pause and resume")
    elif action == "cancel":
        _cancel(job, due)
    elif entry.ordered is not None:
        raise _refusal(job, "has an ordered run already: wait for it, or cancel it")
    elif action == "retry":
        entry.ordered = Run(_due_to_retry(job, due, force), ready_at=now)
    else:
        entry.last_extra_due = _unused_due(job.schedule, max(now, entry.last_extra_due + 0.001))
        entry.ordered = Run(entry.last_extra_due, ready_at=now)


def _cancel(job: FakeJob, due: float | None) -> None:
    runs = (job.active, job.next_run(), job.entry.scheduled, job.entry.ordered)
    run = next((it for it in runs if it and due in (None, it.due)), None)
    if run is None:
        named = "" if due is None else f" that was due {_text(due)}"
        raise _refusal(job, f"has no unfinished run{named}. To keep one from starting, use pause")
    if run.is_cancelled:
        raise _refusal(job, "has a run that is cancelled already: wait for it to end")

    run.is_cancelled = True
    if run is not job.active:
        job.close(run, has_succeeded=False)


def _due_to_retry(job: FakeJob, due: float | None, force: bool) -> float:
    lost = job.entry.lost
    named = "" if due is None else f" that was due {_text(due)}"
    if due is None:
        due = max(lost, default=None)

    if due is None or due not in lost:
        remedy = "A run that has succeeded or is still tried is not repeated: order an extra run"
        raise _refusal(job, f"has no recorded loss{named}. {remedy}")
    if lost[due] and not force:
        remedy = "the run may have done its work. Repeat it with force=True"
        raise _refusal(job, f"has an unknown outcome for {_text(due)}: {remedy}")
    return due


def _unused_due(schedule: Period | Cron, earliest: float) -> float:
    """Jobs key their writes on the due time, so an extra run must not share it with another."""
    ms = round(earliest * 1000)
    is_scheduled = schedule.after((ms - 1) / 1000) == ms / 1000
    return (ms + 1 if is_scheduled else ms) / 1000


def _refusal(job: FakeJob, problem: str) -> RefusedError:
    return RefusedError(f"job {job.name!r} {problem}")


def _text(due: float) -> str:
    return rfc3339(datetime.fromtimestamp(due, UTC))
