// Secrets reach neither the member, nor the log, nor spans.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import process from "node:process";
import { test } from "node:test";
import { URL } from "node:url";
import { format, inspect } from "node:util";

import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { Job, whileLeader } from "hustings";
import { FakeMember } from "hustings/testing";

import { withoutPasswords } from "../dist/secrets.js";

const CASES = JSON.parse(readFileSync(new URL("../../../tests/support/passwords.json", import.meta.url)));
const DATABASE = "postgresql://app:hunter2@db/planner";
const PASSWORD = "Zq7Xw2Lp9Rt4Vb6N";

const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();

function setVariables(t, variables) {
  const original = process.env;
  process.env = { ...original, ...variables };
  t.after(() => (process.env = original));
}

for (const [name, cases] of Object.entries({ patterns: CASES, ...CASES.environments })) {
  test(`secrets are masked in linear time, and similar text is kept: ${name}`, (t) => {
    setVariables(t, cases.variables);

    for (const [text, expected] of cases.masked) {
      assert.equal(withoutPasswords(text), expected);
      assert.equal(withoutPasswords(expected), expected);
    }
    for (const text of cases.kept) assert.equal(withoutPasswords(text), text);
    for (const piece of cases.repeated ?? []) {
      assert.ok(withoutPasswords(`${piece.repeat(20_000)}\na://b:secret@c`).endsWith("\na://b:***@c"));
    }
  });
}

const ERRORS = {
  message: new Error(`no route to ${DATABASE}`),
  cut: new Error(`${"x".repeat(228)} ${DATABASE}`),
  cause: ["1", "2", "3", "4"].reduce((cause, message) => new Error(message, { cause }), new Error(DATABASE)),
  property: Object.assign(new TypeError("Invalid URL"), { input: DATABASE }),
  stack: Object.assign(new Error("db"), { stack: `Error: db\nCaused by: ${DATABASE}` }),
  string: DATABASE,
  variable: new Error(`Command failed: mysqldump -p${PASSWORD}`),
  object: { argument: PASSWORD },
};

for (const [name, error] of Object.entries(ERRORS)) {
  test(`a failure is masked, and the error is unchanged: ${name}`, async (t) => {
    setVariables(t, { DB_PASSWORD: PASSWORD });
    const logged = t.mock.method(globalThis.console, "error", () => undefined);
    const original = inspect(error);
    const member = await FakeMember.start();
    const closing = new AbortController();
    const job = new Job("a", (lead) => lead.span("dump", () => Promise.reject(error)), { schedule: "1m" });
    const result = whileLeader([job], { socket: member.socket, signal: closing.signal });
    t.after(() => Promise.all([closing.abort(), result, member.close(), exporter.reset()]));

    await member.grant();
    await member.advance(60_000);

    const spans = exporter.getFinishedSpans().map(({ status, events }) => ({ status, events }));
    assert.ok(spans.length > 0);
    for (const text of [member.failures[0], format(...logged.mock.calls[0].arguments), JSON.stringify(spans)]) {
      assert.doesNotMatch(text, /app:h|Zq7X/);
    }
    assert.equal(inspect(error), original);
  });
}
