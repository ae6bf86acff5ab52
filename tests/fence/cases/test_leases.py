"""Tests the fence's check of the lease, and its stamps, with real members and the guide's rules."""

import contextlib
import os
import signal

import pytest
from database import wait_until
from processes import running_process
from test_cases import TOKENS
from test_members import command_of, each_program, member

NODE = """
const load = require("node:module").createRequire(`${process.env.CLIENTS}/node/package.json`);
const [{ Job, whileLeader }, { enter, transaction }, pg] = ["hustings", "hustings/fence", "pg"].map(load);
const db = new pg.Client(process.env.URL);
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
const insert = (lead, number) => db.query("INSERT INTO writes VALUES ($1, $2)", [lead.fence, number]);
const write = (lead, number, ms = 0) =>
  transaction(db, "orders", lead, () => (block(ms), insert(lead, number)), { waitMax: 60000 });
"""
PYTHON = """
import asyncio, os, signal, time, psycopg, hustings
from hustings import fence

db = psycopg.connect(os.environ["URL"], autocommit=True)

def write(lead, number, seconds=0):
    with fence.transaction(db, "orders", lead, wait_max=60):
        time.sleep(seconds)
        db.execute("INSERT INTO writes VALUES (%s, %s)", [lead.fence, number])
"""

# A single loop that enters, stops its own process if it is the first leader, and then writes.
PAUSING = {
    "app.py": PYTHON
    + """
async def work(lead):
    db.execute("SET search_path = " + os.environ["SEARCH_PATH"])
    fence.enter(db, "orders", lead)
    if "PAUSES" in os.environ:
        db.execute("UPDATE counter SET number = 1")
        os.kill(os.getpid(), signal.SIGSTOP)
    try:
        write(lead, 0)
    except fence.FenceRefused:
        os._exit(3)
    os._exit(0)

asyncio.run(hustings.while_leader(work))
""",
    "app.cjs": NODE
    + """
db.connect().then(() => whileLeader(async (lead) => {
  await db.query(`SET search_path = ${process.env.SEARCH_PATH}`);
  await enter(db, "orders", lead);
  if (process.env.PAUSES) {
    await db.query("UPDATE counter SET number = 1");
    process.kill(process.pid, "SIGSTOP");
  }
  process.exit(await write(lead, 0).then(() => 0, (error) => (error.code === "FENCE_REFUSED" ? 3 : 1)));
}));
""",
}
# A single loop that blocks its event loop beyond the lease, before and in a block, and writes as it stops.
BLOCKING = {
    "app.py": PYTHON
    + """
async def work(lead):
    fence.enter(db, "orders", lead)
    time.sleep(4)
    write(lead, 1)
    write(lead, 2, 4)
    await lead.sleep(1e9)
    write(lead, 3)

async def main():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    await hustings.while_leader(work)

asyncio.run(main())
""",
    "app.cjs": NODE
    + """
const closing = new AbortController();
process.on("SIGTERM", () => closing.abort());

db.connect().then(() => whileLeader(async (lead) => {
  await enter(db, "orders", lead);
  block(4000);
  await write(lead, 1);
  await write(lead, 2, 4000);
  await lead.sleep(Infinity);
  await write(lead, 3);
}, { signal: closing.signal })).then(() => db.end());
""",
}
# A job that stores each due time once. The slow step lets two replicas both find it missing.
BILLING = {
    "app.py": PYTHON
    + """
def bill(lead):
    due = int(lead.due.timestamp())
    fence.enter(db, "orders", lead)
    if not db.execute("SELECT FROM writes WHERE attempt = %s", [due]).rowcount:
        time.sleep(0.3)
        write(lead, due)

hustings.blocking.while_leader([hustings.Job("bill", bill, schedule="1s")])
""",
    "app.cjs": NODE
    + """
async function bill(lead) {
  const due = lead.due / 1000;
  await enter(db, "orders", lead);
  if ((await db.query("SELECT FROM writes WHERE attempt = $1", [due])).rowCount > 0) return;
  block(300);
  await write(lead, due);
}

db.connect().then(() => whileLeader([new Job("bill", bill, { schedule: "1s" })]));
""",
}
REFUSED = 3


@each_program
@pytest.mark.parametrize(
    ("old_path", "loss"),
    [
        ("public", "TRUNCATE raft_fence"),
        ("public", "UPDATE raft_fence SET newest = 1"),
        # Each leader has entered a fence of its own.
        ("tenant, public", "SELECT 'tenant.raft_fence'::regclass"),
    ],
)
def test_a_former_leader_is_refused_although_its_fence_lacks_the_newer_token(
    db, tmp_path, program, old_path, loss
):
    db.query("CREATE SCHEMA tenant AUTHORIZATION app", "admin")
    command, variables = command_of(db, tmp_path, program, PAUSING[program])
    sidecar = [os.environ["HUSTINGS_PROGRAM"], "run", "--single", "--data=data", "--socket=socket"]

    with contextlib.ExitStack() as stack:

        def start(command, **more):
            return stack.enter_context(running_process(command, cwd=tmp_path, env=variables | more))

        start([*sidecar, "--listen=127.0.0.1:0", "--work-timeout=2s"])
        old = start(command, HUSTINGS_SOCKET="socket", SEARCH_PATH=old_path, PAUSES="1")
        stack.callback(old.send_signal, signal.SIGCONT)
        wait_until("it has entered", lambda: db.query("SELECT number FROM counter") == [1])

        new = start(command, HUSTINGS_SOCKET="socket", SEARCH_PATH="public")
        wait_until("its successor has written", lambda: new.poll() == 0)
        written = db.query(TOKENS)
        db.query(loss)

        old.send_signal(signal.SIGCONT)
        wait_until("it has tried to write", lambda: old.poll() is not None)

    assert (old.returncode, db.query(TOKENS)) == (REFUSED, written)


@each_program
def test_a_leader_writes_although_it_blocks_its_event_loop_or_stops(db, tmp_path, program):
    with member(db, tmp_path, program, "--standby", sources=BLOCKING):
        wait_until("it has written twice", lambda: len(db.query(TOKENS)) >= 2)

    assert db.query("SELECT attempt FROM writes ORDER BY 1") == [1, 2, 3]


@each_program
def test_two_single_members_store_no_due_time_twice(db, tmp_path, program):
    def is_refused(name):
        return "was refused" in (tmp_path / name / "log").read_text()

    with (
        member(db, tmp_path / "a", program, "--standby", sources=BILLING),
        member(db, tmp_path / "b", program, "--standby", sources=BILLING),
    ):
        wait_until("six bills are stored", lambda: len(db.query(TOKENS)) >= 6)
        wait_until("they have met", lambda: is_refused("a") or is_refused("b"))

    assert db.query("SELECT attempt FROM writes GROUP BY 1 HAVING count(*) > 1") == []
