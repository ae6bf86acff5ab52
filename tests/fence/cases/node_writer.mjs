// The Node process of writer.py, which describes the protocol.
/* global console, process */
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";

const require = createRequire(`${process.env.CLIENTS}/node/package.json`);
const { enter, transaction } = require("hustings/fence");
const { leadershipOf } = require("./dist/leadership.js");
const { Attempt, Lease } = require("./dist/lease.js");
const { Client, Pool } = require("pg");

const [url, token, bootstrap] = process.argv.slice(3);
const lease = new Lease({ fence: Number(token), cluster: "planner", group: "main", bootstrap });
lease.extend(Infinity);
const attempts = [];
let go;
const going = new Promise((resolve) => (go = resolve));

const answer = (request, state) => console.log(JSON.stringify([request.id, state]));

async function runSteps(db, request) {
  if (request.times === undefined) answer(request, "inside");
  for (const step of request.steps) {
    if (step === "hold") await going;
    else if (typeof step === "string") await db.query(step);
    else await delay(1000 * step);
  }
}

async function use(db, request) {
  const { resource, before, shared, wait_max: seconds } = request;
  const lead = leadershipOf(attempts[request.attempt]);
  const options = { shared, waitMax: seconds && 1000 * seconds };
  if (request.op === "enter") return enter(db, resource, lead, options);

  const isOwn = before !== undefined || resource === null;
  if (isOwn) await db.query(`BEGIN; ${before ?? ""}`);
  if (resource === null) await runSteps(db, request);
  else await transaction(db, resource, lead, (client) => runSteps(client, request), options);
  if (isOwn) await db.query("COMMIT");
}

async function serve(request) {
  const db = new (request.is_pooled ? Pool : Client)({ connectionString: request.url ?? url }).on("error", () => undefined);
  if (!request.is_pooled) await db.connect();
  try {
    for (let count = 0; count < (request.times ?? 1); count += 1) await use(db, request);
    answer(request, "done");
  } catch (error) {
    console.error(error.message);
    answer(request, error.code === "FENCE_REFUSED" ? "refused" : String(error));
  }
  await db.end();
}

for await (const line of createInterface(process.stdin)) {
  const request = JSON.parse(line);
  if (request.op === "retry") {
    attempts.at(-1)?.lose("it has timed out");
    attempts.push(new Attempt(lease, { job: "a", attempt: attempts.length + 1 }));
    answer(request, "done");
  } else if (request.op === "go") {
    go();
    answer(request, "done");
  } else {
    void serve(request);
  }
}
