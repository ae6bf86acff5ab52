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
from writer import build_released_node_package, clients_of

COUNT = "SELECT number FROM counter"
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
    "app.cjs": """
const load = require("node:module").createRequire(`${process.env.CLIENTS}/node/package.json`);
const [{ Job, whileLeader }, { enter }, pg] = ["hustings", "hustings/fence", "pg"].map(load);
const pool = new pg.Pool({ connectionString: process.env.URL, allowExitOnIdle: true });

async function order(lead) {
  await enter(pool, "orders", lead);
  await pool.query("UPDATE counter SET number = number + 1");
}

const job = new Job("order", order, { schedule: "1s", timeout: 3000, attempts: 1 });
process.env.HUSTINGS_SOCKET ? whileLeader([job]) : order(undefined);
""",
}

each_program = pytest.mark.parametrize("program", PROGRAMS)


def command_of(db, folder, name, source, is_released=False):
    """Writes a program. Returns its command line, and its variables."""
    folder.mkdir(exist_ok=True)
    (folder / name).write_text(source)
    clients = clients_of(is_released)

    variables = {"URL": db.url(), "PYTHONPATH": clients / "python/src", "CLIENTS": clients}
    interpreter = sys.executable if name.endswith(".py") else "node"
    return [interpreter, name], {**os.environ, **variables}


@contextlib.contextmanager
def member(db, folder, program, *flags, sources=PROGRAMS, is_released=False, hustings=None):
    """Runs a single member, and then stops it as a deploy would.

    It yields a function that returns the text of its status. `is_released` selects the released
    packages, and `hustings` another program for the member.
    """
    command, variables = command_of(db, folder, program, sources[program], is_released)

    with reserved_port() as port, (folder / "log").open("w") as log:
        settings = ["--single", "--data=data", f"--listen=127.0.0.1:{port}", "--drain-limit=3s"]
        run = [hustings or os.environ["HUSTINGS_PROGRAM"], "run", *settings, *flags, "--", *command]
        with running_process(run, cwd=folder, env=variables, stderr=log) as process:
            yield lambda: (fetch(f"http://127.0.0.1:{port}/status", PATIENCE) or b"").decode()
            process.terminate()
            process.wait(PATIENCE)


def wait_for_a_write(db):
    before = db.query(COUNT)
    wait_until("it writes", lambda: db.query(COUNT) != before)


@each_program
# With --standby the program declares its job over a socket. With --schedule the member starts the
# program for each run, and passes the token in its environment.
@pytest.mark.parametrize("run_mode", ["--standby", "--schedule=1s"])
def test_a_second_single_member_is_refused_for_the_first_one_s_token(
    db, tmp_path, program, run_mode
):
    with member(db, tmp_path / "blue", program, run_mode):
        wait_for_a_write(db)
    stamp = "WHERE resource = 'hustings.bootstrap/orders'"
    [blue] = db.query(f"SELECT group_key & 4294967295 FROM raft_fence_group {stamp}")

    def is_green_refused():
        # Green may begin with a higher token than blue had. Blue is then given that one too.
        db.query(f"UPDATE raft_fence_group SET group_key = group_key >> 32 << 32 | {blue} {stamp}")
        return "cluster of the same name" in (tmp_path / "green/log").read_text()

    # Green has the same name but a new data directory, so its tokens also begin at 1. Only the
    # cluster's identity lets the fence tell it from blue.
    with member(db, tmp_path / "green", program, run_mode):
        wait_until("green is refused", is_green_refused)


@each_program
@pytest.mark.parametrize("run_mode", ["--standby", "--schedule=1s"])
def test_a_single_member_writes_after_a_restart_and_after_a_wipe(db, tmp_path, program, run_mode):
    for folder in ("first", "first"):
        with member(db, tmp_path / folder, program, run_mode):
            wait_for_a_write(db)
        assert "was refused" not in (tmp_path / folder / "log").read_text()

    # Each refusal raises the new member's token, until that is above the stored one.
    with member(db, tmp_path / "wiped", program, run_mode):
        wait_for_a_write(db)


@each_program
def test_a_released_single_member_is_upgraded_in_either_order(db, tmp_path, program):
    if "HUSTINGS_RELEASED" not in os.environ:
        pytest.skip("HUSTINGS_RELEASED must name the folder of the released program")
    old = os.path.join(os.environ["HUSTINGS_RELEASED"], "hustings")
    build_released_node_package()

    for hustings, is_released in [(old, True), (None, True), (None, False), (old, False)]:
        options = {"hustings": hustings, "is_released": is_released}
        with member(db, tmp_path, program, "--standby", **options):
            wait_for_a_write(db)
        assert "was refused" not in (tmp_path / "log").read_text()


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
