import contextlib

import pytest
from database import DIRECT, POOLED, start_database
from writer import DRIVERS, Writer

RESET = """SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app';
ALTER ROLE app RESET ALL;
DROP SCHEMA IF EXISTS tenant, app, "Other" CASCADE;
DROP TABLE IF EXISTS writes, counter, seen, raft_fence, raft_fence_group;
SET ROLE app;
CREATE TABLE writes (token int, attempt int);
CREATE TABLE counter AS SELECT 0 AS number"""


@pytest.fixture(scope="session")
def server():
    with start_database() as database:
        database.query("CREATE ROLE guest; GRANT guest TO app", "admin")
        yield database


@pytest.fixture
def db(server):
    server.query(RESET, "admin")
    return server


@pytest.fixture(params=DRIVERS)
def driver(request):
    return request.param


@pytest.fixture(params=[DIRECT, POOLED], ids=["direct", "pooled"])
def start(request, db):
    """Starts a writer. The first also starts PgBouncer, which then has the role's settings."""
    writers = []
    with contextlib.ExitStack() as stack:

        def start(driver, token, **cluster):
            if request.param == POOLED and not writers:
                stack.enter_context(db.pooler())
            writers.append(Writer(driver, db.url(request.param), token, **cluster))
            stack.callback(writers[-1].close)
            return writers[-1]

        yield start
