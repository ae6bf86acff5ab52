"""The site's jobs, as in docs/python.md and docs/fences.md."""

import os
from functools import partial
from urllib.request import urlopen

from django.db import connection, models

from hustings import Job, blocking, fence


class Effect(models.Model):  # type: ignore[misc]  # Django has no annotations.
    job = models.TextField()
    due = models.BigIntegerField()
    fence = models.BigIntegerField()
    release = models.TextField(default=os.environ["RELEASE"])

    class Meta:
        app_label = "shop"
        db_table = "effects"


def run_once(job: str, lead: blocking.Leadership) -> None:
    assert lead.due is not None
    due = int(lead.due.timestamp())

    fence.enter(connection, job, lead)
    if Effect.objects.filter(job=job, due=due).exists():
        return

    try:
        # Without a timeout, nothing can end this call.
        urlopen(f"{os.environ['UPSTREAM_URL']}/{job}/{due}/{lead.node}/{os.getpid()}").close()
        with fence.transaction(connection, job, lead):
            Effect.objects.create(job=job, due=due, fence=lead.fence)
    finally:
        print(f"ended {job} {due} in {os.getpid()}", flush=True)


jobs = [Job(job, partial(run_once, job), schedule="2s", timeout=4) for job in ("bill", "chat")]
