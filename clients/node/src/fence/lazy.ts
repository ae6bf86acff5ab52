// Finds a query that a block has returned without running it. The builders of Drizzle, Knex and
// Prisma run at their `then`, so the caller's `await` would run such a query after the commit.

import { types } from "../builtins.js";

export function refuseLazyQueries(result: unknown): void {
  // A `Set` visits what is added during the loop, and each object once.
  const values = new Set([result]);
  for (const value of values) {
    if (!isObject(value) || types.isPromise(value)) continue;

    if (isThenable(value)) {
      throw new TypeError(
        "the fenced block has returned a query that has not run, and would run unfenced. " +
          "Await each query inside the block",
      );
    }
    for (const part of partsOf(value)) if (isObject(part)) values.add(part);
  }
}

/** Looks only into plain containers, and calls no getter. */
function partsOf(value: object): Iterable<unknown> {
  if (Array.isArray(value) || value instanceof Set || value instanceof Map) return value.values();

  const prototype = Reflect.getPrototypeOf(value);
  if (prototype !== Object.prototype && prototype !== null) return [];
  return Object.keys(value).map((name): unknown => Reflect.getOwnPropertyDescriptor(value, name)?.value);
}

/** A strict `Proxy` throws for a name that it does not know. */
function isThenable(value: object): boolean {
  try {
    return typeof Reflect.get(value, "then") === "function";
  } catch {
    return false;
  }
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}
