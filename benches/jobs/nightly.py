"""One replica with a nightly job and a continuous one, under hustings, APScheduler or DBOS.

The arguments are the system, PostgreSQL's port and the drain limit in seconds. The system
"baseline" is hustings from the checkout given with `--baseline`, which runs without `retry_for`.

SIGTERM lets the run end, and then exits. The signal is blocked before any thread starts, so all
threads inherit the mask, and it stays pending until the main thread takes it with `sigwait` or
`sigtimedwait`.
"""

import contextlib
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import psycopg

SYSTEM = sys.argv[1]
PORT, DRAIN_LIMIT = map(int, sys.argv[2:])
DATABASE = f"bench@127.0.0.1:{PORT}/postgres"
HOST = os.environ["JOBS_HOST"]
STEPS = 60
TICK = 0.05


def log(job: str, event: str) -> None:
    """Appends a line in the format of `Line` in tests/chaos/jobs/evidence.py.

    The columns are the time, the node and its clock offset (both in `HOST`), the process id, the
    job, the due time (always 0 here), the attempt (always 1) and the event.
    """
    with open("runs.txt", "a") as file:
        file.write(f"{time.time()} {HOST} {os.getpid()} {job} 0 1 {event}\n")


def await_due() -> datetime:
    """Reports that the replica has loaded. The due time is chosen once all have."""
    log("replica", "ready")
    while not Path("../due").exists():
        time.sleep(0.25)
    return datetime.fromtimestamp(int(Path("../due").read_text()), UTC)


def step() -> None:
    """Takes a second, and needs the database."""
    ends = time.monotonic() + 1
    with psycopg.connect(f"postgresql://{DATABASE}") as connection:
        connection.execute("SELECT 1")
    time.sleep(max(0, ends - time.monotonic()))
    log("nightly", "step")


def nightly(take_step: Callable[[], None] = step) -> None:
    log("nightly", "start")
    for _ in range(STEPS):
        take_step()
    log("nightly", "end")


def consume(sleep: Callable[[float], bool]) -> None:
    """`sleep` returns False once the job should stop."""
    while sleep(TICK):
        log("consumer", "step")


def run_hustings(**options: Any) -> None:
    from hustings import Job, blocking

    def run(lead: blocking.Leadership) -> None:
        def confirmed_step() -> None:
            lead.confirm()
            step()

        nightly(confirmed_step)

    # The run must start at an exact second, which a cron schedule cannot express. An interval is
    # due at each of its multiples since 1970, so an interval of a thousandth of the Unix due time
    # is due at that second. It is about three weeks long, and gets the same backoff as a daily job.
    interval = f"{await_due().timestamp():.0f}ms"
    jobs = [
        Job("nightly", run, schedule=interval, **options),
        Job("consumer", lambda lead: consume(lead.sleep)),
    ]
    with blocking.start(jobs):
        signal.sigwait([signal.SIGTERM])


def run_apscheduler() -> None:
    from apscheduler.jobstores.sqlalchemy import SQLAlchemyJobStore
    from apscheduler.schedulers.background import BackgroundScheduler

    def lead(lock: psycopg.Connection[Any], due: datetime) -> None:
        url = f"postgresql+psycopg://{DATABASE}"
        store = SQLAlchemyJobStore(url, engine_options={"pool_pre_ping": True})
        scheduler = BackgroundScheduler(jobstores={"default": store}, timezone="UTC")
        scheduler.start()
        if scheduler.get_job("nightly") is None:
            daily = {"hour": due.hour, "minute": due.minute, "second": due.second}
            scheduler.add_job(nightly, "cron", id="nightly", misfire_grace_time=None, **daily)

        # The consumer goes on while the shutdown waits for the run.
        stop = threading.Event()
        consumer = threading.Thread(target=consume, args=[lambda seconds: not stop.wait(seconds)])
        consumer.start()
        try:
            while not signal.sigtimedwait([signal.SIGTERM], 1):
                lock.execute("SELECT 1")
        finally:
            scheduler.shutdown(wait=True)
            stop.set()
            consumer.join()

    # A replica that waits for the lock has no run to finish, so it unblocks SIGTERM and exits in
    # this handler. Once it has the lock, it blocks the signal again, and `lead` polls for it.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    due = await_due()
    while True:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
        with (
            contextlib.suppress(psycopg.OperationalError),
            psycopg.connect(f"postgresql://{DATABASE}", autocommit=True) as lock,
        ):
            lock.execute("SELECT pg_advisory_lock(1)")
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
            return lead(lock, due)
        time.sleep(1)


def run_dbos() -> None:
    from dbos import DBOS

    DBOS(
        config={
            "name": "bench",
            "system_database_url": f"postgresql://{DATABASE}",
            # A restarted replica recovers the workflows of its id and version.
            "executor_id": HOST.split()[0],
            "application_version": "1",
            # The schedule is new, and would otherwise be found only after 30 s.
            "scheduler_polling_interval_sec": 2,
        }
    )
    # The default backoff doubles from 1 s, so these attempts last about an hour.
    durable_step = DBOS.step(retries_allowed=True, max_attempts=13)(step)

    def run(due: datetime, context: None) -> None:
        nightly(durable_step)

    workflow = DBOS.workflow()(run)
    DBOS.launch()

    due = await_due()
    schedule = {
        "schedule_name": "nightly",
        "workflow_fn": workflow,
        "schedule": f"{due.second} {due.minute} {due.hour} * * *",
        "context": None,
        "automatic_backfill": True,
    }
    DBOS.apply_schedules([schedule])

    signal.sigwait([signal.SIGTERM])
    DBOS.destroy(workflow_completion_timeout_sec=DRAIN_LIMIT)


if __name__ == "__main__":
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    if SYSTEM == "hustings":
        run_hustings(retry_for="1h")
    else:
        {"baseline": run_hustings, "APScheduler": run_apscheduler, "DBOS": run_dbos}[SYSTEM]()
