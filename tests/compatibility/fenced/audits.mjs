// Audits each payment with a nested call on the pool, which it does not await. Every second payment is
// declined, and the process pauses once, within the default tolerance, in one that is not.
/* global process */
import { createRequire } from "node:module";
import { setTimeout as delay } from "node:timers/promises";

const require = createRequire(import.meta.resolve("../../../clients/node/package.json"));
const { whileLeader } = require("hustings");
const { enter, transaction } = require("hustings/fence");
const { Pool } = require("pg");

const pool = new Pool({ connectionString: process.env.DATABASE_URL });
const pause = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1700);
const askBank = () => delay(100);

await whileLeader(async (lead) => {
  await enter(pool, "ledger", lead);
  const fenced = (body) => transaction(pool, "ledger", lead, body);
  const audits = [];

  for (let id = 0; id < 10; id += 1) {
    await fenced(async () => {
      audits.push(fenced((db) => db.query("INSERT INTO audit VALUES ($1)", [id])));
      if (id === 4) pause();
      await askBank();
      if (id % 2) throw new Error("declined");
    }).catch(() => undefined);
  }
  return Promise.all(audits);
});
await pool.end();
