"""Tests the Python and Node fences under a real `hustings run`.

The member gives the fence its token and its cluster's identity. The fence reports back the database
sessions that may block a job, and the member names them in its status when the job fails.
"""

import contextlib
import os
import sys

import pytest
from database import PATIENCE, wait_until
from processes import fetch, reserved_port, running_process
from writer import HERE

CLIENTS = HERE.parents[2] / "clients"
# The fence reports a session as a blocker only if its transaction is older than `wait_max`. This
# statement waits out the default, which is 2 s.
AGE_TRANSACTION = "SELECT pg_sleep(2)"
# Each program enters the fence, and then updates a row outside any fenced transaction. The fence's
# time limits do not apply there, so a row lock blocks the update until another timeout ends it.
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
def member(db, folder, program, *flags, has_witness=False):
    """Runs a member, single by default. Yields a function that returns the text of its status."""
    folder.mkdir()
    (folder / program).write_text(PROGRAMS[program])
    interpreter = sys.executable if program.endswith(".py") else "node"
    variables = {**os.environ, "URL": db.url(), "PYTHONPATH": str(CLIENTS / "python/src")}

    with contextlib.ExitStack() as stack:
        port, other = (stack.enter_context(reserved_port()) for _ in range(2))
        log = stack.enter_context((folder / "log").open("w"))

        def run(*arguments):
            command = [os.environ["HUSTINGS_PROGRAM"], "run", "--drain-limit=1s", *arguments]
            stack.enter_context(running_process(command, cwd=folder, env=variables, stderr=log))

        cluster = ["--single", f"--listen=127.0.0.1:{port}"]
        if has_witness:
            cluster = [f"--peer=a=127.0.0.1:{port}", f"--peer=w=127.0.0.1:{other}"]
            run(*cluster, "--id=w", "--data=witness", "--witness")
        run(*cluster, "--id=a", "--data=data", *flags, "--", interpreter, program)
        yield lambda: (fetch(f"http://127.0.0.1:{port}/status", PATIENCE) or b"").decode()


@each_program
# With --standby the program declares its job over a socket. With --schedule the member starts the
# program for each run, and passes the token in its environment.
@pytest.mark.parametrize("run_mode", ["--standby", "--schedule=1s"])
def test_a_second_cluster_is_refused_for_the_first_one_s_token(db, tmp_path, program, run_mode):
    with member(db, tmp_path / "blue", program, run_mode, has_witness=True):
        wait_until("blue writes", lambda: db.query("SELECT number FROM counter") != [0])
    stamp = "WHERE resource = 'hustings.bootstrap/orders'"
    [blue] = db.query(f"SELECT group_key & 4294967295 FROM raft_fence_group {stamp}")

    def is_green_refused():
        # Green may begin with a higher token than blue had. Blue is then given that one too.
        db.query(f"UPDATE raft_fence_group SET group_key = group_key >> 32 << 32 | {blue} {stamp}")
        return "cluster of the same name" in (tmp_path / "green/log").read_text()

    # Green has the same name but a new data directory, so its tokens also begin at 1. Only the
    # cluster's identity lets the fence tell it from blue.
    with member(db, tmp_path / "green", program, run_mode, has_witness=True):
        wait_until("green is refused", is_green_refused)


@each_program
@pytest.mark.parametrize("run_mode", ["--standby", "--schedule=1s"])
def test_a_single_member_writes_after_its_data_is_wiped(db, tmp_path, program, run_mode):
    for start in ("first", "wiped"):
        db.query("UPDATE counter SET number = 0")
        with member(db, tmp_path / start, program, run_mode):
            wait_until("it writes", lambda: db.query("SELECT number FROM counter") != [0])

        assert "was refused" not in (tmp_path / start / "log").read_text()


@each_program
def test_a_job_s_timeout_names_each_session_that_may_block_it(db, tmp_path, program):
    with db.connect() as other, db.connect() as frozen:
        other.execute("BEGIN; INSERT INTO writes VALUES (0, 0)")
        frozen.execute(f"BEGIN; UPDATE counter SET number = 1; {AGE_TRANSACTION}")

        with member(db, tmp_path / "a", program, "--standby") as status:
            wait_until("it is named", lambda: f"session {frozen.info.backend_pid} " in status())
            # Two sessions hold old locks, and the job's timeout does not show which one blocked it.
            # Advice to end a session could therefore hit the innocent one.
            assert "pg_terminate_backend" not in status()


@each_program
@pytest.mark.parametrize("limit", ["the job's", "statement_timeout", "lock_timeout"])
def test_a_job_s_failure_names_the_session_that_blocks_it(db, tmp_path, program, limit):
    with db.connect() as frozen, frozen.transaction():
        frozen.execute("UPDATE counter SET number = 1")
        frozen.execute(AGE_TRANSACTION)
        if limit != "the job's":
            db.query(f"ALTER ROLE app SET {limit} = '500ms'")

        with member(db, tmp_path / "a", program, "--standby") as status:
            # Only one session holds old locks, so the status can say which one to end.
            remedy = f"pg_terminate_backend({frozen.info.backend_pid})"
            wait_until("the status names it", lambda: remedy in status())
