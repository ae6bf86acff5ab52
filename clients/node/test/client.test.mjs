// Tests the Node client's own API against fake members: arguments, signals, warnings and spans.
// The rules of the protocol are tested in ../../conformance.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { getEventListeners, once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createRequire } from "node:module";
import net from "node:net";
import os from "node:os";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";

import { SpanStatusCode, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { HustingsError, isLeader, Job, leader, linkSpans, whileLeader } from "hustings";
import { FakeMember } from "hustings/testing";


const exported = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exported)] }).register();

const require = createRequire(import.meta.url);
const GRANT = { state: "leading", lease_ms: 60_000, stop: false, fence: 7, cluster: "c", group: "g", node: "a", drain_limit_ms: 60_000 };

/** Runs the work against a fake member until the test ends. Collects what the client logs. */
async function start(t, work) {
  const logged = captureLog(t);
  const member = await FakeMember.start();
  const closing = new AbortController();
  const result = whileLeader(work, { socket: member.socket, signal: closing.signal });
  t.after(async () => {
    closing.abort();
    await member.close();
    await result;
  });
  return { member, closing, result, logged };
}

function captureLog(t) {
  const logged = { warn: [], error: [] };
  for (const level of ["warn", "error"]) {
    t.mock.method(globalThis.console, level, (...parts) => logged[level].push(parts.join(" ")));
  }
  return logged;
}

/** A member that accepts jobs, answers `lead` with `grant`, and no renewal. `released` is the client's release. */
async function grantOnce(t, grant) {
  const directory = await mkdtemp(join(os.tmpdir(), "hustings-"));
  const socket = join(directory, "socket");
  const server = net.createServer((connection) => {
    const lines = createInterface(connection).on("error", () => undefined);
    lines.on("line", (line) => {
      const request = JSON.parse(line);
      if (request.op === "job") connection.write('{"state":"idle"}\n');
      if (request.op === "lead") connection.write(JSON.stringify({ ...GRANT, ...grant }) + "\n");
      if (request.op === "release") server.emit("release", request);
    });
  });
  await once(server.listen(socket), "listening");
  t.after(() => (server.close(), rm(directory, { recursive: true })));
  return { socket, released: once(server, "release").then(([request]) => request) };
}

test("import and require give the same few names", () => {
  assert.deepEqual({ ...require("hustings") }, { HustingsError, isLeader, Job, leader, linkSpans, whileLeader });
  assert.deepEqual({ ...require("hustings/testing") }, { FakeMember });
});

test("wrong arguments are named", async () => {
  const work = () => assert.fail("it led");
  for (const [args, message] of [
    [[Promise.resolve()], /must be a function/],
    [[work, AbortSignal.abort()], /must be \{ signal, socket \}/],
    [[work, "/run/socket"], /must be \{ signal, socket \}/],
    [[work, { workTimeout: 5 }], /no option "workTimeout"/],
    [[work, { signal: new AbortController() }], /signal must be an AbortSignal/],
    [[work, { socket: 7300 }], /socket must be a path/],
    [[work, { socket: "" }], /socket must be a path/],
  ]) {
    await assert.rejects(whileLeader(...args), { name: "TypeError", message });
  }
});

test("the fake member grants, stops and revokes", async (t) => {
  const seen = [];
  const { member, logged } = await start(t, async (lead) => {
    seen.push(["began", lead.fence]);
    assert.equal(await lead.sleep(Infinity), false);
    await delay(10);
    seen.push(["ended", lead.stopping, lead.signal.aborted]);
    await lead.confirm();
  });
  await assert.rejects(member.stop(), /no client has led/);
  assert.equal(await member.grant(), 1);
  assert.deepEqual(seen.splice(0), [["began", 1]]);
  await assert.rejects(member.grant(), /a client leads/);
  await member.stop();
  assert.equal(await member.grant(), 2);
  await member.revoke();
  assert.deepEqual(seen, [["ended", true, false], ["began", 2], ["ended", true, true]]);
  assert.deepEqual(logged.error, []);
  assert.match(logged.warn.join(), /fence 2 has ended/);
});

test("a closed fake member ends the wait for a client", async () => {
  const member = await FakeMember.start();
  await Promise.all([assert.rejects(member.grant(), /is closed/), member.close()]);
});

test("an abort that the loss causes is no failure, and any other error is one", async (t) => {
  const { member, logged } = await start(t, async (lead) => {
    if (lead.fence === 1) await delay(60_000, undefined, { signal: lead.signal });
    if (lead.fence === 2) AbortSignal.abort().throwIfAborted();
    throw Object.create(null);
  });
  t.mock.method(globalThis.console, "error", (text) => logged.error.push(text));
  await member.grant();
  await member.revoke();
  await member.grant();
  await assert.rejects(member.stop(), /the work failed: AbortError/);
  await member.grant();
  await assert.rejects(member.stop(), /the work failed: .*null prototype/);
  assert.equal(logged.error.length, 2);
});

test("a leadership ends with its work, and leaves no listener", async (t) => {
  const { member, closing, result, logged } = await start(t, (lead) => lead);
  await member.grant();
  const lead = await result;
  await assert.rejects(lead.confirm(), { name: "HustingsError", code: "LEADERSHIP_LOST" });
  assert.deepEqual([lead.stopping, lead.signal.aborted, await lead.sleep(0)], [true, true, false]);
  assert.deepEqual([getEventListeners(closing.signal, "abort"), logged.warn], [[], []]);
});

test("sleep takes any length, and only a number", async (t) => {
  const { member, result } = await start(t, async ({ sleep }) => {
    for (const ms of [undefined, NaN, "5"]) await assert.rejects(sleep(ms), TypeError);
    return [await sleep(-1), await Promise.race([sleep(2 ** 32), delay(30, "still asleep")])];
  });
  await member.grant();
  assert.deepEqual(await result, [true, "still asleep"]);
});

test("a signal that has aborted, or aborts while nothing listens, ends the call", async () => {
  const [work, socket] = [() => assert.fail("it led"), join(os.tmpdir(), randomUUID())];
  assert.equal(await whileLeader(work, { socket, signal: AbortSignal.abort() }), undefined);
  assert.equal(await whileLeader(work, { socket, signal: AbortSignal.timeout(100) }), undefined);
});

test("at the drain_limit the work is aborted, and released only once it has ended", async (t) => {
  captureLog(t);
  const { socket, released } = await grantOnce(t, { drain_limit_ms: 50 });
  const closing = new AbortController();
  const seen = [];
  const work = async (lead) => {
    closing.abort();
    seen.push([lead.stopping, lead.signal.aborted]);
    await once(lead.signal, "abort");
    seen.push(await Promise.race([released, delay(100, "not released")]));
  };
  await whileLeader(work, { socket, signal: closing.signal });
  assert.deepEqual(seen, [[true, false], "not released"]);
  assert.deepEqual(await released, { v: 1, op: "release", finished: false });
});

test("a blocked event loop does not prolong the lease of a silent member", async (t) => {
  captureLog(t);
  const { socket } = await grantOnce(t, { lease_ms: 1000 });
  const closing = new AbortController();
  let wasAborted;
  const work = async (lead) => {
    closing.abort();
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100);
    await delay(200);
    wasAborted = lead.signal.aborted;
  };
  await whileLeader(work, { socket, signal: closing.signal });
  assert.equal(wasAborted, true);
});

test("the highest safe fence is exact, and the next is given back", async (t) => {
  const safe = await grantOnce(t, { fence: 2 ** 53 - 1 });
  assert.equal(await whileLeader((lead) => lead.fence, { socket: safe.socket }), 2 ** 53 - 1);
  const { socket, released } = await grantOnce(t, { fence: 2 ** 53 });
  await assert.rejects(whileLeader(() => "led", { socket }), { code: "REFUSED", message: /"fence"/ });
  assert.match((await released).error, /2\^53/);
});

test("a span is active during its body, and records an error", async (t) => {
  exported.reset();
  const { member, result } = await start(t, async (lead) => {
    await assert.rejects(lead.span("bad", () => Promise.reject(new Error("no"))), /no/);
    return lead.span("good", async () => (await delay(1), trace.getActiveSpan().name));
  });
  await member.grant();
  assert.equal(await result, "good");
  const [bad, good] = exported.getFinishedSpans();
  assert.deepEqual([bad.status.code, bad.events[0].name], [SpanStatusCode.ERROR, "exception"]);
  assert.deepEqual([good.status.code, good.links], [SpanStatusCode.UNSET, []]);
});

test("a job runs under the member's span, or else under a local one", async (t) => {
  captureLog(t);
  const order = { id: 1, job: "a", due_ms: 60_000, attempt: 2 };
  const traceparent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;

  const spans = [];
  for (const start of [[{ ...order, traceparent }], [order]]) {
    const { socket } = await grantOnce(t, { start, done: true });
    const closing = new AbortController();
    const work = async () => {
      await delay(1);
      spans.push(trace.getActiveSpan());
      closing.abort();
    };
    await whileLeader([new Job("a", work)], { socket, signal: closing.signal });
  }

  const [remote, local] = spans;
  assert.equal(remote.spanContext().spanId, "b".repeat(16));
  const attributes = ["name", "due", "attempt"].map((key) => local.attributes[`raft.job.${key}`]);
  assert.deepEqual([local.name, ...attributes], ["raft.job", "a", "1970-01-01T00:01:00Z", 2]);
});

test("a finite sleep that outlasts the work_timeout warns once", async (t) => {
  const logged = captureLog(t);
  const { socket } = await grantOnce(t, { work_timeout_ms: 5 });
  await whileLeader(({ sleep }) => Promise.race([Infinity, 5, 6, 7].map(sleep)), { socket });
  assert.equal(logged.warn.length, 1);
  assert.match(logged.warn[0], /sleep\(6\) outlasts the work_timeout of 5 ms/);
});

test("the clock counts suspend, and is never ahead", { skip: process.platform !== "linux" }, (t) => {
  const { now, CLOCK_LAG_MAX } = require("../dist/clock.js");
  let [awake, suspended] = [0, 1e12];
  t.mock.method(process.hrtime, "bigint", () => BigInt(awake * 1e6));
  t.mock.method(os, "uptime", () => Math.floor((awake + suspended) / 10) / 100);
  for (let step = 0; step < 1000; step++) {
    awake += step % 7;
    if (step % 10 === 0) suspended += step % 37;
    const lag = awake + suspended - now();
    assert.ok(lag > -0.01 && lag <= CLOCK_LAG_MAX, `${lag} ms behind at step ${step}`);
  }
});

function setVariables(t, variables) {
  Object.assign(process.env, variables);
  t.after(() => Object.keys(variables).forEach((name) => Reflect.deleteProperty(process.env, name)));
}

function nextLog(level, pattern) {
  return new Promise((resolve) => {
    globalThis.console[level].mock.mockImplementation((text) => pattern.test(text) && resolve());
  });
}

for (const [form, wrap] of Object.entries({ work: (work) => work, "a job": (work) => [new Job("a", work)] })) {
  test(`${form} that outlasts its leadership is warned of`, { timeout: 30_000 }, async (t) => {
    const work = (lead) => lead.sleep(Infinity).then(() => nextLog("warn", /still runs.*--kill-holder/));
    const { member } = await start(t, wrap(work));
    await member.grant();
    await member.revoke();
  });

  test(`${form} that returns and leaves a timer is warned of`, async (t) => {
    const work = () => {
      const timer = globalThis.setInterval(() => undefined, 1000);
      t.after(() => globalThis.clearInterval(timer));
      return "started";
    };
    const { member, logged } = await start(t, wrap(work));
    await member.grant();
    assert.match(logged.warn.join(), /returned without being asked/);
  });
}

test("work that returns a result is not warned of", async (t) => {
  const { member, logged, result } = await start(t, (lead) => lead.sleep(1));
  await member.grant();
  assert.equal(await result, true);
  assert.deepEqual(logged.warn, []);
});

test("a fake member says who leads, and wins over HUSTINGS_LEAD", async (t) => {
  setVariables(t, { HUSTINGS_LEAD: "always" });
  const { member } = await start(t, (lead) => lead.sleep(Infinity));
  assert.deepEqual([isLeader(), await leader()], [false, null]);
  await member.grant();
  assert.deepEqual([isLeader(), await leader()], [true, { name: "test", address: null }]);
  await member.revoke();
  assert.deepEqual([isLeader(), await leader()], [false, null]);
});

test("HUSTINGS_LEAD=always runs, times out and retries jobs on the real clock", async (t) => {
  setVariables(t, { HUSTINGS_LEAD: "always" });
  const logged = captureLog(t);
  const closing = new AbortController();
  const work = (lead) => (lead.attempt === 1 ? lead.sleep(Infinity) : closing.abort(lead.due));

  await whileLeader([new Job("a", work, { schedule: "1s", timeout: 50 })], { signal: closing.signal });
  assert.ok(Math.abs(closing.signal.reason - Date.now()) < 60_000);
  assert.match(logged.warn[0], /only for development/);
});

test("HUSTINGS_LEAD=never checks the jobs, and runs nothing", async (t) => {
  setVariables(t, { HUSTINGS_LEAD: "never" });
  captureLog(t);
  await assert.rejects(whileLeader([new Job("a", () => 1, { schedule: "often" })]), /invalid schedule/);
  const rare = ["0 0 L * *", "0 0 15W * ?", "0 0 */2 * +mon", "2wk"];
  const jobs = rare.map((schedule, index) => new Job(`${index}`, () => 1, { schedule }));
  await whileLeader(jobs, { signal: globalThis.AbortSignal.timeout(50) });
  assert.equal(await whileLeader(() => "ran", { signal: globalThis.AbortSignal.timeout(50) }), undefined);
  assert.deepEqual([isLeader(), await leader()], [false, null]);
});

test("HUSTINGS_LEAD is refused with a member, or with another value", async (t) => {
  setVariables(t, { HUSTINGS_LEAD: "always" });
  await assert.rejects(whileLeader(() => 1, { socket: "unused" }), /Unset HUSTINGS_LEAD/);
  process.env.HUSTINGS_LEAD = "yes";
  await assert.rejects(whileLeader(() => 1), /always or never/);
});
