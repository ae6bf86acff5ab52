// Express with pg, as in clients/node/README.md and docs/fences.md.
/* global console, fetch, process */
import express from "express";
import { Job, whileLeader } from "hustings";
import { enter, transaction } from "hustings/fence";
import pg from "pg";

const { DATABASE_URL, RELEASE, UPSTREAM_URL } = process.env;
const INSERT = "INSERT INTO effects (job, due, fence, release) VALUES ($1, $2, $3, $4)";

const pool = new pg.Pool({ connectionString: DATABASE_URL });
pool.on("error", (error) => console.error("lost an idle connection:", error.message));

async function runOnce(job, lead) {
  const due = lead.due.getTime() / 1000;

  await enter(pool, job, lead);
  const done = await pool.query("SELECT FROM effects WHERE job = $1 AND due = $2", [job, due]);
  if (done.rowCount > 0) return;

  try {
    // Without `lead.signal`, nothing can cancel this call.
    await fetch(`${UPSTREAM_URL}/${job}/${due}/${lead.node}/${process.pid}`);
    await transaction(pool, job, lead, (client) => client.query(INSERT, [job, due, lead.fence, RELEASE]));
  } finally {
    console.log(`ended ${job} ${due} in ${process.pid}`);
  }
}

const jobs = ["bill", "chat"].map((job) => new Job(job, (lead) => runOnce(job, lead), { schedule: "2s", timeout: 4000 }));

const app = express();
app.get("/", (request, response) => response.json({ release: RELEASE }));
const server = app.listen(Number(process.argv[2]), "127.0.0.1");

const shutdown = new AbortController();
process.on("SIGTERM", () => shutdown.abort());
await whileLeader(jobs, { signal: shutdown.signal });

server.close();
await pool.end();
