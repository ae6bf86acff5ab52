// A fenced block's use of its pool and of its client, on a real PostgreSQL.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setImmediate, setTimeout as delay } from "node:timers/promises";

import { enter, transaction } from "hustings/fence";
import pg from "pg";

import { leadershipOf } from "../dist/leadership.js";
import { Attempt } from "../dist/lease.js";
import { leader, leaseOf } from "./leases.mjs";
import { startPostgres } from "./postgres.mjs";

const SERVER = startPostgres();
/** With it, no limit ends a block. */
const PATIENT = { waitMax: 600_000 };
const ONLY_READS = /only to read/;

const add = (number) => (db) => db.query("INSERT INTO orders VALUES ($1)", [number]);

function decline() {
  throw new RangeError("declined");
}

function gate() {
  let open;
  const opened = new Promise((resolve) => (open = resolve));
  return { open, opened };
}

/** The test fails if anything is logged. */
async function database(t, options = {}) {
  const pool = new pg.Pool({ ...SERVER, ...options });
  const lead = leader(1);
  await pool.query("DROP TABLE IF EXISTS orders; CREATE TABLE orders (number INT)");
  await enter(pool, "orders", lead, PATIENT);

  const logs = ["warn", "error"].map((level) => t.mock.method(globalThis.console, level, () => {}).mock);
  t.after(async () => {
    await pool.end();
    assert.deepEqual(logs.flatMap(({ calls }) => calls.map((call) => call.arguments)), []);
  });
  return {
    pool,
    lead,
    fenced: (db, body, limits = PATIENT) => transaction(db, "orders", lead, body, limits),
    committed: async () => (await pool.query({ text: "SELECT * FROM orders ORDER BY 1", rowMode: "array" })).rows.flat(),
  };
}

test("a call that names another resource commits alone", async (t) => {
  const { pool, lead, fenced, committed } = await database(t);
  await enter(pool, "audit", lead, PATIENT);

  await assert.rejects(fenced(pool, () => transaction(pool, "audit", lead, add(1), PATIENT).then(decline)), RangeError);

  assert.deepEqual(await committed(), [1]);
});

test("a call with the block's client shares its commit and its rollback", async (t) => {
  const { pool, fenced, committed } = await database(t);

  await assert.rejects(fenced(pool, (client) => fenced(client, add(1)).then(decline)), RangeError);
  await fenced(pool, (client) => fenced(client, add(2)));

  assert.deepEqual(await committed(), [2]);
});

for (const shared of [false, true]) {
  for (const max of [1, 10]) {
    test(`a call on the pool that its block does not await commits alone (shared: ${shared}, pool of ${max})`, async (t) => {
      const { pool, fenced, committed } = await database(t, { max });
      const limits = { ...PATIENT, shared };
      const calls = [];

      const outer = fenced(pool, async (client) => {
        calls.push(fenced(pool, add(1), limits));
        await setImmediate();
        calls.push(fenced(pool, add(2), limits));
        await add(9)(client);
        decline();
      }, limits);

      await assert.rejects(outer, RangeError);
      await Promise.all(calls);
      assert.deepEqual(await committed(), [1, 2]);
    });
  }

  test(`a call on the pool that its block awaits fails with it (shared: ${shared})`, async (t) => {
    const { pool, fenced, committed } = await database(t);
    const wrapped = () => new Proxy({}, { get: (_, name) => (typeof pool[name] === "function" ? pool[name].bind(pool) : pool[name]) });

    for (const db of [() => pool, wrapped]) {
      const body = (client) => Promise.all([add(1)(client), fenced(db(), add(2), { ...PATIENT, shared })]);
      await assert.rejects(fenced(db(), body, { waitMax: 2000, shared }), /waited in vain.* transaction\(client/);
    }

    assert.deepEqual(await committed(), []);
  });

  test(`a block that goes on querying after its end commits nothing (shared: ${shared})`, async (t) => {
    const { pool, fenced, committed } = await database(t);
    const limits = { ...PATIENT, shared };
    const twice = (write) => (client) => void write(client, 1).then(() => write(client, 2)).catch(() => undefined);
    const query = (client, number) => add(number)(client);
    const nest = (client, number) => fenced(client, add(number), limits);

    for (const body of [twice(query), twice(nest), (client) => fenced(client, twice(query), limits).catch(() => undefined)]) {
      await assert.rejects(fenced(pool, body, limits), /has ended\. Await each query/);
    }
    await fenced(pool, (client) => void add(3)(client), limits);

    assert.deepEqual(await committed(), [3]);
  });
}

test("a call on the pool keeps its row, however long its failing block is idle", async (t) => {
  const { pool, fenced, committed } = await database(t);
  let call;

  // The block is idle for over half of its limit.
  const outer = fenced(pool, () => ((call = fenced(pool, add(1))), delay(1700).then(decline)), {});

  await assert.rejects(outer, RangeError);
  await call;
  assert.deepEqual(await committed(), [1]);
});

test("a call on the pool does not wait for ever for a block that is never idle", async (t) => {
  const { pool, fenced, committed } = await database(t);

  const outer = fenced(pool, () => fenced(pool, add(1), { waitMax: 50 }));

  await assert.rejects(outer, /waited in vain/);
  assert.deepEqual(await committed(), []);
});

test("a late query of a nested block fails the outer one, unless its block was undone", async (t) => {
  const { pool, fenced, committed } = await database(t);

  const afterEnd = (end) => async (client) => {
    let lent;
    await fenced(client, (inner) => add(9)((lent = inner)).then(end)).catch(() => undefined);
    await assert.rejects(add(9)(lent), /has ended/);
  };
  await assert.rejects(fenced(pool, afterEnd(() => undefined)), /has ended/);
  await fenced(pool, (client) => afterEnd(decline)(client).then(() => add(1)(client)));

  assert.deepEqual(await committed(), [1]);
});

test("a release of the block's client does not hand its transaction to a request", async (t) => {
  const { pool, fenced, committed } = await database(t);
  const released = gate();
  const request = released.opened.then(() => add(1)(pool));

  const outer = fenced(pool, async (client) => {
    await add(9)(client);
    client.release();
    released.open();
    await request;
    decline();
  });

  await assert.rejects(outer, RangeError);
  assert.deepEqual(await committed(), [1]);
  assert.equal(pool.idleCount, pool.totalCount);
});

test("a block cannot write through its pool", async (t) => {
  const { pool, fenced, committed } = await database(t);

  await assert.rejects(fenced(pool, (client) => add(8)(client).then(() => add(9)(pool))), { code: "25006", message: ONLY_READS });

  assert.deepEqual(await committed(), []);
});

test("a block reads and notifies through its pool, and writes through a second one", async (t) => {
  const { pool, fenced, committed } = await database(t, { max: 2 });
  const second = new pg.Client(SERVER);
  await second.connect();
  t.after(() => second.end());
  await second.query("LISTEN orders");

  await fenced(pool, async (client) => {
    await add(1)(second);
    await Promise.all([once(second, "notification"), pool.query("NOTIFY orders")]);
    const { rows } = await pool.query("SELECT number + 1 AS next FROM orders");
    await add(rows[0].next)(client);
  });

  // Both connections of the pool can write again.
  await Promise.all([add(3)(pool), add(4)(pool)]);
  assert.deepEqual(await committed(), [1, 2, 3, 4]);
});

test("a read through the pool that loses its connection fails, and leaks none", async (t) => {
  const { pool, fenced } = await database(t, { max: 2 });

  await fenced(pool, async () => {
    await assert.rejects(pool.query("SELECT pg_terminate_backend(pg_backend_pid())"), { code: "57P01" });
    await pool.query("SELECT 1");
  });
});

test("requests beside a block write through the pool", async (t) => {
  const { pool, lead, fenced, committed } = await database(t, { max: 2 });

  /** Writes from outside a block once that has run `body`. The second write starts in a callback of the first. */
  function writeBeside(body) {
    const block = gate();
    const write = () => new Promise((resolve) => pool.query("SELECT 1", () => resolve(add(1)(pool))));
    const writes = block.opened.then(() => Promise.all([write(), write()]));
    return fenced(pool, () => Promise.all([body(), block.open(), writes]));
  }

  // They get a connection that the block's read has opened, one of a nested block, and an idle one.
  await writeBeside(() => pool.query("SELECT 1"));
  await writeBeside(() => transaction(pool, "audit", lead, () => undefined, PATIENT));
  await writeBeside(() => undefined);

  const end = gate();
  const [afterwards] = await fenced(pool, () => [end.opened.then(() => add(1)(pool))]);
  end.open();
  await afterwards;
  assert.equal((await committed()).length, 7);
});

test("a call stops waiting for a full pool when its work is cancelled, and leaks no connection", async (t) => {
  const { pool } = await database(t, { max: 1 });
  const lease = leaseOf(1);
  const attempt = new Attempt(lease, { job: "a", attempt: 1 });
  const taken = await pool.connect();

  const calls = [lease, attempt].map(leadershipOf).flatMap((lead) => [enter(pool, "orders", lead), transaction(pool, "orders", lead, add(1))]);
  attempt.lose("it has timed out");
  lease.lose("it has lapsed");
  await Promise.all(calls.map((call) => assert.rejects(call, { code: "FENCE_REFUSED" })));

  taken.release();
  assert.equal((await pool.query("SELECT * FROM orders")).rowCount, 0);
});
