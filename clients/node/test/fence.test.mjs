// `hustings/fence` on a real PostgreSQL.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import process from "node:process";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { format } from "node:util";

import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable } from "drizzle-orm/pg-core";
import { Job, whileLeader } from "hustings";
import { enter, transaction } from "hustings/fence";
import { FakeMember } from "hustings/testing";
import knex from "knex";
import pg from "pg";

import { describe, logFailure } from "../dist/errors.js";
import { groupKey } from "../dist/fence/identity.js";
import { leadershipOf } from "../dist/leadership.js";
import { Attempt } from "../dist/lease.js";
import { leader, leaseOf } from "./leases.mjs";
import { startPostgres } from "./postgres.mjs";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const SERVER = startPostgres();
const ORDERS = pgTable("orders", { number: integer() });
const PATIENT = { waitMax: 60_000 };
const REFUSED = { name: "HustingsError", code: "FENCE_REFUSED" };
/** `Fence::group_key` of the cluster "planner" and the group "main". */
const GROUP_KEY = "4287676800676651889";

const add = (db, number) => db.query("INSERT INTO orders VALUES ($1)", [number]);
const fenced = (db, lead, body) => transaction(db, "orders", lead, body, PATIENT);
const write = (db, lead) => fenced(db, lead, (client) => add(client, lead.fence));
const writeOther = (db) => transaction(db, "other", leader(1), (client) => add(client, 1), PATIENT);

/** Imports a JavaScript block of the manual. */
function documented(index) {
  const [, block] = [...readFileSync(`${ROOT}docs/fences.md`, "utf8").matchAll(/```js\n(.*?)```/gs)][index];
  const source = block.replace(/from "(.*)"/g, (_, name) => `from "${import.meta.resolve(name)}"`);
  return import(`data:text/javascript,${encodeURIComponent(source)}`);
}

async function addAndFail(client) {
  await add(client, 9);
  throw new RangeError("the work failed");
}

function gate() {
  let open;
  const opened = new Promise((resolve) => (open = resolve));
  return { open, opened };
}

function poolOf(t, max) {
  const pool = new pg.Pool({ ...SERVER, max });
  t.after(() => pool.end());
  return pool;
}

/** An empty table `orders`, on which leader 1 has entered. Nothing listens for errors. */
async function database(t, level = "read committed") {
  const options = `-c default_transaction_isolation=${level.replace(" ", "\\ ")}`;
  const pool = new pg.Pool({ ...SERVER, options });
  const client = new pg.Client({ ...SERVER, options });
  await client.connect();
  t.after(() => Promise.all([pool.end(), client.end()]));

  await pool.query("DROP SCHEMA public CASCADE; CREATE SCHEMA public");
  await pool.query("CREATE TABLE orders (number INT)");
  await enter(pool, "orders", leader(1), PATIENT);

  const committed = async (text = "SELECT number FROM orders ORDER BY 1") =>
    (await pool.query({ text, rowMode: "array" })).rows.flat();
  return { pool, client, committed };
}

for (const kind of ["pool", "client"]) {
  test(`${kind}: only the newest leader of the group writes`, async (t) => {
    const { [kind]: db, committed } = await database(t);
    assert.equal((await write(db, leader(1))).rowCount, 1);
    await enter(db, "orders", leader(2), PATIENT);

    for (const lead of [leader(1), leader(2 ** 38 + 3), leader(3, "search")]) {
      await assert.rejects(write(db, lead), REFUSED);
    }
    await assert.rejects(fenced(db, leader(2), addAndFail), RangeError);
    await write(db, leader(2));
    assert.deepEqual(await committed(), [1, 2]);
  });

  test(`${kind}: jobs of one leader do not fail each other under SERIALIZABLE`, async (t) => {
    const { [kind]: db, committed } = await database(t, "serializable");
    await add(db, 0);

    const increment = (client) => client.query("UPDATE orders SET number = number + 1");
    const failing = assert.rejects(fenced(db, leader(1), addAndFail), RangeError);
    await Promise.all([failing, ...[1, 2, 3, 4].map(() => fenced(db, leader(1), increment))]);
    assert.deepEqual(await committed(), [4]);
  });

  const losses = {
    "while idle": (client) => new Promise((resolve) => client.once("end", resolve)),
    "in a query": (client) => client.query("SELECT pg_terminate_backend(pg_backend_pid())"),
  };
  for (const [when, lose] of Object.entries(losses)) {
    test(`${kind}: a connection that is dropped ${when} rejects the call`, async (t) => {
      const { [kind]: db, pool } = await database(t);
      const call = transaction(db, "orders", leader(1), lose, { waitMax: 600 });
      const message = when === "while idle" ? /^the fence .* idle .* raise waitMax/ : /^terminat/;
      await assert.rejects(call, { message });
      await write(pool, leader(1));
    });
  }
}

for (const level of ["read committed", "repeatable read", "serializable"]) {
  test(`the fence keeps ${level}, and holds there`, async (t) => {
    const { pool, client, committed } = await database(t, level);
    await client.query("BEGIN; SELECT 1");
    const { rows } = await fenced(pool, leader(1), (db) => db.query("SHOW transaction_isolation"));
    assert.deepEqual(rows, [{ transaction_isolation: level }]);
    await write(client, leader(1));
    await client.query("COMMIT");

    await client.query("BEGIN; SELECT 1");
    await enter(pool, "orders", leader(2), PATIENT);
    await assert.rejects(write(client, leader(1)), /was refused|could not serialize/);
    await client.query("COMMIT");
    assert.deepEqual(await committed(), [1]);
  });
}

test("a joined block commits with the caller", async (t) => {
  const { pool, committed } = await database(t);
  const client = await pool.connect();
  try {
    await client.query("BEGIN");
    await assert.rejects(enter(client, "orders", leader(1)), /cannot commit/);
    await assert.rejects(fenced(client, leader(1), addAndFail), RangeError);
    await fenced(client, leader(1), async (inner) => {
      await write(inner, leader(1));
      await write(client, leader(1));
    });
    assert.deepEqual(await committed(), []);
    await client.query("COMMIT");
  } finally {
    client.release();
  }
  assert.deepEqual(await committed(), [1, 1]);
});

test("a swallowed refusal commits nothing", async (t) => {
  const { pool, client, committed } = await database(t);
  await enter(pool, "orders", leader(2), PATIENT);

  await client.query("BEGIN; INSERT INTO orders VALUES (0); SAVEPOINT own");
  await assert.rejects(write(client, leader(1)), REFUSED);
  await assert.rejects(client.query("ROLLBACK TO own"));
  await assert.rejects(add(client, 9));
  await client.query("COMMIT");

  const swallow = (db) => add(db, 0).then(() => assert.rejects(write(db, leader(1))));
  await assert.rejects(transaction(pool, "other", leader(1), swallow, PATIENT), REFUSED);
  assert.deepEqual(await committed(), []);
});

test("a savepoint works inside the block, and is refused around it", async (t) => {
  const { client } = await database(t);
  await fenced(client, leader(1), async (db) => {
    await db.query("SAVEPOINT own");
    await db.query("ROLLBACK TO SAVEPOINT own");
  });

  await client.query("BEGIN; SAVEPOINT own");
  await assert.rejects(write(client, leader(1)), /inside a savepoint/);
});

test("no write is lost in silence, or escapes the block", async (t) => {
  const { pool, committed } = await database(t);
  for (const statement of ["COMMIT", "rollback", "SELECT 1; ROLLBACK", "SELECT 1 / 0"]) {
    const body = async (client) => {
      await add(client, 8);
      await Promise.allSettled([client.query(statement)]);
      await Promise.allSettled([add(client, 9)]);
    };
    for (const shared of [false, true]) {
      const call = transaction(pool, "orders", leader(1), body, { shared });
      await assert.rejects(call, /ended or has failed/, statement);
    }
  }

  const leaked = await fenced(pool, leader(1), (client) => client);
  await assert.rejects(add(leaked, 9), /has ended/);
  assert.deepEqual(await committed(), []);
});

test("the error of a long wait for a lock names waitMax, and keeps its code", async (t) => {
  const { pool, client } = await database(t);
  await client.query("BEGIN; LOCK orders");
  const named = /the fence of 'orders' has waitMax 600, .* raise waitMax/;
  const call = transaction(pool, "orders", leader(1), (db) => add(db, 1), { waitMax: 600 });
  await assert.rejects(call, { code: "55P03", message: named, stack: named });
});

test("a slow statement has the session's limit, also after a nested block", async (t) => {
  const { pool } = await database(t);
  const body = async (client) => {
    await client.query("SELECT pg_sleep(1.3); SET LOCAL statement_timeout = 300");
    const nested = transaction(client, "other", leader(1), (db) => db.query("SELECT pg_sleep(5)"), PATIENT);
    await assert.rejects(nested, { code: "57014", message: /^canceling statement/ });
  };
  await transaction(pool, "orders", leader(1), body, { waitMax: 1200 });
});

test("a successor ends the stalled transaction of a former leader", async (t) => {
  const { pool, client } = await database(t);
  const stall = () => enter(pool, "orders", leader(2), { waitMax: 600 });
  await assert.rejects(fenced(client, leader(1), stall), { code: "57P01" });
});

test("an attempt that ends in the block commits nothing", async (t) => {
  const { pool, committed } = await database(t);
  const attempt = new Attempt(leaseOf(1), { job: "order", attempt: 1 });
  const body = (client) => add(client, 1).then(() => attempt.lose("it has timed out"));

  await assert.rejects(fenced(pool, leadershipOf(attempt), body), REFUSED);
  assert.deepEqual(await committed(), []);
});

for (const shared of [false, true]) {
  test(`a leadership that has ended commits nothing, whatever the tables say (shared: ${shared})`, async (t) => {
    const { client, committed } = await database(t);
    const lease = leaseOf(1);
    const fenced = (body) => transaction(client, "orders", leadershipOf(lease), body, { ...PATIENT, shared });

    await assert.rejects(fenced((db) => add(db, 1).then(() => lease.lose("it has lapsed"))), REFUSED);
    await assert.rejects(fenced(() => assert.fail("the block has begun")), REFUSED);

    assert.deepEqual(await committed(), []);
  });
}

test("a block waits for the member's answer to a lapsed lease", async (t) => {
  const { pool, committed } = await database(t);
  const answers = [(lease) => (lease.extend(Infinity), lease.notify()), (lease) => lease.lose("it was not renewed")];

  const outcomes = [];
  for (const answer of answers) {
    const lease = leaseOf(1);
    const { changed } = lease;
    lease.changed = () => (void setImmediate().then(() => answer(lease)), changed.call(lease));

    const lapse = (db) => add(db, 1).then(() => (lease.validUntil = -Infinity));
    outcomes.push(await fenced(pool, leadershipOf(lease), lapse).then(() => "written", (error) => error.code));
  }

  assert.deepEqual([outcomes, await committed()], [["written", "FENCE_REFUSED"], [1]]);
});

test("the documented work runs under the fake member", async (t) => {
  const { pool, committed } = await database(t);
  await pool.query("DROP TABLE raft_fence_group");
  const { order } = await documented(0);

  const member = await FakeMember.start({ timeout: 60_000 });
  const closing = new AbortController();
  const jobs = [new Job("order", (lead) => order(pool, lead), { schedule: "1m" })];
  const leading = whileLeader(jobs, { socket: member.socket, signal: closing.signal });
  await member.grant();
  await member.advance(60_000);
  closing.abort();
  await Promise.all([member.close(), leading]);

  assert.deepEqual(await committed(), [1]);
});

test("plain run binds the resource to its group, from CommonJS", async (t) => {
  const { committed } = await database(t);
  const script = `const pool = new (require("pg").Pool)(${JSON.stringify(SERVER)});
    require("hustings/fence").enter(pool, "plain").finally(() => console.log("done"));`;
  const program = process.env.HUSTINGS_PROGRAM ?? `${ROOT}target/debug/hustings`;
  const settings = ["--single", "--cluster", "planner", "--data", `${SERVER.host}/member`];
  const member = spawn(program, ["run", ...settings, "--", process.execPath, "-e", script], {
    cwd: `${ROOT}clients/node`,
    env: { PATH: process.env.PATH },
  });

  const exit = once(member, "exit");
  await Promise.race([once(member.stdout, "data"), exit]);
  member.kill();
  await exit;

  const keys = await committed("SELECT group_key FROM raft_fence_group WHERE resource = 'plain'");
  assert.deepEqual(keys, [GROUP_KEY]);
});

test("mistakes get an error that names the remedy", async (t) => {
  const { pool } = await database(t);
  await assert.rejects(enter(pool, "orders"), /HUSTINGS_FENCE is not set. Pass/);
  await assert.rejects(enter(pool, "orders", 1), /pass the work's argument itself/);
  await assert.rejects(enter("a URL", "orders", leader(1)), /pass a Pool/);
  await assert.rejects(enter(pool, "orders", leader(1), { waitMax: "2s" }), /pass milliseconds/);
  await assert.rejects(transaction(pool, "orders", addAndFail), /fourth argument/);

  const unknown = { name: "TypeError", message: /no option "isolationLevel". It takes waitMax and shared/ };
  await assert.rejects(enter(pool, "orders", leader(1), { isolationLevel: "serializable" }), unknown);
  await assert.rejects(transaction(pool, "orders", leader(1), addAndFail, { isolationLevel: "serializable" }), unknown);
});

test("a nested block of another resource commits alone", async (t) => {
  const { pool, committed } = await database(t);

  const outer = fenced(pool, leader(1), (client) => writeOther(pool).then(() => addAndFail(client)));

  await assert.rejects(outer, RangeError);
  assert.deepEqual(await committed(), [1]);
});

test("a nested block waits for a full pool, and commits alone", async (t) => {
  const { committed } = await database(t);
  const pool = poolOf(t, 2);
  const nesting = gate();

  const busy = transaction(pool, "busy", leader(1), () => nesting.opened, PATIENT);
  const outer = fenced(pool, leader(1), async (client) => {
    nesting.open();
    await writeOther(pool);
    await addAndFail(client);
  });

  await Promise.all([busy, assert.rejects(outer, RangeError)]);
  assert.deepEqual(await committed(), [1]);
});

test("a nested block that is awaited later commits alone on a pool of one", async (t) => {
  const { committed } = await database(t);
  const pool = poolOf(t, 1);

  let nested;
  const outer = fenced(pool, leader(1), (client) => {
    nested = writeOther(pool);
    return addAndFail(client);
  });

  await assert.rejects(outer, RangeError);
  await nested;
  assert.deepEqual(await committed(), [1]);
});

for (const shared of [false, true]) {
  test(`a block that waits for its own connection fails, and names the pool (shared: ${shared})`, async (t) => {
    const { committed } = await database(t);
    const pool = poolOf(t, 1);
    const body = (client) => add(client, 9).then(() => writeOther(pool));

    const outer = transaction(pool, "orders", leader(1), body, { waitMax: 1000, shared });

    await assert.rejects(outer, { code: "25P03", message: /pool was full.* block's client/ });
    assert.deepEqual(await committed(), []);
  });
}

test("of the manual's nested calls, only the audit outlasts a failed order", async (t) => {
  const { pool, committed } = await database(t);
  const { mock: warnings } = t.mock.method(globalThis.console, "warn", () => undefined);
  const { order } = await documented(2);
  await pool.query("CREATE TABLE audit (number INT); ALTER TABLE orders ADD UNIQUE (number) INITIALLY DEFERRED");

  await order(pool, leader(1));
  await assert.rejects(order(pool, leader(1)), { code: "23505" });

  assert.deepEqual([await committed(), (await pool.query("TABLE audit")).rowCount], [[1], 2]);
  assert.equal(warnings.callCount(), 0);
});

test("a failed nested block fails the outer one if it has undone that one's write", async (t) => {
  const { pool } = await database(t);
  async function outer(client) {
    let inside;
    const written = new Promise((resolve) => (inside = resolve)).then(() => add(client, 1));
    const nested = fenced(client, leader(1), (inner) => {
      inside();
      return written.then(() => addAndFail(inner));
    });
    await Promise.allSettled([nested]);
  }

  await assert.rejects(fenced(pool, leader(1), outer), RangeError);
});

test("enter tries again after a pool has lost its connection", async (t) => {
  const { pool, committed } = await database(t);
  await pool.query(`CREATE SEQUENCE tries;
    CREATE FUNCTION end_first() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      PERFORM pg_terminate_backend(pg_backend_pid()) WHERE nextval('tries') = 1;
      RETURN new;
    END $$;
    CREATE TRIGGER end_first BEFORE UPDATE ON raft_fence FOR EACH ROW EXECUTE FUNCTION end_first()`);

  await enter(pool, "orders", leader(2));

  assert.deepEqual(await committed("SELECT newest FROM raft_fence, tries WHERE last_value = 2"), ["2"]);
});

test("the documented calls of Drizzle and Knex write in the fenced transaction", async (t) => {
  const { pool, committed } = await database(t);
  const { withDrizzle, withKnex } = await documented(1);
  async function writeBoth(db = pool) {
    await withDrizzle(db, leader(1), ORDERS);
    await withKnex(db, leader(1), knex({ client: "pg" }));
  }

  await assert.rejects(fenced(pool, leader(1), (db) => writeBoth(db).then(() => addAndFail(db))), RangeError);
  await writeBoth();

  assert.deepEqual(await committed(), [1, 2]);
});

test("an ORM's error is reported with its cause and its limit, and without its values", async (t) => {
  const { pool, client } = await database(t);
  const logged = t.mock.method(globalThis.console, "error", () => undefined);
  await client.query("SELECT pg_advisory_lock(1)");

  for (const [body, cause] of [
    [(db) => drizzle(db).insert(ORDERS).values({ number: "secret" }), /invalid input syntax/],
    [(db) => knex({ client: "pg" })("orders").insert({ number: "secret" }).connection(db), /invalid input syntax/],
    [(db) => drizzle(db).execute(sql`SELECT ${"secret"}::text, pg_advisory_lock(1)`), /waitMax.*lock timeout/],
  ]) {
    const error = await transaction(pool, "orders", leader(1), body, { waitMax: 600 }).catch((error) => error);
    logFailure("the job", error);

    assert.match(describe(error), cause);
    assert.doesNotMatch(format(describe(error), ...logged.mock.calls.at(-1).arguments), /secret/);
  }
});

// tests/fence/sql ties Python's group keys to the Rust library.
test("Node and Python agree on group keys", () => {
  const groups = ["main", "search", "a", "b", "größe"];
  const script = `import json, sys
from hustings._fence.identity import group_key
print(json.dumps([str(group_key("planner", it)) for it in sys.argv[1:]]))`;
  const cwd = `${ROOT}clients/python/src`;
  const keys = JSON.parse(execFileSync("python3", ["-B", "-c", script, ...groups], { cwd }));
  assert.deepEqual(groups.map((group) => groupKey("planner", group)), keys);
});
