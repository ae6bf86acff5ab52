// Calls the functions of manual.mjs once, in a scheduled job. The argument says which they are.
import console from "node:console";
import process from "node:process";
import { Job, whileLeader } from "hustings";
import pg from "pg";
import * as manual from "./manual.mjs";

const pool = new pg.Pool();

const calls = {
  pg: (lead) => manual.order(pool, lead),

  async orms(lead) {
    const { integer, pgTable } = await import("drizzle-orm/pg-core");
    await manual.withDrizzle(pool, lead, pgTable("orders", { number: integer() }));

    const { default: knex } = await import("knex");
    await manual.withKnex(pool, lead, knex({ client: "pg" }));
  },

  child: (lead) => manual.runChild(lead, "sh", "-c", "sleep 15; echo exported"),
};

let hasEnded = false;

async function once(lead) {
  console.log("tick");
  if (hasEnded) return;

  await calls[process.argv[2]](lead);
  hasEnded = true;
  console.log("ended");
}

const shutdown = new AbortController();
process.on("SIGTERM", () => shutdown.abort());

await whileLeader([new Job("once", once, { schedule: "2s" })], { signal: shutdown.signal });
await pool.end();
