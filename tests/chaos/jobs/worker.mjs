// The jobs of worker.py for the Node client.

import fs from "node:fs";
import { createRequire } from "node:module";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";

const require = createRequire(new URL("../../../clients/node/", import.meta.url));
const { Job, whileLeader } = require("hustings");

const STEP_MS = 50;

async function work(job, lengthMs, lead) {
  const run = `${process.env.JOBS_HOST} ${process.pid} ${job} ${lead.due.toISOString()} ${lead.attempt}`;
  const log = (now, event) => fs.appendFileSync("runs.txt", `${now / 1000} ${run} ${event}\n`);
  const began = Date.now();
  log(began, "start");

  for (;;) {
    const now = Date.now();
    await lead.confirm();

    const order = fs.readFileSync(`${job}.order`, "utf8");
    if (order === "fail") throw new Error("the job is broken");
    if (order === "die") process.exit(9);
    if (order !== "hold" && now >= began + lengthMs) return log(now, "end");
    log(now, "step");
    await delay(STEP_MS);
  }
}

function declare(spec) {
  const [name, period, attempts, lengthMs] = spec.split(",");
  const options = { schedule: `${period}s`, attempts: Number(attempts) };
  return new Job(name, (lead) => work(name, Number(lengthMs), lead), options);
}

const closing = new AbortController();
process.on("SIGTERM", () => closing.abort());
await whileLeader(process.env.JOBS.split(" ").map(declare), { signal: closing.signal });
