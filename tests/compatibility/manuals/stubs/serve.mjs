// Calls the functions of a module from the manual once, in a scheduled job.
// Usage: serve.mjs CALL [MODULE]
import console from "node:console";
import process from "node:process";
import { Job, whileLeader } from "hustings";
import { enter, transaction } from "hustings/fence";
import pg from "pg";

const [call, file = "manual.mjs"] = process.argv.slice(2);
const manual = await import(`./${file}`);
const pool = new pg.Pool();

const calls = {
  pg: (lead) => manual.order(pool, lead),

  async orms(lead) {
    const { integer, pgTable } = await import("drizzle-orm/pg-core");
    await manual.withDrizzle(pool, lead, pgTable("orders", { number: integer() }));

    const { default: knex } = await import("knex");
    await manual.withKnex(pool, lead, knex({ client: "pg" }));
  },

  async ormPool(lead) {
    const { drizzle } = await import("drizzle-orm/node-postgres");
    await enter(pool, "orders", lead);
    await transaction(pool, "orders", lead, (client) =>
      drizzle(manual.poolOf(client)).transaction((db) => db.execute("INSERT INTO orders VALUES (1)")),
    );
  },

  typeorm: (lead) => manual.order({ driver: { master: pool }, transaction: typeormTransaction }, lead),

  child: (lead) => manual.runChild(lead, "sh", "-c", "sleep 15; echo exported"),
};

/** Stands in for `DataSource.transaction`, because only `.ci/fence orms` installs TypeORM. */
async function typeormTransaction(block) {
  const client = await pool.connect();
  const save = (_, { number }) => client.query("INSERT INTO orders VALUES ($1)", [number]);

  await client.query("START TRANSACTION");
  await block({ queryRunner: { connect: async () => client }, save });
  await client.query("COMMIT");
  client.release();
}

let hasEnded = false;

async function once(lead) {
  console.log("tick");
  if (hasEnded) return;

  await calls[call](lead);
  hasEnded = true;
  console.log("ended");
}

const shutdown = new AbortController();
process.on("SIGTERM", () => shutdown.abort());

await whileLeader([new Job("once", once, { schedule: "2s" })], { signal: shutdown.signal });
await pool.end();
