// Tells a pool from a connection, each by what it has. Both have `query`, `connect`, `on` and `off`.

import { type CallPath, PathWarning } from "./call-path.js";
import { lenders } from "./session.js";

type Kind = "pool" | "connection" | "unknown";

const unknownKind = new PathWarning();
/** Formatting a call path for each write of a healthy wrapper would cost too much. */
const warnedOf = new WeakSet();

/** Call it for each fenced call, because a `Proxy` may stand for a pool now and for a client later. */
export function kindOf(db: object): Kind {
  if ("totalCount" in db) return "pool";
  if (lenders.has(db)) return "connection";

  // A `Proxy` that answers every name with a function shows nothing. Return before reading
  // `totalCount`, because an automatic mock keeps each name that is read.
  const processID = read(db, "processID");
  if (typeof processID === "function") return "unknown";

  // `in` does not see through a `Proxy` that has only a `get` trap.
  if (typeof read(db, "totalCount") === "number") return "pool";
  return typeof processID === "number" || showsConnection(db) ? "connection" : "unknown";
}

export function warnOfUnknownKind(db: object, path: CallPath): void {
  if (warnedOf.has(db)) return;
  warnedOf.add(db);

  unknownKind.log(
    "db shows neither a pool nor a connection of pg, so the fence uses it as one connection, and sends " +
      "BEGIN through its query method. If it forwards to a pool, other requests can lose writes that " +
      "were acknowledged, and a former leader can write. Pass the Pool or the client itself. Or forward " +
      "a pool's totalCount and connect, or a client's connectionParameters",
    path.text,
  );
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
