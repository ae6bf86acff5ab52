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
  test(`secrets are masked, and similar text is kept: ${name}`, (t) => {
    setVariables(t, cases.variables);

    for (const [text, expected] of cases.masked) {
      assert.equal(withoutPasswords(text), expected);
      assert.equal(withoutPasswords(expected), expected);
    }
    for (const text of cases.kept) assert.equal(withoutPasswords(text), text);
    for (const piece of cases.repeated ?? []) {
      // The text just fits, or loses its middle.
      for (const length of [65_000, 20_000_000]) {
        const masked = withoutPasswords(`failed: ${piece.repeat(length / piece.length)}.\na://b:secret@c`);
        assert.ok(masked.startsWith("failed: ") && masked.endsWith("\na://b:***@c"), piece);
        assert.ok(length === 65_000 || masked.length < 65_000, piece);
      }
    }
  });
}

test("no part of a secret is left at a cut", (t) => {
  setVariables(t, { API_KEY: CASES.cut.variable });
  const filler = "ä, ".repeat(25_000);

  for (const [label, piece, count, after] of CASES.cut.texts) {
    const secret = label + piece.repeat(count) + after;
    for (const kept of [label.length + 3, secret.length >> 1, secret.length - after.length - 3]) {
      const [before, behind] = [kept, secret.length - kept].map((used) => " ".repeat(Math.max(8192 - used, 0)));
      for (const text of [`${before}${secret} ${filler}`, filler + secret + behind]) {
        assert.ok(!/[Q7]/.test(withoutPasswords(text)), `${label}${piece}, cut at ${kept}`);
      }
    }
  }
});

test("a cut leaves no half of a character", () => {
  assert.ok(withoutPasswords(`a${"😀".repeat(40_000)}`).isWellFormed());
});

const BODY = "a response of many words, ".repeat(200_000);

const ERRORS = {
  message: new Error(`no route to ${DATABASE}`),
  cut: new Error(`${"x".repeat(228)} ${DATABASE}`),
  cause: ["1", "2", "3", "4"].reduce((cause, message) => new Error(message, { cause }), new Error(DATABASE)),
  property: Object.assign(new TypeError("Invalid URL"), { input: DATABASE }),
  stack: Object.assign(new Error("db"), { stack: `Error: db\nCaused by: ${DATABASE}` }),
  string: DATABASE,
  variable: new Error(`Command failed: mysqldump -p${PASSWORD}`),
  object: { argument: PASSWORD },
  "long message": new Error(`${BODY}${DATABASE} ${BODY}`),
  "long string, which `inspect` would cut in the password": { body: `${"x".repeat(9980)} ${DATABASE}` },
  "long body": { body: "a line\n".repeat(3_000_000) + DATABASE },
  "long query": new Error(`Failed query: ${BODY}\nparams: ${BODY} Zq7X`),
  "long invalid value": Object.assign(new Error(`bad value "Zq7X ${BODY}" ${BODY}`), { severity: "ERROR", code: "22P02" }),
  "many queries": new Error("Failed query: ".repeat(500_000)),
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
    const begin = process.threadCpuUsage();
    await member.advance(60_000);
    assert.ok(process.threadCpuUsage(begin).user < 2_000_000);

    const spans = exporter.getFinishedSpans().map(({ status, events }) => ({ status, events }));
    assert.ok(spans.length > 0);
    for (const text of [member.failures[0], format(...logged.mock.calls[0].arguments), JSON.stringify(spans)]) {
      assert.doesNotMatch(text, /app:h|Zq7X/);
    }
    assert.equal(inspect(error), original);
  });
}
