// Only one call of a process leads at a time, so a second one with other work is refused.

import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";

import { Job, whileLeader } from "hustings";
import { FakeMember } from "hustings/testing";

const REFUSED = { code: "REFUSED", message: /Pass all work to one call/ };

const mail = (lead) => lead.sleep(Infinity);
const backup = (lead) => lead.sleep(Infinity);
const consumer = (queue) => (lead) => lead.sleep(Infinity).then(() => queue);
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
  "another closure of one loop": [consumer("orders"), consumer("emails")],
  "another closure of one job": [[new Job("mail", consumer("orders"))], [new Job("mail", consumer("emails"))]],
  "another bound function": [mail.bind("orders"), mail.bind("emails")],
};

for (const [name, [first, second]] of Object.entries(others)) {
  test(`${name} is refused until the first call is ending`, async (t) => {
    await withMember(t);
    const stopFirst = start(first);

    await assert.rejects(whileLeader(second), REFUSED);

    await Promise.all([stopFirst(), start(second)()]);
  });
}

const list = [{ name: "mail", work: consumer("orders") }];
const same = {
  "one loop": [mail, mail],
  "one list": [list, list],
  "a list of the same jobs": [jobs("mail", "backup"), jobs("backup", "mail")],
};

for (const [name, works] of Object.entries(same)) {
  test(`${name} may be started twice`, async (t) => {
    await withMember(t);
    const { mock } = t.mock.method(globalThis.console, "warn", () => undefined);

    await Promise.all(works.map(start).map((stop) => stop()));

    assert.equal(mock.callCount(), 0);
  });
}

test("no call is refused where nothing runs", async (t) => {
  t.mock.method(globalThis.console, "warn", () => undefined);
  process.env.HUSTINGS_LEAD = "never";
  t.after(() => delete process.env.HUSTINGS_LEAD);

  const results = await Promise.all([start(mail), start(backup)].map((stop) => stop()));

  assert.deepEqual(results, [undefined, undefined]);
});
