// A failure reaches the member and the log with its causes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { format } from "node:util";

import { Job, whileLeader } from "hustings";
import { FakeMember } from "hustings/testing";

import { describe, logFailure } from "../dist/errors.js";

const root = new RangeError("no table");
const wrap = (cause, message) => new Error(message, { cause });
const cyclic = new Error("no table");
cyclic.cause = cyclic;

const CASES = {
  wrapped: [wrap(root, "db"), /^Error: db: RangeError: no table$/],
  quoted: [wrap(root, "db (no table)"), /^Error: db \(no table\)$/],
  aggregated: [wrap(new AggregateError([root]), "db"), /^Error: db: AggregateError: RangeError: no table$/],
  cyclic: [cyclic, /^Error: no table$/],
  long: [wrap(root, "é".repeat(500)), /^Error: é{112}…: RangeError: no table$/],
  deep: [["1", "2", "3", "4", "5"].reduce(wrap, root), /^(Error: \d: ){5}RangeError: no table$/],
};

for (const [name, [error, expected]] of Object.entries(CASES)) {
  test(`a failure keeps its root cause: ${name}`, async (t) => {
    const logged = t.mock.method(globalThis.console, "error", () => undefined);
    const member = await FakeMember.start();
    const closing = new AbortController();
    const job = new Job("a", () => Promise.reject(error), { schedule: "1m" });
    const result = whileLeader([job], { socket: member.socket, signal: closing.signal });
    t.after(() => Promise.all([closing.abort(), result, member.close()]));

    await member.grant();
    await member.advance(60_000);

    assert.match(member.failures[0].slice("a: ".length), expected);
    assert.match(format(...logged.mock.calls[0].arguments), /no table/);
  });
}

const config = { headers: { Authorization: "Bearer made-up-key" } };
const httpError = Object.assign(new Error("status 502"), { code: "ERR_BAD_RESPONSE", config });
const plain = { message: "status 502", code: "ERR_BAD_RESPONSE", config };
const WITH_HEADERS = { httpError, plain, wrapped: wrap(httpError, "sync"), wrappedPlain: wrap(plain, "sync") };

for (const [name, error] of Object.entries(WITH_HEADERS)) {
  test(`a failure is logged with its message and code, and without its request: ${name}`, (t) => {
    const logged = t.mock.method(globalThis.console, "error", () => undefined);

    logFailure("the job", error);

    const text = format(...logged.mock.calls[0].arguments);
    assert.match(text, /status 502.*ERR_BAD_RESPONSE/s);
    assert.equal(text.includes("causes.test.mjs"), error !== plain);
    assert.doesNotMatch(text + describe(error), /made-up-key/);
  });
}

const answer = { error: { message: "quota exceeded at postgres://app:made-up-password@db", config }, config };
const apiError = Object.assign(new Error("status 429"), answer);
const WITH_REASON = {
  answer,
  wrapped: wrap(answer, "sync"),
  deep: ["1", "2", "3", "4"].reduce(wrap, answer),
  wrappedError: wrap(apiError, "sync"),
  quotedError: wrap(apiError, "sync: status 429"),
  repeated: Object.assign(new Error("429 quota exceeded"), { error: { message: "quota exceeded" } }),
};

for (const [name, error] of Object.entries(WITH_REASON)) {
  test(`a failure keeps the reason in an API's answer, and no header or password: ${name}`, (t) => {
    const logged = t.mock.method(globalThis.console, "error", () => undefined);

    logFailure("the job", error);

    for (const text of [format(...logged.mock.calls[0].arguments), describe(error)]) {
      assert.equal(text.match(/quota exceeded/g)?.length, 1);
      assert.doesNotMatch(text, /made-up/);
    }
  });
}

test("a failure is described whatever its property `error` is", () => {
  const getter = Object.defineProperty({}, "error", { get: assert.fail });
  for (const cause of [null, getter, { error: null }, { error: "text" }, { error: { message: config } }]) {
    assert.doesNotMatch(describe(wrap(cause, "sync")), /made-up/);
  }
});
