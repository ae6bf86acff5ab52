// Jobs under the fake member. ../../conformance/test_jobs.py runs them against the real one.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import process from "node:process";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";

import { Job, whileLeader } from "hustings";
import { FakeMember } from "hustings/testing";

const SCHEDULES = JSON.parse(readFileSync(new URL("../../conformance/schedules.json", import.meta.url)));
const MINUTE = 60_000;
const nothing = () => undefined;
const runOf = (lead) => `${lead.due.toISOString().slice(11, 16)} #${lead.attempt}`;

delete process.env.TZ;
delete process.env.CRON_TZ;

/** Grants leadership to the work, which runs until the test ends. */
async function lead(t, work, options) {
  const warnings = [];
  t.mock.method(globalThis.console, "warn", (text) => warnings.push(text));
  t.mock.method(globalThis.console, "error", nothing);

  const member = await FakeMember.start({ timeout: MINUTE, ...options });
  const closing = new AbortController();
  const result = whileLeader(work, { socket: member.socket, signal: closing.signal });
  t.after(async () => {
    closing.abort();
    await member.close();
    await result;
  });
  await member.grant();
  return { member, closing, result, warnings };
}

function setVariables(t, variables) {
  Object.assign(process.env, variables);
  t.after(() => Object.keys(variables).forEach((name) => delete process.env[name]));
}

for (const { schedule, variables = {}, refusal } of SCHEDULES.filter(({ refusal }) => refusal)) {
  test(`"${schedule}" is refused with ${JSON.stringify(variables)}`, async (t) => {
    setVariables(t, variables);
    const member = await FakeMember.start();
    t.after(() => member.close());

    const result = whileLeader([new Job("a", nothing, { schedule })], { socket: member.socket });
    await assert.rejects(result, ({ code, message }) => code === "REFUSED" && message.includes(refusal));
  });
}

for (const { schedule, variables = {}, after, next } of SCHEDULES.filter(({ refusal }) => !refusal)) {
  test(`the due times of "${schedule}" after ${after}, with ${JSON.stringify(variables)}`, async (t) => {
    setVariables(t, variables);
    const dues = [];
    const job = { name: "a", work: ({ due }) => dues.push(due), schedule };
    const { member, warnings } = await lead(t, [job], { start: new Date(after) });
    await member.advance(new Date(next.at(-1)) - new Date(after));
    assert.deepEqual(dues, next.map((due) => new Date(due)));
    assert.deepEqual(warnings, []);
  });
}

test("without a member, a continuous job goes on while the exit waits for a run", async (t) => {
  t.mock.method(globalThis.console, "warn", nothing);
  process.env.HUSTINGS_LEAD = "always";
  t.after(() => delete process.env.HUSTINGS_LEAD);

  const events = [];
  const closing = new AbortController();
  const relay = async (lead) => events.push(["relay", await lead.sleep(Infinity)]);
  const run = async (lead) => {
    closing.abort();
    events.push(["run", await lead.sleep(100)]);
  };
  await whileLeader([new Job("relay", relay), new Job("a", run, { schedule: "1s" })], { signal: closing.signal });
  assert.deepEqual(events, [["run", true], ["relay", false]]);
});

test("bad jobs are refused at start, with the cause", async (t) => {
  const member = await FakeMember.start();
  t.after(() => member.close());
  const job = (fields) => ({ name: "a", work: nothing, ...fields });

  for (const [jobs, message] of [
    [[], /is empty/],
    [job(), /an array of jobs/],
    [[nothing], /each job must be/],
    [[job({ name: 1 })], /name must be a string/],
    [[job({ work: function* () {} })], /plain or async function/],
    [[job({ cron: "@daily" })], /no option "cron"/],
    [[job({ schedule: 60 })], /schedule of job "a" must be a string/],
    [[job({ timeout: NaN })], /milliseconds above 0/],
    [[job({ attempts: 1.5 })], /an integer/],
    [[job({ attempts: 2 })], /is continuous/],
    [[job({ retryFor: "1h" })], /retryFor of job "a" must be/],
    [[job({ retryFor: 1 })], /is continuous/],
    [[job({ schedule: "1h", attempts: 1, retryFor: 1 })], /has no effect/],
    [[job({ schedule: "0 0 * * mon/2" })], /reaches Sunday/],
    [[job({ name: "a b" })], /invalid name/],
    [[job(), job()], /duplicate name/],
    [Array.from({ length: 129 }, (_, n) => job({ name: `${n}` })), /limit of 128/],
    [[job({ schedule: "" })], /invalid schedule/],
    [[job({ schedule: "500ms" })], /shortest period/],
    [[job({ schedule: "0 0 30 2 *" })], /no such date/],
    [[job({ schedule: "@daily Europe/Atlantis" })], /time zone/],
    [[job({ schedule: "*/90 * * * *" })], /use 0 to 59/],
    [[job({ schedule: "0 0 15W * *" })], /FakeMember cannot read "15w"/],
  ]) {
    await assert.rejects(whileLeader(jobs, { socket: member.socket }), { message });
  }
  assert.throws(() => new Job("a", nothing, "15m"), /\{ schedule, timeout, attempts \}/);
});

test("last and nth days of January 2030", async (t) => {
  const days = [];
  const work = ({ due }) => days.push(due.getUTCDate());
  const job = { name: "a", work, schedule: "0 0 2,L * 7#1,fri#2,5L,mon#L" };
  const { member } = await lead(t, [job], { start: new Date("2030-01-01T00:00Z") });
  await member.advance(31 * 24 * 60 * MINUTE);
  assert.deepEqual(days, [2, 6, 11, 25, 28, 31]);
});

test("a failing run backs off and gives up, and disturbs no other job", async (t) => {
  const runs = [];
  const relays = [];
  const fail = (lead) => {
    runs.push(runOf(lead));
    throw new Error("no");
  };
  const relay = (lead) => {
    relays.push([lead.due, lead.attempt]);
    return lead.sleep(Infinity);
  };
  const { member } = await lead(t, [new Job("bad", fail, { schedule: "1m" }), new Job("relay", relay)]);

  await member.advance(MINUTE + 8999);
  assert.deepEqual(runs.splice(0), ["00:01 #1", "00:01 #2"]);
  await member.advance(MINUTE - 8999);
  assert.deepEqual(runs, ["00:01 #3", "00:02 #1"]);

  await member.stop();
  assert.deepEqual(relays, [[undefined, 1]]);
  assert.deepEqual(member.failures, Array(4).fill("bad: Error: no"));
});

test("a run is repeated after a loss, finishes at a handover, and downtime runs the newest", async (t) => {
  const runs = [];
  const work = async (lead) => runs.push([runOf(lead), await lead.sleep(2000)]);
  const { member } = await lead(t, [new Job("a", work, { schedule: "1m" })]);

  await member.advance(MINUTE);
  await member.revoke();
  await member.grant();
  await member.stop();
  await member.advance(10 * MINUTE);
  await member.grant();
  await member.advance(2000);
  assert.deepEqual(runs, [["00:01 #1", false], ["00:01 #2", true], ["00:11 #1", true]]);
});

test("each job has its own timeout and progress, and its lead ends with its attempt", async (t) => {
  const leads = [];
  const steady = async (lead) => {
    while (await lead.sleep(1000)) lead.alive();
  };
  const { member } = await lead(t, [
    new Job("quick", (lead) => leads.push(lead), { schedule: "1m" }),
    new Job("slow", steady, { schedule: "1m", timeout: 5000, attempts: 1 }),
    new Job("steady", steady, { timeout: 5000 }),
    new Job("silent", (lead) => lead.sleep(Infinity), { timeout: 50_000 }),
  ]);

  await member.advance(MINUTE + 5000);
  assert.deepEqual(member.failures, ["silent: it timed out after 50000 ms", "slow: it timed out after 5000 ms"]);
  await assert.rejects(leads[0].confirm(), { code: "LEADERSHIP_LOST" });
});

test("a job that hangs outside lead.sleep times out too", async (t) => {
  const job = new Job("a", ({ signal }) => once(signal, "abort"), { schedule: "1m", timeout: 1000 });
  const { member } = await lead(t, [job], { timeout: 100 });
  await member.advance(MINUTE + 1000);
  await member.revoke();
  assert.deepEqual(member.failures, ["a: it timed out after 1000 ms"]);
});

test("advance waits for every loop that it has woken", async (t) => {
  const counts = { 1000: 0, 5000: 0 };
  const loop = async (lead, period) => {
    while (await lead.sleep(period)) counts[period] += await delay(2, 1);
  };
  const { member } = await lead(t, (lead) => Promise.all([loop(lead, 1000), loop(lead, 5000)]));
  await member.advance(10_000);
  assert.deepEqual(counts, { 1000: 10, 5000: 2 });
});

const wrapped = (work) => (lead) => work(lead);
const generators = {
  "a generator": wrapped(function* () { yield; }),
  "an async generator": wrapped(async function* () { yield; }),
  "a promise of a generator": async () => (function* () { yield; })(),
};

for (const [name, work] of Object.entries(generators)) {
  test(`a job that returns ${name} has failed`, async (t) => {
    const { member } = await lead(t, [new Job("a", work, { schedule: "1m" })]);
    await member.advance(MINUTE);

    assert.match(member.failures.join(), /^a: TypeError: the work of job "a" returned a generator/);
  });

  test(`a loop that returns ${name} has failed`, async (t) => {
    const { member } = await lead(t, work);
    while (member.failures.length === 0) await delay(1, undefined, { signal: t.signal });

    assert.match(member.failures.join(), /^TypeError: the work returned a generator/);
  });
}

test("a wrapped function succeeds, and may return an iterator", async (t) => {
  const runs = [];
  const work = wrapped((lead) => (runs.push(runOf(lead)), runs.values()));
  const { member } = await lead(t, [new Job("a", work, { schedule: "1m" })]);
  await member.advance(MINUTE + 30_000);

  assert.deepEqual([runs, member.failures], [["00:01 #1"], []]);
});
