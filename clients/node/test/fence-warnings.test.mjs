// The fence warns of row locks once for each job and resource, and leaves the application's own hooks alone.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import process from "node:process";
import { test } from "node:test";
import { setTimeout } from "node:timers";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { enter, transaction } from "hustings/fence";
import pg from "pg";

import { leadershipOf } from "../dist/leadership.js";
import { Attempt } from "../dist/lease.js";
import { leader, leaseOf } from "./leases.mjs";
import { startPostgres } from "./postgres.mjs";

const SERVER = startPostgres();
const PATIENT = { waitMax: 600_000 };

function captureWarnings(t) {
  const { mock } = t.mock.method(globalThis.console, "warn", () => undefined);
  return () => mock.calls.map((call) => call.arguments[0]);
}

async function database(t) {
  const pool = new pg.Pool(SERVER);
  const client = new pg.Client(SERVER);
  await client.connect();
  t.after(() => Promise.all([pool.end(), client.end()]));

  const lead = leader(1);
  await client.query("DROP SCHEMA public CASCADE; CREATE SCHEMA public; CREATE TABLE orders (number INT)");

  const fenced = (db, body) => transaction(db, "orders", lead, body, PATIENT);
  return { pool, client, fenced, enterOrders: () => enter(pool, "orders", lead, PATIENT) };
}

test("row locks are warned of once for each job and resource, with the caller's stack", async (t) => {
  const { client, enterOrders } = await database(t);
  await enterOrders();
  const warnings = captureWarnings(t);

  async function writeFirst(job, resource) {
    const lead = leadershipOf(new Attempt(leaseOf(1), { id: 1, job, attempt: 1 }));
    await client.query("BEGIN; INSERT INTO orders VALUES (1)");
    await transaction(client, resource, lead, () => {}, PATIENT);
    await client.query("COMMIT");
  }
  for (const call of ["bill orders", "bill orders", "ship orders", "bill stock", "ship orders"]) {
    await writeFirst(...call.split(" "));
  }

  const subjects = warnings().map((warning) => /of (.*) joins .* holds row locks.*at writeFirst/s.exec(warning)?.[1]);
  assert.deepEqual(subjects, ["'orders' in job bill", "'orders' in job ship", "'stock' in job bill"]);
});

test("a guarded pool still calls a connect that instrumentation installs later", async (t) => {
  const { pool, enterOrders } = await database(t);
  await enterOrders();
  const { mock } = t.mock.method(pg.Pool.prototype, "connect");

  await pool.query("SELECT 1");

  assert.deepEqual(mock.calls.map((call) => call.this), [pool]);
});

test("a guarded pool keeps an earlier spy on its connect", async (t) => {
  const { pool, enterOrders } = await database(t);
  t.mock.method(pool, "connect");

  await enterOrders();

  assert.equal(pool.connect.mock.callCount(), 1);
});

for (const kind of ["pool", "client"]) test(`${kind}: blocks that schedule each other are freed`, async (t) => {
  const { [kind]: db, fenced, enterOrders } = await database(t);
  await enterOrders();
  setFlagsFromString("--expose-gc");
  const collectGarbage = runInNewContext("gc");

  // The last block counts, because the whole chain is garbage once it has ended.
  const timers = [];
  const alive = await new Promise((resolve, reject) => {
    function tick() {
      fenced(db, () => {
        if (timers.length < 30) return void timers.push(new WeakRef(setTimeout(tick)));
        collectGarbage();
        resolve(timers.filter((timer) => timer.deref() !== undefined).length);
      }).catch(reject);
    }
    tick();
  });

  assert.ok(alive < 10, `${alive} of 30 timers are alive`);
});

test("no flag of Node makes a warning fail the call", () => {
  const program = `const { transaction } = require("hustings/fence");
    const db = new (require("pg").Client)(${JSON.stringify(SERVER)});
    const write = () => transaction(db, "flags", undefined, () => console.log("written"));
    db.connect().then(() => db.query("BEGIN; SELECT txid_current()")).then(() => write()).then(() => db.end());`;
  const env = { HUSTINGS_FENCE: "1", HUSTINGS_CLUSTER: "planner", RAFT_FENCE_GROUP: "main" };
  const flags = ["--throw-deprecation", "--no-warnings", "--frozen-intrinsics"];

  const options = { cwd: new URL("..", import.meta.url), env, encoding: "utf8" };
  const { status, stdout, stderr } = spawnSync(process.execPath, [...flags, "-e", program], options);

  assert.deepEqual([status, stdout], [0, "written\n"], stderr);
  assert.match(stderr, /holds row locks.*\n +at .*\[eval\]/s);
});
