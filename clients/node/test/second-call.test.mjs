// Only one call of a process leads at a time, so a second one with other work is refused.

import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";

import { Job, whileLeader } from "hustings";
import { FakeMember } from "hustings/testing";

const REFUSED = { code: "REFUSED", message: /Pass all work to one call/ };

const mail = (lead) => lead.sleep(Infinity);
const backup = (lead) => lead.sleep(Infinity);
const jobs = (...names) => names.map((name) => new Job(name, mail));

async function withMember(t) {
  const member = await FakeMember.start();
  t.after(() => member.close());
}

/** Returns a function that ends the call. */
function start(work) {
  const closing = new AbortController();
  const call = whileLeader(work, { signal: closing.signal });
  return () => (closing.abort(), call);
}

const others = {
  "another job": [jobs("mail"), jobs("backup")],
  "a longer list": [jobs("mail"), jobs("mail", "backup")],
  "another schedule": [jobs("mail"), [new Job("mail", mail, { schedule: "1h" })]],
  "another function under one name": [jobs("mail"), [new Job("mail", (lead) => backup(lead))]],
  "a loop beside jobs": [jobs("mail"), mail],
  "another loop": [mail, backup],
};

for (const [name, [first, second]] of Object.entries(others)) {
  test(`${name} is refused until the first call is ending`, async (t) => {
    await withMember(t);
    const stopFirst = start(first);

    await assert.rejects(whileLeader(second), REFUSED);

    await Promise.all([stopFirst(), start(second)()]);
  });
}

test("the same jobs may be started twice, and so may an application", async (t) => {
  await withMember(t);
  const { mock } = t.mock.method(globalThis.console, "warn", () => undefined);
  const setUp = () => start((lead) => mail(lead));

  await Promise.all([start(jobs("mail", "backup")), start(jobs("backup", "mail"))].map((stop) => stop()));
  assert.equal(mock.callCount(), 0);

  await Promise.all([setUp(), setUp()].map((stop) => stop()));
  assert.match(mock.calls[0].arguments[0], /the same function/);
});

test("no call is refused where nothing runs", async (t) => {
  t.mock.method(globalThis.console, "warn", () => undefined);
  process.env.HUSTINGS_LEAD = "never";
  t.after(() => delete process.env.HUSTINGS_LEAD);

  const results = await Promise.all([start(mail), start(backup)].map((stop) => stop()));

  assert.deepEqual(results, [undefined, undefined]);
});
