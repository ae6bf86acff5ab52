// Node work that the manuals describe only in prose. The argument names it.
import console from "node:console";
import { existsSync } from "node:fs";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { whileLeader } from "hustings";
import { enter, transaction } from "hustings/fence";

// A busy machine must not reach the fence's limits.
const LIMITS = { waitMax: 20_000 };

const shutdown = new AbortController();
process.on("SIGTERM", () => shutdown.abort());

const programs = {
  /** Shows progress after each item, and then polls an empty queue. */
  async consumer(lead) {
    for (let number = 0; number < 30; number += 1) {
      await delay(100);
      console.log(`item ${number}`);
      lead.alive();
    }

    console.log("idle");
    while (await lead.sleep(1000));
  },

  /** Calls a synchronous client, which answers when the file `block` is gone. */
  async "blocking-call"(lead) {
    while (await lead.sleep(500)) {
      console.log("tick");
      if (existsSync("block")) {
        console.log("blocked");
        waitForAnswer();
      }
    }
  },

  async returns(lead) {
    await importOnce(lead);
    return true;
  },

  async aborts(lead) {
    await importOnce(lead);
    shutdown.abort();
  },

  /** The nested calls get the client of the block around them, and commit or roll back with it. */
  awaited: withPool(async (fenced) => {
    await fenced(async (client) => {
      await insert("outer")(client);
      await fenced(insert("nested"), client);
      await fenced(insert("nested again"), client);
    });

    await fenced(async (client) => {
      await insert("declined")(client);
      await fenced(insert("declined nested"), client);
      throw new Error("declined");
    }).catch((error) => console.log(error.message));
  }),
};

function waitForAnswer() {
  const never = new Int32Array(new SharedArrayBuffer(4));
  while (existsSync("block")) Atomics.wait(never, 0, 0, 100);
}

async function importOnce(lead) {
  await lead.sleep(300);
  console.log("imported");
}

/** Returns work that gives `write` a function for fenced blocks, by default on one pool. */
function withPool(write) {
  return async (lead) => {
    const { default: pg } = await import("pg");
    const pool = new pg.Pool();
    await enter(pool, "orders", lead, LIMITS);
    await write((block, db = pool) => transaction(db, "orders", lead, block, LIMITS));
    await pool.end();

    console.log("ended");
    await lead.sleep(Infinity);
  };
}

function insert(note) {
  return (client) => client.query("INSERT INTO audit VALUES ($1)", [note]);
}

await whileLeader(programs[process.argv[2]], { signal: shutdown.signal });
