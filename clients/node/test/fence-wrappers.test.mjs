// The fence tells a pool from a connection in any wrapper, or refuses the call.

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";

import { enter, transaction } from "hustings/fence";
import pg from "pg";

import { leader } from "./leases.mjs";
import { startPostgres } from "./postgres.mjs";

const SERVER = startPostgres();
const PATIENT = { waitMax: 60_000 };
const UNKNOWN = { name: "TypeError", message: /neither a pool nor a connection.* Pass the Pool/ };

const add = (db, number) => db.query("INSERT INTO orders VALUES ($1)", [number]);
const fenced = (db, fence, body, options) => transaction(db, "orders", leader(fence), body, { ...PATIENT, ...options });

const bound = (real) => (_, name) => (typeof real[name] === "function" ? real[name].bind(real) : real[name]);
const late = (real) => (_, name) => (typeof real[name] === "function" ? (...rest) => real[name](...rest) : real[name]);

/** Forwards `query`, `on`, `off` and the methods in `more`. */
function facade(real, ...more) {
  return Object.fromEntries(["query", "on", "off", ...more].map((name) => [name, (...rest) => real[name](...rest)]));
}

function withGetter(object, name, get) {
  return Object.defineProperty(object, name, { get, configurable: true });
}

/** Throws for a name that `real` lacks. */
function strict(real) {
  return new Proxy({}, { get: (_, name) => (name in real ? bound(real)(_, name) : assert.fail(`no ${String(name)}`)) });
}

/** Answers every name with a function, which it keeps, as automatic mocks do. */
function answeringAll(real) {
  return new Proxy({}, { get: (own, name) => (own[name] ??= (...rest) => real[name]?.(...rest)) });
}

/** Shows nothing of its pool: it has its own events, and returns only rows. */
class Repository extends EventEmitter {
  totalCount = 0;
  #pool;

  constructor(pool) {
    super();
    this.#pool = pool;
  }

  connect() {
    return this.#pool.connect();
  }

  async query(...rest) {
    await null;
    return (await this.#pool.query(...rest)).rows;
  }
}

async function database(t, Pool = pg.Pool) {
  const pool = new Pool(SERVER);
  const client = new pg.Client(SERVER);
  const observer = new pg.Pool(SERVER);
  await client.connect();
  const borrowed = await observer.connect();
  t.after(() => {
    borrowed.release();
    // Behind a Proxy that neither binds nor has a `set` trap, pg counts a lost client for ever, and awaits it.
    void pool.end();
    return Promise.all([client.end(), observer.end()]);
  });
  await observer.query("DROP SCHEMA public CASCADE; CREATE SCHEMA public; CREATE TABLE orders (number INT)");

  const { mock } = t.mock.method(globalThis.console, "warn", () => undefined);
  const warnings = () => mock.calls.map((call) => call.arguments[0]);
  const committed = async () => (await observer.query("SELECT number FROM orders ORDER BY 1")).rows.map((row) => row.number);
  return { pool, client, borrowed, observer, warnings, committed };
}

async function withConnection(pool, use) {
  const client = await pool.connect();
  return use(client).finally(() => client.release());
}

/** A request writes 1 while a block is open, which writes 9 and fails. */
async function failBesideRequest(db, pool, options) {
  let onOpen, onAnswer;
  const opened = new Promise((resolve) => (onOpen = resolve));
  const answered = new Promise((resolve) => (onAnswer = resolve));
  async function decline(client) {
    await add(client, 9);
    onOpen();
    await answered;
    throw new RangeError("declined");
  }

  const request = opened.then(() => add(pool, 1)).finally(onAnswer);
  await assert.rejects(fenced(db, 1, decline, options), RangeError);
  await request;
}

const pools = {
  "a Proxy with only get": (pool) => new Proxy({}, { get: (_, name) => pool[name] }),
  "a Proxy that binds methods": (pool) => new Proxy({}, { get: bound(pool) }),
  "a Proxy that makes a function for each read": (pool) => new Proxy({}, { get: late(pool) }),
  "a Proxy without a prototype": (pool) => new Proxy(Object.create(null), { get: bound(pool) }),
  "a Proxy with has": (pool) => new Proxy({}, { get: bound(pool), has: (_, name) => name in pool }),
  "a Proxy whose target is the pool": (pool) => new Proxy(pool, { get: late(pool) }),
  "a strict Proxy": strict,
  "a facade with totalCount": (pool) => withGetter(facade(pool, "connect"), "totalCount", () => pool.totalCount),
  "a frozen facade": (pool) => Object.freeze({ ...facade(pool, "connect"), totalCount: 0 }),
  "a mock whose totalCount is no number": (pool) => ({ ...facade(pool, "connect"), totalCount: undefined }),
  "a subclass": (pool) => pool,
  "a transparent Proxy": (pool) => new Proxy(pool, {}),
  "a facade without off": (pool) => ({ ...facade(pool, "connect"), totalCount: 0, off: undefined }),
  "a facade whose off returns nothing": (pool) => ({ ...facade(pool, "connect"), totalCount: 0, off: () => undefined }),
  "a facade of bound methods": (pool) => ({ totalCount: 0, on() {}, connect: pool.connect.bind(pool), query: pool.query.bind(pool) }),
  "a class with its own events": (pool) => new Repository(pool),
  "a facade that wraps its clients": (pool) => ({ ...facade(pool), totalCount: 0, connect: async () => facade(await pool.connect(), "release") }),
};

for (const [shape, wrap] of Object.entries(pools)) {
  test(`${shape} is a pool: requests keep their writes, and a former leader is refused`, async (t) => {
    const { pool, observer, committed } = await database(t, shape === "a subclass" ? class extends pg.Pool {} : pg.Pool);
    // The pool itself comes first, so the fence has already wrapped its `connect`.
    await enter(pool, "orders", leader(1), PATIENT);
    const db = wrap(pool);
    await enter(db, "orders", leader(1), PATIENT);

    for (const shared of [false, true]) await failBesideRequest(db, pool, { shared });
    assert.deepEqual(await committed(), [1, 1]);

    // The block's session is ended, as that of a frozen leader is. A pool would run the write on another connection.
    pool.on("error", () => undefined);
    const overtaken = fenced(db, 1, async (client) => {
      const { rows } = await client.query("SELECT pg_backend_pid() AS pid");
      await observer.query("SELECT pg_terminate_backend($1)", [rows[0].pid]);
      await enter(observer, "orders", leader(2), PATIENT);
      await add(client, 8);
    });
    await assert.rejects(overtaken);
    await assert.rejects(fenced(db, 1, (client) => add(client, 8)), { code: "FENCE_REFUSED" });
    await fenced(db, 2, (client) => add(client, 2));

    assert.deepEqual(await committed(), [1, 1, 2]);
  });

  for (const isWrapperPassed of [true, false]) {
    test(`a block on ${isWrapperPassed ? shape : `the pool behind ${shape}`} only reads through either`, async (t) => {
      const { pool, observer, committed, warnings } = await database(t);
      await enter(observer, "orders", leader(1), PATIENT);
      const wrapper = wrap(pool);
      const db = isWrapperPassed ? wrapper : pool;
      const earlier = warnings();

      for (const way of [wrapper, pool]) {
        await assert.rejects(fenced(db, 1, () => add(way, 9)), { code: "25006" });
        await assert.rejects(fenced(db, 1, () => withConnection(way, (other) => add(other, 9))), { code: "25006" });
        await fenced(db, 1, () => way.query("TABLE orders"));
        await failBesideRequest(db, way);
      }

      assert.deepEqual([await committed(), warnings()], [[1, 1], earlier]);
    });
  }
}

test("a wrapper that hides its pool for good gets one warning, and works", async (t) => {
  const { pool, observer, committed, warnings } = await database(t);
  await enter(observer, "orders", leader(1), PATIENT);
  async function connect() {
    const client = await pool.connect();
    return { ...facade(client), release: () => void Promise.resolve().then(() => client.release()) };
  }
  const db = { ...facade(pool), totalCount: 0, off: undefined, connect };
  const earlier = warnings().length;

  await Promise.all([1, 2].map((number) => fenced(db, 1, (client) => add(client, number))));

  assert.deepEqual([await committed(), warnings().length - earlier], [[1, 2], 1]);
});

const connections = {
  "a Client": ({ client }) => client,
  "a PoolClient": ({ borrowed }) => borrowed,
  "a Proxy of a Client": ({ client }) => new Proxy({}, { get: bound(client) }),
  "a Proxy of a PoolClient": ({ borrowed }) => new Proxy({}, { get: late(borrowed) }),
  "a strict Proxy of a Client": ({ client }) => strict(client),
  "a facade with release": ({ borrowed }) => facade(borrowed, "release"),
  "a facade with getTransactionStatus": ({ client }) => facade(client, "connect", "getTransactionStatus"),
  "a facade with processID": ({ client }) => withGetter(facade(client, "connect"), "processID", () => client.processID),
  "a facade with connectionParameters": ({ client }) => ({ ...facade(client, "connect"), connectionParameters: client.connectionParameters }),
};

const unknown = {
  "a facade": (real) => facade(real, "connect"),
  "a facade with connect and release": (real) => ({ ...facade(real, "connect"), release: (client) => client.release() }),
  "a Proxy that answers every name": answeringAll,
};

/** Uses every entry point on one connection, with a nested call, a request and a former leader. */
async function checkConnection(db, { pool, committed }) {
  await enter(db, "orders", leader(1), PATIENT);
  await failBesideRequest(db, pool);
  await fenced(db, 2, (client) => fenced(client, 2, (nested) => add(nested, 2)));
  await assert.rejects(fenced(db, 1, (client) => add(client, 8)), { code: "FENCE_REFUSED" });

  assert.deepEqual(await committed(), [1, 2]);
}

for (const [shape, wrap] of Object.entries(connections)) {
  test(`${shape} is a connection, and gets no warning`, async (t) => {
    const parts = await database(t);

    await checkConnection(wrap(parts), parts);

    assert.deepEqual(parts.warnings(), []);
  });
}

for (const [shape, wrap] of Object.entries(unknown)) {
  test(`${shape} is refused before anything is sent`, async (t) => {
    const { pool, client, warnings } = await database(t);

    for (const db of [wrap(pool), wrap(client)]) {
      await assert.rejects(enter(db, "orders", leader(1), PATIENT), UNKNOWN);
      await assert.rejects(fenced(db, 1, (lent) => add(lent, 1)), UNKNOWN);
    }

    assert.deepEqual([pool.totalCount, warnings()], [0, []]);
  });
}

test("a Proxy may stand for the pool, and then for a client in its transaction", async (t) => {
  const { pool, client, warnings, committed } = await database(t);
  let real = pool;
  const db = new Proxy({}, { get: (_, name) => bound(real)(_, name) });
  await enter(db, "orders", leader(1), PATIENT);

  real = client;
  await db.query("BEGIN");
  await fenced(db, 1, (lent) => add(lent, 9));
  await db.query("ROLLBACK");

  real = pool;
  await failBesideRequest(db, pool);
  assert.deepEqual([await committed(), warnings()], [[1], []]);
});

test("a facade whose connect is a getter may replace its pool", async (t) => {
  const { pool, committed } = await database(t);
  let real = new pg.Pool(SERVER);
  const db = withGetter({ ...facade(pool), totalCount: 0 }, "connect", () => real.connect.bind(real));
  await enter(db, "orders", leader(1), PATIENT);

  await real.end();
  real = pool;
  await fenced(db, 1, (client) => add(client, 1));

  assert.deepEqual(await committed(), [1]);
});

test("proxies of one pool share one wrapper of connect, which guards each", async (t) => {
  const { pool } = await database(t);
  await enter(pool, "orders", leader(1), PATIENT);
  const { connect } = pool;

  for (const db of [new Proxy(pool, { get: late(pool) }), new Proxy(pool, {})]) {
    await assert.rejects(fenced(db, 1, () => add(db, 9)), { code: "25006" });
  }

  assert.equal(pool.connect, connect);
});
