// Tells a pool from a connection, each by what it has. Both have `query`, `connect`, `on` and `off`.

import { events } from "../builtins.js";
import type { PgPool } from "./pool-guard.js";
import { lenders, type PoolClient } from "./session.js";

/**
 * Throws for an object that shows neither. If it forwarded to a pool, a `BEGIN` would stay open for
 * other requests. Call it for each fenced call, because a `Proxy` may change its target.
 */
export function isPool(given: unknown): boolean {
  const db = Object(given) as object;
  if (typeof read(db, "query") !== "function" || typeof read(db, "on") !== "function") {
    throw new TypeError(
      "db is no connection: pass a Pool, a PoolClient or a Client of pg. In the block, " +
        "use drizzle(client), or Knex's .connection(client)",
    );
  }
  if ("totalCount" in db) return true;
  if (lenders.has(db)) return false;

  // A `Proxy` that answers every name with a function shows nothing. Do not read its `totalCount`,
  // because an automatic mock keeps each name that is read.
  const processID = read(db, "processID");
  if (typeof processID !== "function") {
    // `in` does not see through a `Proxy` that has only a `get` trap.
    if (typeof read(db, "totalCount") === "number") return true;
    if (typeof processID === "number" || showsConnection(db)) return false;
  }

  throw new TypeError(
    "db shows neither a pool nor a connection of pg. Pass the Pool or the client itself. Or make " +
      "the wrapper forward a pool's totalCount and connect, or a client's connectionParameters",
  );
}

/** Returns the pool that a wrapper forwards to, if the wrapper shows it. An emitter's `off` returns itself. */
export function poolBehind<P extends object>(db: P): P {
  const off = read(db, "off");
  const emitter: unknown = typeof off === "function" ? Reflect.apply(off, db, ["error", poolBehind]) : undefined;
  return emitter instanceof Object && "totalCount" in emitter ? (emitter as P) : db;
}

export function isPgPool(db: object): db is PgPool {
  return Array.isArray(read(db, "_clients"));
}

/**
 * Releases the client, and returns the pool that has taken it back. That finds the pool behind any
 * wrapper. A client has no reference to its pool, but the pool emits an event during the release.
 */
export function releaseToPool(client: PoolClient): PgPool | undefined {
  const emitters: object[] = [];
  const prototype = events.prototype as { emit: (...parameters: unknown[]) => boolean };
  const { emit } = prototype;

  prototype.emit = function (...parameters) {
    if (parameters[0] === "release") emitters.push(this);
    return emit.apply(this, parameters);
  };
  try {
    client.release(false);
  } finally {
    prototype.emit = emit;
  }
  return emitters.find(isPgPool);
}

function showsConnection(db: object): boolean {
  const parameters = read(db, "connectionParameters");
  if (typeof parameters === "object" && parameters !== null) return true;
  if (typeof read(db, "getTransactionStatus") === "function") return true;

  // Beside `connect`, it could be a pool's `release(client)`.
  return typeof read(db, "release") === "function" && read(db, "connect") === undefined;
}

/** A strict `Proxy` throws for a name that it does not know. */
function read(db: object, name: string): unknown {
  try {
    return Reflect.get(db, name);
  } catch {
    return undefined;
  }
}
