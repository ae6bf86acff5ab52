// Each warning of the fence is logged once for each call path. fence-nesting.test.mjs has that of nested calls.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import process from "node:process";
import { test } from "node:test";
import { setTimeout } from "node:timers";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { enter, transaction } from "hustings/fence";
import pg from "pg";

import { CallPath, PathWarning } from "../dist/fence/call-path.js";
import { leadershipOf } from "../dist/leadership.js";
import { Lease } from "../dist/lease.js";
import { startPostgres } from "./postgres.mjs";

const SERVER = startPostgres();
const PATIENT = { waitMax: 600_000 };

function captureWarnings(t) {
  const { mock } = t.mock.method(globalThis.console, "warn", () => undefined);
  return () => mock.calls.map((call) => call.arguments[0]);
}

/** The fence's tables are in the schema `other`, which is not on the default search path. */
async function database(t) {
  const pool = new pg.Pool(SERVER);
  const client = new pg.Client(SERVER);
  await client.connect();
  t.after(() => Promise.all([pool.end(), client.end()]));

  const lead = leadershipOf(new Lease({ fence: 1, cluster: "planner", group: "main" }));
  await client.query(`DROP SCHEMA IF EXISTS public, other CASCADE; CREATE SCHEMA public; CREATE SCHEMA other;
    CREATE TABLE orders (number INT); SET search_path = other`);
  await enter(client, "tenant", lead, PATIENT);
  await client.query("RESET search_path");

  const fenced = (db, body, options = PATIENT, resource = "orders") => transaction(db, resource, lead, body, options);
  return { pool, client, fenced, enterPublic: () => enter(pool, "orders", lead, PATIENT) };
}

/** Calls `call` below more frames than Node keeps by default. */
function wrapped(call, depth = 12) {
  return depth === 0 ? call() : wrapped(call, depth - 1);
}

/** Each fault calls `along(call)` at the point where its paths part. */
const faults = {
  "has no option": ({ pool, fenced }, along) => along(() => fenced(pool, () => {}, { ...PATIENT, waitmax: 1 })),
  "took another connection": ({ pool, fenced }, along) => fenced(pool, () => along(() => pool.query("SELECT 1"))),
  "already holds row locks": async ({ client, fenced }, along) => {
    await client.query("BEGIN; INSERT INTO orders VALUES (1)");
    await along(() => fenced(client, () => {}));
    await client.query("COMMIT");
  },
  "outside the session's default search path": ({ pool, fenced }, along) => along(() => fenced(pool, () => {}, PATIENT, "tenant")),
  "is deprecated": async ({ pool, fenced }, along) => {
    const [call] = await fenced(pool, () => [along(() => fenced(pool, () => {}))]);
    await call;
  },
};

const settings = {
  "Node's defaults": {},
  "no frames": { stackTraceLimit: 0 },
  "a formatter that drops the frames": { prepareStackTrace: () => "Error" },
};

for (const [text, fault] of Object.entries(faults)) {
  for (const [name, setting] of Object.entries(settings)) {
    test(`"${text}" is logged once for each path, with ${name}`, async (t) => {
      const db = await database(t);
      if (!text.includes("search path")) await db.enterPublic();
      const warnings = captureWarnings(t);

      const before = { stackTraceLimit: Error.stackTraceLimit, prepareStackTrace: Error.prepareStackTrace };
      t.after(() => Object.assign(Error, before));
      Object.assign(Error, setting);

      // The process remembers its paths, so each test gives its callers names of their own.
      const callers = ["bill", "ship"].map((verb) => `${verb} with ${name}`);
      const [bill, ship] = callers.map((caller) => Object.defineProperty((call) => wrapped(call), "name", { value: caller }));
      for (const along of [bill, bill, ship, bill, ship]) await fault(db, along);

      assert.deepEqual(warnings().map((warning) => callers.find((caller) => warning.includes(caller))), callers);
      assert.ok(warnings().every((warning) => warning.includes(text) && !warning.includes("dist/fence")));
      assert.deepEqual({ stackTraceLimit: Error.stackTraceLimit, prepareStackTrace: Error.prepareStackTrace }, { ...before, ...setting });
    });
  }
}

for (const text of ["took another connection", "is deprecated"]) {
  test(`"${text}" is logged for each caller of a helper that opens the block`, async (t) => {
    const db = await database(t);
    await db.enterPublic();
    const warnings = captureWarnings(t);

    const helper = async () => void (await faults[text](db, (call) => call()));
    const bill = async () => void (await helper());
    const ship = async () => void (await helper());
    for (const caller of [bill, ship, bill]) await caller();

    assert.deepEqual(warnings().map((warning) => /bill|ship/.exec(warning)?.[0]), ["bill", "ship"]);
  });
}

test("a recursion, and the items of a Promise.all, are one path", async (t) => {
  const warnings = captureWarnings(t);
  const warning = new PathWarning();
  async function log(depth) {
    await undefined;
    wrapped(() => warning.log("a fault", new CallPath().text), depth);
  }

  await Promise.all([5, 6, 50].map(log));

  assert.equal(warnings().length, 1);
});

test("a warning forgets old paths, and is never used up", (t) => {
  const warnings = captureWarnings(t);
  const warning = new PathWarning();

  for (const subject of [...Array(2500).keys(), 2499, 0]) warning.log("a fault", `path ${subject}`);

  assert.equal(warnings().length, 2501);
});

test("a watched pool still calls a connect that instrumentation installs later", async (t) => {
  const { pool, enterPublic } = await database(t);
  await enterPublic();
  const { mock } = t.mock.method(pg.Pool.prototype, "connect");

  await pool.query("SELECT 1");

  assert.deepEqual(mock.calls.map((call) => call.this), [pool]);
});

test("a watched pool keeps an earlier spy on its connect", async (t) => {
  const { pool, enterPublic } = await database(t);
  t.mock.method(pool, "connect");

  await enterPublic();

  assert.equal(pool.connect.mock.callCount(), 1);
});

test("blocks that schedule each other are freed", async (t) => {
  const { pool, fenced, enterPublic } = await database(t);
  await enterPublic();
  setFlagsFromString("--expose-gc");
  const collectGarbage = runInNewContext("gc");

  // The last block counts, because the whole chain is garbage once it has ended.
  const timers = [];
  const alive = await new Promise((resolve, reject) => {
    function tick() {
      fenced(pool, () => {
        if (timers.length < 30) return void timers.push(new WeakRef(setTimeout(tick)));
        collectGarbage();
        resolve(timers.filter((timer) => timer.deref() !== undefined).length);
      }).catch(reject);
    }
    tick();
  });

  assert.ok(alive < 10, `${alive} of 30 timers are alive`);
});

test("no flag of Node makes a nested call fail", () => {
  const program = `const { transaction } = require("hustings/fence");
    const pool = new (require("pg").Pool)(${JSON.stringify({ ...SERVER, allowExitOnIdle: true })});
    transaction(pool, "flags", undefined, () => void transaction(pool, "flags", undefined, () => console.log("written")));`;
  const env = { HUSTINGS_FENCE: "1", HUSTINGS_CLUSTER: "planner", RAFT_FENCE_GROUP: "main" };
  const flags = ["--throw-deprecation", "--no-warnings", "--frozen-intrinsics"];

  const options = { cwd: new URL("..", import.meta.url), env, encoding: "utf8" };
  const { status, stdout, stderr } = spawnSync(process.execPath, [...flags, "-e", program], options);

  assert.deepEqual([status, stdout], [0, "written\n"], stderr);
  assert.match(stderr, /is deprecated.*\n +at .*\[eval\]/);
});
