// The jobs of worker.py for the Node client.

import fs from "node:fs";
import { createRequire } from "node:module";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";

const require = createRequire(new URL("../../../clients/node/", import.meta.url));
const { Job, whileLeader } = require("hustings");

const STEP_MS = 50;

async function work(job, lengthMs, lead) {
  const attempt = lead.due ? `${lead.due.toISOString()} ${lead.attempt}` : "0 0";
  const run = `${process.env.JOBS_HOST} ${process.pid} ${job} ${attempt}`;
  const log = (now, event) => fs.appendFileSync("runs.txt", `${now / 1000} ${run} ${event}\n`);
  const began = Date.now();
  log(began, "start");

  for (;;) {
    const now = Date.now();
    await lead.confirm();

    const mode = fs.readFileSync(`${job}.mode`, "utf8");
    if (mode === "die") process.exit(9);
    if (mode === "fail" || fs.existsSync(`${lead.node}.outage`)) {
      log(now, "fail");
      throw new Error("the query failed");
    }

    const isDone = lead.due ? now >= began + lengthMs : lead.stopping;
    if (mode !== "hold" && isDone) return log(now, "end");
    log(now, "step");
    await delay(STEP_MS);
  }
}

function declare(spec) {
  const [name, ...numbers] = spec.split(",");
  const [period, attempts, lengthMs, retryFor] = numbers.map(Number);

  const options = {};
  if (period) options.schedule = `${period}s`;
  if (attempts) options.attempts = attempts;
  if (retryFor) options.retryFor = retryFor * 1000;
  return new Job(name, (lead) => work(name, lengthMs, lead), options);
}

const closing = new AbortController();
process.on("SIGTERM", () => closing.abort());
await whileLeader(process.env.JOBS.split(" ").map(declare), { signal: closing.signal });
