// The application of worker.py in Node.

import { spawn } from "node:child_process";
import fs from "node:fs";
import { createRequire } from "node:module";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";

const require = createRequire(new URL("../../../clients/node/", import.meta.url));
const { Job, whileLeader } = require("hustings");

const STEP_MS = 200;
const SAVE_MS = 6000;

function note(job, event, pid = process.pid) {
  fs.appendFileSync("notes", `${Date.now() / 1000} ${process.env.HUSTINGS_ID} ${pid} ${job} ${event}\n`);
}

function goesOn(job) {
  const isDone = fs.existsSync(`${job}.done`);
  note(job, isDone ? "end" : "step");
  return !isDone;
}

async function work(name, mode, lead) {
  note(name, "start");
  const child = mode === "wait" ? undefined : spawn("sleep", ["600"], { detached: true, stdio: "ignore" });
  if (child) note(name, "child", child.pid);

  while (goesOn(name)) {
    if (mode === "block") Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, STEP_MS);
    else await delay(STEP_MS, undefined, mode === "wait" ? { signal: lead.signal } : {});
  }
  child?.kill();

  while (name === "consumer" && (await lead.sleep(STEP_MS))) lead.alive();
}

async function feed(lead) {
  note("feeder", "start");
  while (await lead.sleep(STEP_MS)) {
    note("feeder", "step");
    lead.alive();
  }

  await delay(SAVE_MS, undefined, { signal: lead.signal });
  note("feeder", "end");
}

function declare(spec) {
  const [name, mode, timeout] = spec.split(",");
  if (name === "feeder") return new Job(name, feed, { timeout: timeout * 1000 });

  const schedule = name === "consumer" ? undefined : "@yearly";
  return new Job(name, (lead) => work(name, mode, lead), { schedule, timeout: timeout * 1000 });
}

await whileLeader(process.env.PLAN.split(" ").map(declare));
