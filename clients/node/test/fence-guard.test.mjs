// No write through the pool gets out of a fenced block, on a real PostgreSQL. clients/orms has the ORMs.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { getEventListeners, once } from "node:events";
import { test } from "node:test";

import { enter, transaction } from "hustings/fence";
import pg from "pg";

import { leadershipOf } from "../dist/leadership.js";
import { leaseOf } from "./leases.mjs";
import { startPostgres } from "./postgres.mjs";

const SERVER = startPostgres();
const PATIENT = { waitMax: 600_000 };
const REFUSED = { code: "25006", message: /only to read/ };
const WRITE = "INSERT INTO orders VALUES (9)";

const add = (db, number) => db.query("INSERT INTO orders VALUES ($1)", [number]);
/** Runs at its `then`, as the builders of ORMs do. */
const lazy = (db, number) => ({ then: (resolve, reject) => add(db, number).then(resolve, reject) });

async function database(t, options = {}) {
  const pool = new pg.Pool({ ...SERVER, ...options });
  const lease = leaseOf(1);
  const lead = leadershipOf(lease);
  // The fence has not seen the pool yet.
  const early = await pool.connect();
  await early.query("DROP TABLE IF EXISTS orders; CREATE TABLE orders (number INT)");
  await enter(pool, "orders", lead, PATIENT);
  t.after(() => (early.release(), pool.end()));

  return {
    pool,
    early,
    lease,
    lead,
    fenced: (body, db = pool) => transaction(db, "orders", lead, body, PATIENT),
    committed: async () => (await pool.query({ text: "SELECT * FROM orders ORDER BY 1", rowMode: "array" })).rows.flat(),
  };
}

async function runAll(pool, statements) {
  const client = await pool.connect();
  try {
    for (const statement of statements) await client.query(statement);
  } finally {
    client.release(true);
  }
}

/** Calls `query` with a callback, and resolves to the result of `next`, which that callback calls. */
function chained(db, next) {
  return new Promise((resolve) => db.query("SELECT 1", () => resolve(next())));
}

test("a lazy query that the block returns runs inside the block", async (t) => {
  const { pool, fenced, committed } = await database(t);

  await assert.rejects(fenced(() => lazy(pool, 9)), REFUSED);
  await fenced((client) => lazy(client, 1));

  assert.deepEqual(await committed(), [1]);
});

test("a lazy query inside the result fails the block, and other results pass", async (t) => {
  const { pool, fenced, committed } = await database(t);

  for (const pack of [(it) => [it], (it) => ({ all: [{ it }] }), (it) => new Map([[1, new Set([it])]])]) {
    await assert.rejects(fenced((client) => add(client, 8).then(() => pack(lazy(pool, 9)))), TypeError);
  }

  const result = { rows: [{ then: "text" }], later: Promise.resolve(), get unread() { return assert.fail(); } };
  result.itself = result;
  assert.equal(await fenced((client) => add(client, 1).then(() => result)), result);
  assert.deepEqual(await committed(), [1]);
});

test("a write that the block has not awaited is refused, even if its connection comes after the commit", async (t) => {
  const { pool, fenced, committed } = await database(t, { max: 2 });
  const ticks = async () => { for (let tick = 0; tick < 50; tick++) await null; };

  for (const write of [() => add(pool, 9), () => runAll(pool, [WRITE]), () => ticks().then(() => add(pool, 9))]) {
    let refused;
    await fenced(() => void (refused = assert.rejects(write(), REFUSED)));
    await refused;
  }

  await add(pool, 1);
  assert.deepEqual(await committed(), [1]);
});

test("no statement makes a second connection writable", async (t) => {
  const { pool, fenced, committed } = await database(t);

  for (const before of [
    ["BEGIN"],
    ["BEGIN READ WRITE"],
    ["START TRANSACTION", "SET TRANSACTION READ WRITE"],
    ["BEGIN", "SET transaction_read_only = off"],
    ["SET default_transaction_read_only = off"],
    ["COMMIT"],
    ["/* traced */ COMMIT"],
    ["SELECT 1", "ROLLBACK"],
    ["BEGIN", "SELECT 1", "COMMIT AND CHAIN"],
    ["BEGIN", "SAVEPOINT own", "SELECT 1", "ROLLBACK TO own"],
    ["BEGIN", "SAVEPOINT own", "SELECT 1", "RELEASE own"],
  ]) {
    const statements = [...before, WRITE, "COMMIT"];
    for (const script of [statements, [statements.join("; ")], [statements.join("; -- next\n")]]) {
      await assert.rejects(fenced(() => runAll(pool, script)), { code: /^(25006|25001|42601)$/ }, String(script));
    }
  }
  await assert.rejects(fenced(() => pool.query({ text: `COMMIT; ${WRITE}` })), /only to read/);

  assert.deepEqual(await committed(), []);
});

test("a block reads through a second connection, also in a transaction of its own", async (t) => {
  const { pool, fenced, committed } = await database(t, { max: 3 });

  await fenced(async (client) => {
    await runAll(pool, ["SELECT 1; SELECT CASE WHEN true THEN 1 END", "SELECT '; commit'"]);

    const other = await pool.connect();
    await other.query("BEGIN ISOLATION LEVEL REPEATABLE READ");
    await other.query("SET LOCAL application_name = 'report'");
    const { rows } = await other.query("SELECT current_setting('transaction_isolation') AS level, current_setting('application_name') AS name");
    assert.deepEqual(rows, [{ level: "repeatable read", name: "report" }]);
    await other.query("COMMIT");
    other.release();

    await add(client, 1);
  });

  await Promise.all([add(pool, 2), add(pool, 3)]);
  assert.deepEqual(await committed(), [1, 2, 3]);
});

test("a connection that was checked out earlier only reads in the block, and keeps its transaction", async (t) => {
  const { early, fenced, committed } = await database(t);
  await assert.rejects(fenced(() => add(early, 9)), REFUSED);

  for (const [number, end] of [[8, "ROLLBACK"], [1, "COMMIT"]]) {
    await early.query("BEGIN");
    await add(early, number);
    assert.equal((await fenced(() => early.query("TABLE orders"))).rowCount, 1);
    await add(early, number);
    await early.query(end);
  }

  assert.deepEqual(await committed(), [1, 1]);
});

test("a request writes on a connection through which a block is reading", async (t) => {
  const { early, fenced, committed } = await database(t);
  const request = AsyncLocalStorage.bind(() => add(early, 1));

  await fenced(() => Promise.all([early.query("SELECT 1"), request(), assert.rejects(add(early, 9), REFUSED)]));

  assert.deepEqual(await committed(), [1]);
});

test("a block on a checked-out connection guards that connection's pool", async (t) => {
  const { pool, early, fenced, committed } = await database(t);

  await assert.rejects(fenced(() => add(pool, 9), early), REFUSED);
  await fenced(() => add(early, 1), early);

  assert.deepEqual(await committed(), [1]);
});

test("a connection that a block has checked out may hold another fence", async (t) => {
  const { pool, lead, fenced, committed } = await database(t);

  await fenced(async () => {
    const other = await pool.connect();
    await enter(other, "audit", lead, PATIENT);
    await transaction(other, "audit", lead, (client) => add(client, 1), PATIENT);
    other.release();
  });

  assert.deepEqual(await committed(), [1]);
});

test("the callbacks and events of a block's queries are inside the block", async (t) => {
  const { pool, fenced, committed } = await database(t);
  const write = () => add(pool, 9);
  const onRow = (db) => new Promise((resolve) => db.query(new pg.Query("SELECT 1")).on("row", () => resolve(write())));

  for (const body of [(client) => chained(client, write), () => chained(pool, write), onRow]) {
    await assert.rejects(fenced(body), REFUSED);
  }

  assert.deepEqual(await committed(), []);
});

test("the pool's listeners are outside a block that releases a connection", async (t) => {
  const { pool, fenced } = await database(t);
  const resets = [];

  await fenced(async () => {
    pool.once("release", (_, client) => resets.push(client.query("DISCARD ALL")));
    await pool.query("SELECT 1");
  });

  assert.equal((await resets[0]).command, "DISCARD");
});

test("a query object gets the refusal as an event", async (t) => {
  const { early, fenced, committed } = await database(t);

  const [error] = await fenced(() => once(early.query(new pg.Query(WRITE)), "error"));
  const lent = await fenced((client) => client);
  const [late] = await once(lent.query(new pg.Query(WRITE)), "error");

  assert.equal(error.code, "25006");
  assert.match(late.message, /has ended/);
  assert.deepEqual(await committed(), []);
});

test("a read that outlasts pg's query_timeout leaves no transaction in the pool", async (t) => {
  const { pool, fenced, committed } = await database(t, { max: 3 });

  await fenced(async () => {
    const other = await pool.connect();
    other.connectionParameters.query_timeout = 300;
    const ended = once(other, "end");
    await assert.rejects(other.query("SELECT pg_sleep(600)"), /timeout/);
    await ended;
    other.release();
  });

  await Promise.all([add(pool, 1), add(pool, 2)]);
  assert.deepEqual(await committed(), [1, 2]);
});

test("a write that a shared queue carries into a block is told the remedy, which works", async (t) => {
  const { pool, fenced, committed } = await database(t);
  const task = () => add(pool, 1);

  await assert.rejects(fenced(task), /queue.*AsyncLocalStorage\.bind/);
  await fenced(AsyncLocalStorage.bind(task));

  assert.deepEqual(await committed(), [1]);
});

test("calls that fail on a lost connection do not pile up listeners", async (t) => {
  const { early, fenced } = await database(t);
  const call = () => assert.rejects(fenced((client) => client.query("SELECT pg_terminate_backend(pg_backend_pid())"), early));

  await Promise.all(Array.from({ length: 20 }, call));

  assert.equal(early.listenerCount("error"), 1);
});

// Node walks a signal's listeners at each addition, so one for each call would take quadratic time.
test("calls that wait for the pool share one listener of their lease, and all end with it", async (t) => {
  const { pool, lease, lead } = await database(t, { max: 2 });
  const taken = await pool.connect();
  const call = (shared) => transaction(pool, "orders", lead, (client) => add(client, 9), { shared });
  const before = getEventListeners(lead.signal, "abort").length;

  const calls = Array.from({ length: 100 }, (_, index) => call(index % 2 === 0));
  const after = getEventListeners(lead.signal, "abort").length;
  lease.lose("it has lapsed");
  await Promise.all(calls.map((it) => assert.rejects(it, { code: "FENCE_REFUSED" })));
  taken.release();

  assert.equal(after, before);
});
