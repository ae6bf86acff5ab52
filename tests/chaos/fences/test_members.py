"""What the fence gets from a real member, and what it tells that member."""

import contextlib
import os
import sys

import pytest
from database import PATIENCE, wait_until
from processes import fetch, reserved_port, running_process
from writer import HERE

CLIENTS = HERE.parents[2] / "clients"
# Each enters the fence, and then changes a row outside a block.
PROGRAMS = {
    "app.py": """
import asyncio, os, psycopg, hustings

async def order(lead):
    async with await psycopg.AsyncConnection.connect(os.environ["URL"], autocommit=True) as db:
        await hustings.fence.enter_async(db, "orders", lead)
        await db.execute("UPDATE counter SET number = number + 1")

job = hustings.Job("order", order, schedule="1s", timeout="3s", attempts=1)
asyncio.run(hustings.while_leader([job]) if "HUSTINGS_SOCKET" in os.environ else order(None))
""",
    "app.cjs": f"""
const load = require("node:module").createRequire("{CLIENTS}/node/package.json");
const [{{ Job, whileLeader }}, {{ enter }}, pg] = ["hustings", "hustings/fence", "pg"].map(load);
const pool = new pg.Pool({{ connectionString: process.env.URL, allowExitOnIdle: true }});

async function order(lead) {{
  await enter(pool, "orders", lead);
  await pool.query("UPDATE counter SET number = number + 1");
}}

const job = new Job("order", order, {{ schedule: "1s", timeout: 3000, attempts: 1 }});
process.env.HUSTINGS_SOCKET ? whileLeader([job]) : order(undefined);
""",
}

each_program = pytest.mark.parametrize("program", PROGRAMS)


@contextlib.contextmanager
def member(db, folder, program, *flags):
    """Runs a cluster of one member. Yields a function that returns the text of its status."""
    folder.mkdir()
    (folder / program).write_text(PROGRAMS[program])
    interpreter = sys.executable if program.endswith(".py") else "node"
    variables = {**os.environ, "URL": db.url(), "PYTHONPATH": str(CLIENTS / "python/src")}

    with reserved_port() as port, (folder / "log").open("w") as log:
        run = [os.environ["HUSTINGS_PROGRAM"], "run", "--single", "--data=data", "--drain-limit=1s"]
        command = [*run, f"--listen=127.0.0.1:{port}", *flags, "--", interpreter, program]
        with running_process(command, cwd=folder, env=variables, stderr=log):
            yield lambda: (fetch(f"http://127.0.0.1:{port}/status", PATIENCE) or b"").decode()


@each_program
@pytest.mark.parametrize("way_in", ["--standby", "--schedule=1s"])
def test_a_second_cluster_is_refused_for_the_first_one_s_token(db, tmp_path, program, way_in):
    with member(db, tmp_path / "blue", program, way_in):
        wait_until("blue writes", lambda: db.query("SELECT number FROM counter") != [0])
    assert db.query("SELECT newest FROM raft_fence") == [1]

    with member(db, tmp_path / "green", program, way_in):
        log = tmp_path / "green/log"
        wait_until("green is refused", lambda: "cluster of the same name" in log.read_text())


@each_program
def test_a_job_s_timeout_names_each_session_that_may_block_it(db, tmp_path, program):
    with db.connect() as other, db.connect() as frozen:
        other.execute("BEGIN; INSERT INTO writes VALUES (0, 0)")
        frozen.execute("BEGIN; UPDATE counter SET number = 1; SELECT pg_sleep(2)")

        with member(db, tmp_path / "a", program, "--standby") as status:
            wait_until("it is named", lambda: f"session {frozen.info.backend_pid} " in status())
            assert "pg_terminate_backend" not in status()


@each_program
@pytest.mark.parametrize("limit", ["the job's", "statement_timeout", "lock_timeout"])
def test_a_job_s_failure_names_the_session_that_blocks_it(db, tmp_path, program, limit):
    with db.connect() as frozen, frozen.transaction():
        frozen.execute("UPDATE counter SET number = 1")
        frozen.execute("SELECT pg_sleep(2)")
        if limit != "the job's":
            db.query(f"ALTER ROLE app SET {limit} = '500ms'")

        with member(db, tmp_path / "a", program, "--standby") as status:
            remedy = f"pg_terminate_backend({frozen.info.backend_pid})"
            wait_until("the status names it", lambda: remedy in status())
