// The ways in which each ORM reads and writes.
//
// `open` resolves to the ORM's usual object and its pool. `on` returns its object for a block's client.
// Each write stores the given number. `rawWrites` are tried only on the pool.

import { PrismaPg } from "@prisma/adapter-pg";
import postgres from "@prisma/orm-postgres/runtime";
import { sql as drizzleSql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable } from "drizzle-orm/pg-core";
import knex from "knex";
import { Kysely, PostgresDialect, sql as kyselySql } from "kysely";
import pg from "pg";
import Cursor from "pg-cursor";
import QueryStream from "pg-query-stream";
import { DataSource, EntitySchema } from "typeorm";

import { load } from "./project.mjs";

const { PrismaClient } = await load("generated/client.ts");
const { contract } = await load("schema.ts");
const { poolOf } = await load("orm-pool.ts");

const ORDERS = pgTable("orders", { number: integer() });
const ORDER = new EntitySchema({ name: "Order", tableName: "orders", columns: { number: { type: Number, primary: true } } });
const READ_WRITE = "SET TRANSACTION READ WRITE";

const insert = (number) => `INSERT INTO orders VALUES (${number}) RETURNING number`;

function onPool(create) {
  return (server) => {
    const pool = new pg.Pool(server);
    return { pool, db: create(pool), close: () => pool.end() };
  };
}

async function using(resource, use) {
  try {
    return await use(resource);
  } finally {
    await resource.release();
  }
}

/** Calls `run` with each statement in turn. */
async function each(statements, run) {
  for (const statement of statements) await run(statement);
}

export const ORMS = {
  pg: {
    open: onPool((pool) => pool),
    reads: {
      stream: async (db) => using(await db.connect(), (client) => client.query(new QueryStream("TABLE orders")).toArray()),
    },
    writes: {},
    rawWrites: {
      cursor: async (db, number) => using(await db.connect(), (client) => client.query(new Cursor(insert(number))).read(10)),
      "each row of a stream": async (db, number) => using(await db.connect(), async (client) => {
        const writes = [];
        const stream = client.query(new QueryStream("SELECT 1")).on("data", () => writes.push(db.query(insert(number))));
        await new Promise((resolve) => stream.on("close", resolve));
        await Promise.all(writes);
      }),
    },
  },

  Drizzle: {
    open: onPool((pool) => drizzle(pool)),
    on: (client) => drizzle(poolOf(client)),
    reads: {
      select: (db) => db.select().from(ORDERS),
      transaction: (db) => db.transaction((tx) => tx.select().from(ORDERS), { isolationLevel: "repeatable read" }),
    },
    writes: {
      insert: (db, number) => db.insert(ORDERS).values({ number }),
      prepared: (db, number) => db.insert(ORDERS).values({ number }).prepare(`add${number}`).execute(),
      execute: (db, number) => db.execute(drizzleSql.raw(insert(number))),
      transaction: (db, number) => db.transaction((tx) => tx.insert(ORDERS).values({ number })),
      savepoint: (db, number) => db.transaction((tx) => tx.transaction((inner) => inner.insert(ORDERS).values({ number }))),
    },
    rawWrites: {
      "read write": (db, number) => db.transaction((tx) => tx.insert(ORDERS).values({ number }), { accessMode: "read write" }),
      "after a commit": (db, number) => db.transaction((tx) => each(["COMMIT", insert(number)], (text) => tx.execute(text))),
    },
  },

  Knex: {
    open: onPool((pool) => knex({ client: "pg", connectionPool: pool })),
    reads: {
      select: (db) => db("orders").select(),
      // Outside a transaction, Knex releases a stream's connection twice, which pg's pool refuses.
      stream: (db) => db.transaction((tx) => tx("orders").stream().toArray()),
      transaction: (db) => db.transaction((tx) => tx("orders").select(), { isolationLevel: "repeatable read" }),
    },
    writes: {
      insert: (db, number) => db("orders").insert({ number }),
      batch: (db, number) => db.batchInsert("orders", [{ number }]),
      transaction: (db, number) => db.transaction((tx) => tx("orders").insert({ number })),
    },
    rawWrites: {
      stream: (db, number) => db.transaction((tx) => tx.raw(insert(number)).stream().toArray()),
      "read write": (db, number) => db.transaction((tx) => each([READ_WRITE, insert(number)], (text) => tx.raw(text))),
      "after a commit": (db, number) => db.raw(`COMMIT; ${insert(number)}`),
    },
  },

  Kysely: {
    open: onPool((pool) => new Kysely({ dialect: new PostgresDialect({ pool, cursor: Cursor }) })),
    on: (await load("orm-kysely.ts")).kyselyOn,
    reads: {
      select: (db) => db.selectFrom("orders").selectAll().execute(),
      stream: (db) => Array.fromAsync(db.selectFrom("orders").selectAll().stream()),
      transaction: (db) => db.transaction().setIsolationLevel("serializable").execute((tx) => tx.selectFrom("orders").selectAll().execute()),
    },
    writes: {
      insert: (db, number) => db.insertInto("orders").values({ number }).execute(),
      connection: (db, number) => db.connection().execute((one) => one.insertInto("orders").values({ number }).execute()),
      transaction: (db, number) => db.transaction().execute((tx) => tx.insertInto("orders").values({ number }).execute()),
    },
    rawWrites: {
      stream: (db, number) => Array.fromAsync(db.insertInto("orders").values({ number }).returningAll().stream()),
      "read write": (db, number) => db.transaction().setAccessMode("read write").execute((tx) => kyselySql.raw(insert(number)).execute(tx)),
      "after a commit": (db, number) => db.connection().execute((one) => each(["COMMIT", insert(number)], (text) => kyselySql.raw(text).execute(one))),
    },
  },

  "Prisma 7": {
    open: onPool((pool) => new PrismaClient({ adapter: new PrismaPg(pool) })),
    on: (await load("orm-prisma7.ts")).prismaOn,
    reads: {
      findMany: (db) => db.order.findMany(),
      "batched findUnique": (db) => Promise.all([0, -1].map((number) => db.order.findUnique({ where: { number } }))).then((rows) => rows.filter(Boolean)),
      transaction: (db) => db.$transaction((tx) => tx.order.findMany(), { isolationLevel: "Serializable" }),
    },
    writes: {
      create: (db, number) => db.order.create({ data: { number } }),
      upsert: (db, number) => db.order.upsert({ where: { number }, create: { number }, update: {} }),
      raw: (db, number) => db.$executeRawUnsafe(insert(number)),
      batch: (db, number) => db.$transaction([db.order.findMany(), db.order.create({ data: { number } })]),
      transaction: (db, number) => db.$transaction((tx) => tx.order.create({ data: { number } })),
    },
    rawWrites: {
      "read write": (db, number) => db.$transaction((tx) => each([READ_WRITE, insert(number)], (text) => tx.$executeRawUnsafe(text))),
      "after a commit": (db, number) => db.$transaction((tx) => each(["COMMIT", insert(number)], (text) => tx.$executeRawUnsafe(text))),
    },
  },

  "Prisma 8": {
    open: onPool((pool) => postgres({ contract, pg: pool, verifyContractSignature: false })),
    on: (await load("orm-prisma8.ts")).prismaOn,
    reads: {
      all: (db) => db.orm.public.Order.all(),
      transaction: (db) => db.transaction(async (tx) => await tx.orm.public.Order.all()),
    },
    writes: {
      create: (db, number) => db.orm.public.Order.create({ number }),
      createAll: (db, number) => db.orm.public.Order.createAll([{ number }]),
      transaction: (db, number) => db.transaction((tx) => tx.orm.public.Order.create({ number })),
    },
    rawWrites: {},
  },

  TypeORM: {
    async open({ user, ...server }) {
      const db = await new DataSource({ type: "postgres", ...server, username: user, entities: [ORDER] }).initialize();
      return { pool: db.driver.master, db, close: () => db.destroy() };
    },
    reads: {
      find: (db) => db.manager.find(ORDER),
      stream: (db) => using(db.createQueryRunner(), async (runner) => (await runner.stream("TABLE orders")).toArray()),
      transaction: (db) => db.transaction("SERIALIZABLE", (manager) => manager.find(ORDER)),
    },
    writes: {
      save: (db, number) => db.manager.save(ORDER, { number }),
      insert: (db, number) => db.getRepository(ORDER).insert({ number }),
      query: (db, number) => db.query(insert(number)),
      transaction: (db, number) => db.transaction((manager) => manager.save(ORDER, { number })),
    },
    rawWrites: {
      stream: (db, number) => using(db.createQueryRunner(), async (runner) => (await runner.stream(insert(number))).toArray()),
      "read write": (db, number) => db.transaction((manager) => each([READ_WRITE, insert(number)], (text) => manager.query(text))),
      "after a commit": (db, number) => db.transaction((manager) => each(["COMMIT", insert(number)], (text) => manager.query(text))),
    },
  },
};
