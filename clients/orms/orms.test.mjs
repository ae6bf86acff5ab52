// Node's ORMs in a fenced block, on a real PostgreSQL: on the block's pool, and with the manual's recipes.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { inspect } from "node:util";

import postgresJs from "postgres";

import { enter, transaction } from "../node/dist/fence.js";
import { leader } from "../node/test/leases.mjs";
import { startPostgres } from "../node/test/postgres.mjs";
import { ORMS } from "./orms.mjs";
import { checkTypes, load } from "./project.mjs";

const SERVER = startPostgres();
const PATIENT = { waitMax: 600_000 };

/** An ORM may wrap pg's error. */
const isRefusal = (error) => /only to read/.test(inspect(error, { depth: 5 }));

function decline() {
  throw new RangeError("declined");
}

/** The table `orders` has the row 0, which `committed` leaves out. */
async function database(t, orm) {
  const { pool, db, close } = await orm.open(SERVER);
  t.after(close);
  await pool.query("DROP TABLE IF EXISTS orders; CREATE TABLE orders (number INT PRIMARY KEY); INSERT INTO orders VALUES (0)");
  await pool.query("DO $$ BEGIN TRUNCATE raft_fence; EXCEPTION WHEN undefined_table THEN END $$");
  await enter(pool, "orders", leader(1), PATIENT);

  return {
    pool,
    db,
    fenced: (body) => transaction(pool, "orders", leader(1), body, PATIENT),
    committed: async () => (await pool.query("SELECT number FROM orders WHERE number > 0 ORDER BY 1")).rows.map((row) => row.number),
  };
}

for (const [name, orm] of Object.entries(ORMS)) {
  for (const [way, read] of Object.entries(orm.reads)) {
    test(`${name}, ${way}: a block reads through the pool`, async (t) => {
      const { db, fenced } = await database(t, orm);

      assert.deepEqual((await fenced(() => read(db))).map((row) => row.number), [0]);
    });
  }

  for (const [way, write] of Object.entries({ ...orm.writes, ...orm.rawWrites })) {
    test(`${name}, ${way}: a block cannot write through the pool, and a request beside it can`, async (t) => {
      const { db, fenced, committed } = await database(t, orm);
      const request = AsyncLocalStorage.bind(async () => await write(db, 1));

      await assert.rejects(fenced(() => write(db, 9)), isRefusal);
      await assert.rejects(fenced(async () => void (await write(db, 9))), isRefusal);
      await fenced(request);

      assert.deepEqual(await committed(), [1]);
    });
  }

  for (const [way, write] of Object.entries(orm.on ? orm.writes : {})) {
    test(`${name}, ${way}: the recipe commits and rolls back with the block`, async (t) => {
      const { pool, fenced, committed } = await database(t, orm);

      await assert.rejects(fenced(async (client) => decline(await write(orm.on(client), 9))), RangeError);
      await fenced((client) => write(orm.on(client), 1));
      await enter(pool, "orders", leader(2), PATIENT);
      await assert.rejects(fenced((client) => write(orm.on(client), 9)), { code: "FENCE_REFUSED" });

      assert.deepEqual(await committed(), [1]);
    });
  }

  if (orm.on) {
    test(`${name}: a failed transaction of the recipe fails the block, even if that catches it`, async (t) => {
      const { fenced, committed } = await database(t, orm);

      await assert.rejects(fenced(async (client) => {
        await orm.writes.transaction(orm.on(client), 9);
        await assert.rejects(orm.writes.transaction(orm.on(client), 0));
      }), /ended or has failed/);

      assert.deepEqual(await committed(), []);
    });
  }
}

for (const [name, way] of [["Drizzle", "insert"], ["Knex", "insert"], ["Prisma 7", "create"], ["Prisma 8", "createAll"]]) {
  test(`${name}: a block cannot return its lazy queries for the caller to await`, async (t) => {
    const { db, fenced, committed } = await database(t, ORMS[name]);

    await assert.rejects(fenced(() => ({ all: [8, 9].map((number) => ORMS[name].writes[way](db, number)) })), TypeError);

    assert.deepEqual(await committed(), []);
  });
}

test("TypeORM: the recipe commits, refuses a former leader, and guards the pool", async (t) => {
  const { order } = await load("orm-typeorm.ts");
  const { pool, db, committed } = await database(t, ORMS.TypeORM);

  // This listener runs in the block, and writes past its manager.
  db.subscribers.push({ beforeInsert: () => db.query("INSERT INTO orders VALUES (9)") });
  await assert.rejects(order(db, leader(1)), isRefusal);
  db.subscribers.splice(0, 1, { afterInsert: decline });
  await assert.rejects(order(db, leader(1)), RangeError);

  // The successor enters between the recipe's `enter` and its write.
  db.subscribers.splice(0, 1, { afterTransactionStart: () => enter(pool, "orders", leader(2), PATIENT) });
  await assert.rejects(order(db, leader(1)), { code: "FENCE_REFUSED" });
  assert.deepEqual(await committed(), []);

  db.subscribers.pop();
  await order(db, leader(2));
  assert.deepEqual(await committed(), [1]);
});

test("postgres.js is refused", async () => {
  await assert.rejects(enter(postgresJs(SERVER), "orders", leader(1)), TypeError);
});

test("the recipes have no type error", checkTypes);
