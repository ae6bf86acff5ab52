"""Work on a real PostgreSQL: busy queries are cancelled, and Django's connections are renewed."""

import asyncio
import sys
import time

import psycopg
import pytest
from support import Process
from test_jobs import start_async

from hustings.testing import FakeMember

pytestmark = pytest.mark.xdist_group("databases")

DJANGO = """
import asyncio, sys, threading, psycopg, hustings
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connections
from hustings.testing import FakeMember

options = psycopg.conninfo.conninfo_to_dict(sys.argv[1])
default = dict(ENGINE="django.db.backends.postgresql", NAME=options.pop("dbname"), OPTIONS=options)
settings.configure(DATABASES=dict(default=default))
admin = psycopg.connect(sys.argv[1], autocommit=True)
sessions = []

def query():
    with connections["default"].cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        sessions.append(cursor.connection)
        admin.execute("SELECT pg_terminate_backend(%s, 60000)", cursor.fetchone())

def work(lead):
    query()
    lead.sleep(3600)

async def work_async(lead):
    await sync_to_async(query)()
    await lead.sleep(3600)

with FakeMember(timeout=60) as member:
    threading.Thread(target=lambda: {start}, daemon=True).start()
    for _ in range(2):
        member.grant()
        member.advance(0)
        member.ask_to_stop()
assert member.failures == [] and len(sessions) == 2 and sessions[0].closed
"""


@pytest.mark.parametrize(
    "start",
    [
        "hustings.blocking.start(work)",
        "hustings.blocking.start([hustings.Job('a', work)])",
        "hustings.blocking.while_leader(work)",
        "asyncio.run(hustings.while_leader(work_async))",
        "asyncio.run(hustings.while_leader([hustings.Job('a', work_async)]))",
    ],
)
def test_djangos_dead_connection_is_closed_and_replaced(postgres, folder, start):
    command = [sys.executable, "-c", DJANGO.format(start=start), postgres]
    with Process(command, folder / "django.log") as program:
        assert program.child.wait() == 0


def test_busy_queries_end_in_whichever_turn_of_the_event_loop_the_lease_does(postgres, monkeypatch):
    monkeypatch.setattr("hustings._execution.CLEANUP_MIN", 0.02)

    def lose_after(turns, lead):
        # Each turn is long enough for a result to arrive.
        time.sleep(0.01)
        if turns:
            asyncio.get_running_loop().call_soon(lose_after, turns - 1, lead)
        else:
            lead._lease.lose()

    async def work(lead):
        async with await psycopg.AsyncConnection.connect(postgres, autocommit=True) as db:
            lose_after(lead.fence, lead)
            while True:
                await db.execute("SELECT pg_sleep(0.002)")

    with FakeMember(timeout=20) as member, start_async(work):
        # A grant waits for the end of the former work.
        for _ in range(8):
            member.grant()
