// Blocks the event loop. Usage: node_blocks.mjs SCENE. See ../test_blocked_clients.py.

import { createRequire } from "node:module";
import net from "node:net";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";

const require = createRequire(new URL("../../node/", import.meta.url));
const { Job, isLeader, whileLeader } = require("hustings");

const scene = JSON.parse(process.argv[2]);
const polling = Promise.withResolvers();
const control = net.createConnection(process.env.DRIVER_CONTROL);
const emit = (event, fields) => control.write(JSON.stringify({ event, ...fields }) + "\n");

function block(seconds) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, seconds * 1000);
}

async function poll() {
  polling.resolve();
  await delay(1000);
}

async function consume(lead) {
  emit("started", { fence: lead.fence });
  if (scene.poll) await polling.promise;

  for (const seconds of scene.steps) {
    block(seconds);
    await lead.confirm();
    await lead.sleep(500);
    lead.alive();
  }

  emit("done", { value: await lead.sleep(1000) });
  while (await lead.sleep(1000)) lead.alive();
}

async function serveRequest(seconds) {
  const running = whileLeader([new Job("nightly", poll, { schedule: "@yearly" })]);
  while (!isLeader()) await delay(100);
  await delay(500);

  block(seconds);
  emit("done", { value: true });
  await running;
}

emit("ready", { pid: process.pid });
if (scene.request) {
  await serveRequest(scene.request);
} else {
  const jobs = [new Job("consumer", consume, { timeout: scene.timeout * 1000 })];
  if (scene.poll) jobs.push(new Job("poll", poll, { schedule: "3s", timeout: 2000 }));
  await whileLeader(jobs);
}
