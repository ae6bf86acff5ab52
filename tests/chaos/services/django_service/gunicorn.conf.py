from typing import Any

import hustings


def post_worker_init(worker: Any) -> None:
    from scheduler import jobs

    worker.jobs = hustings.blocking.start(jobs)


def worker_exit(server: Any, worker: Any) -> None:
    if hasattr(worker, "jobs"):
        worker.jobs.stop()
