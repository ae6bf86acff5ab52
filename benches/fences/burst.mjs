// Prints the longest time for which 30,000 transactions at once block Node's event loop.
/* global console, process, URL */
import { createRequire } from "node:module";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { setTimeout as delay } from "node:timers/promises";

const require = createRequire(new URL("../../clients/node/package.json", import.meta.url));
const { enter, transaction } = require("hustings/fence");
const { leadershipOf } = require("./dist/leadership.js");
const { Lease } = require("./dist/lease.js");
const { Pool } = require("pg");

const CALLS = 30_000;
const INSERT = "INSERT INTO writes VALUES (1, 0)";
const [connectionString, token, kind] = process.argv.slice(2);
const lease = new Lease({ fence: Number(token), cluster: "planner", group: "main" });
lease.extend(Infinity);
const lead = leadershipOf(lease);
const pool = new Pool({ connectionString });
await enter(pool, "orders", lead);

async function longestBlock(write) {
  // The monitor measures the time between two of its ticks, so it needs one before the burst.
  const delays = monitorEventLoopDelay();
  delays.enable();
  await delay(50);

  await Promise.all(Array.from({ length: CALLS }, write));
  return (delays.max / 1e9).toFixed(2);
}

async function writePlain() {
  const client = await pool.connect();
  for (const statement of ["BEGIN", INSERT, "COMMIT"]) await client.query(statement);
  client.release();
}

const writeFenced = () => transaction(pool, "orders", lead, (db) => db.query(INSERT));
const seconds = await longestBlock(kind === "fenced" ? writeFenced : writePlain);
console.log(`${CALLS} ${kind} transactions at once blocked Node's event loop for ${seconds} s`);
process.exit();
