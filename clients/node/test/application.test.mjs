// The package in a bundle, and the README's program as a process.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { buildSync } from "esbuild";
import { whileLeader } from "hustings";
import { FakeMember } from "hustings/testing";

const PACKAGE = fileURLToPath(new URL("..", import.meta.url));

test("a copy in an ESM bundle knows that its process leads", async (t) => {
  const contents = 'export { isLeader } from "hustings"; export { enter } from "hustings/fence";';
  const options = { bundle: true, platform: "node", format: "esm", write: false };
  const [bundle] = buildSync({ stdin: { contents, resolveDir: PACKAGE }, ...options }).outputFiles;
  const copy = await import(`data:text/javascript;base64,${Buffer.from(bundle.contents).toString("base64")}`);
  const member = await FakeMember.start();
  t.after(() => member.close());

  const result = whileLeader((lead) => [copy.isLeader(), lead], { socket: member.socket });
  await member.grant();
  const [wasLeader, lead] = await result;

  assert.deepEqual([wasLeader, copy.isLeader()], [true, false]);
  await assert.rejects(copy.enter(null, "orders", lead), /db is no connection/);
});

test("the README's server exits by itself after two signals", { timeout: 60_000 }, async (t) => {
  const [, program] = /```js\n(.*?)```/s.exec(readFileSync(`${PACKAGE}README.md`, "utf8"));
  const source = `${program} process.kill(process.pid, "SIGTERM");`;
  const env = { HUSTINGS_LEAD: "always" };
  const app = spawn(process.execPath, ["--input-type=module", "-e", source], { cwd: PACKAGE, env });
  t.after(() => app.kill("SIGKILL"));

  await once(app.stdout, "data");
  app.kill();

  assert.deepEqual(await once(app, "exit"), [0, null]);
});
