// Books transfers. Each block awaits a fenced helper on the pool, and all but the first overdraw the account.
/* global process */
import { createRequire } from "node:module";

const require = createRequire(import.meta.resolve("../../../clients/node/package.json"));
const { whileLeader } = require("hustings");
const { enter, transaction } = require("hustings/fence");
const { Pool } = require("pg");

const pool = new Pool({ connectionString: process.env.DATABASE_URL });
const change = (id, sum) => (db) => db.query("UPDATE accounts SET balance = balance + $2 WHERE id = $1", [id, sum]);

await whileLeader(async (lead) => {
  await enter(pool, "ledger", lead);
  const fenced = (body) => transaction(pool, "ledger", lead, body);

  for (let count = 0; count < 6; count += 1) {
    await fenced((db) => Promise.all([change(1, -100)(db), fenced(change(2, 100))])).catch(() => undefined);
  }
});
await pool.end();
