"""One replica of APScheduler or DBOS. Its jobs and its log are those of tests/chaos/jobs/worker.py.

The arguments are the system and PostgreSQL's port. SIGTERM lets its runs end, and then exits.
"""

import os
import signal
import sys
import time
from collections import deque
from datetime import datetime
from typing import Any

SYSTEM, PORT = sys.argv[1:]
DATABASE = f"bench@127.0.0.1:{PORT}/postgres"
HOST = os.environ["JOBS_HOST"]
SPECS = [spec.split(",") for spec in os.environ["JOBS"].split()]
PERIODS = {name: period for name, period, _, _ in SPECS}
LENGTHS = {name: int(length_ms) / 1000 for name, _, _, length_ms in SPECS}
# The default drain limit of hustings, in seconds.
DRAIN_LIMIT = 10

# APScheduler does not tell a job its due time, so its executor leaves that here.
due_times: dict[str, deque[datetime]] = {job: deque() for job in PERIODS}


def work(due: datetime, job: str) -> None:
    run = f"{HOST} {os.getpid()} {job} {due.isoformat()} 1"
    with open("runs.txt", "a", buffering=1) as log:
        log.write(f"{time.time()} {run} start\n")
        time.sleep(LENGTHS[job])
        log.write(f"{time.time()} {run} end\n")


def work_on_next(job: str) -> None:
    work(due_times[job].popleft(), job)


def run_apscheduler() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    import psycopg
    from apscheduler.executors.pool import ThreadPoolExecutor
    from apscheduler.jobstores.sqlalchemy import SQLAlchemyJobStore
    from apscheduler.schedulers.background import BackgroundScheduler

    class Executor(ThreadPoolExecutor):  # type: ignore[misc]
        def _do_submit_job(self, job: Any, run_times: list[datetime]) -> None:
            due_times[job.id].extend(run_times)
            super()._do_submit_job(job, run_times)

    scheduler = BackgroundScheduler(
        jobstores={"default": SQLAlchemyJobStore(f"postgresql+psycopg://{DATABASE}")},
        executors={"default": Executor()},
        job_defaults={"misfire_grace_time": None, "coalesce": False, "max_instances": 3},
        timezone="UTC",
    )

    with psycopg.connect(f"postgresql://{DATABASE}", autocommit=True) as lock:
        lock.execute("SELECT pg_advisory_lock(1)")
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        scheduler.start()

        # `replace_existing` would reset the stored due time, and skip the runs of a failover.
        for job, period in PERIODS.items():
            if scheduler.get_job(job) is None:
                scheduler.add_job(work_on_next, "cron", [job], id=job, second=f"*/{period}")

        while not signal.sigtimedwait([signal.SIGTERM], 1):
            lock.execute("SELECT 1")
        scheduler.shutdown(wait=True)


def run_dbos() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    from dbos import DBOS

    DBOS(
        config={
            "name": "bench",
            "system_database_url": f"postgresql://{DATABASE}",
            # A restarted replica recovers the workflows of its id and version.
            "executor_id": HOST.split()[0],
            "application_version": "1",
        }
    )
    step = DBOS.step()(work)

    def run(due: datetime, job: str) -> None:
        step(due, job)

    workflow = DBOS.workflow()(run)
    DBOS.launch()
    DBOS.register_queue("jobs", polling_interval_sec=0.1)
    DBOS.apply_schedules(
        [
            {
                "schedule_name": job,
                "workflow_fn": workflow,
                "schedule": f"*/{period} * * * * *",
                "context": job,
                "automatic_backfill": True,
                "queue_name": "jobs",
            }
            for job, period in PERIODS.items()
        ]
    )

    signal.sigwait([signal.SIGTERM])
    DBOS.destroy(workflow_completion_timeout_sec=DRAIN_LIMIT)


if __name__ == "__main__":
    {"APScheduler": run_apscheduler, "DBOS": run_dbos}[SYSTEM]()
