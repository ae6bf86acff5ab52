// Keeps a fenced block from writing through its pool. Such a write would be unfenced, and would
// commit even if the block fails.

import { codeOf, explain } from "./limits.js";
import { openBlocks, outsideBlocks, type Pool, type PoolClient } from "./session.js";

type Connect = (...parameters: unknown[]) => unknown;
type Release = (error?: unknown) => void;
type OnConnect = (error: unknown, client?: PoolClient, release?: Release) => void;

const READ_ONLY = "25006";
const RULE =
  "a fenced block may use its pool only to read, with pool.query. Use the block's client, as in " +
  "drizzle(client), or a second pool for writes that must not roll back with the block";

const guardedPools = new WeakSet<Pool>();
/** For each of our wrappers of `connect`, the objects that lead to it: a pool, and proxies of that pool. */
const wrappers = new WeakMap<Connect, WeakSet<Pool>>();

/**
 * Wraps the pool's `connect`, which `pool.query` calls too. The event "acquire" would not do: pg emits
 * it in a later tick, without the caller's stack, and for a full pool in the context of other code.
 */
export function guardPool(pool: Pool): void {
  if (guardedPools.has(pool)) return;
  guardedPools.add(pool);

  // Instrumentation may replace the prototype's method later, so each call looks it up. An own method
  // comes from its descriptor, because a `get` trap may return a function that would call our wrapper.
  const own = Reflect.getOwnPropertyDescriptor(pool, "connect");
  const original = (own ? { connect: own.value as unknown } : Reflect.getPrototypeOf(pool)) as { connect: Connect } | null;

  // A pool that forwards through a trap or a getter has no method of its own to wrap.
  if (typeof original?.connect !== "function") return;

  // With a new `Proxy` of one pool for each call, the wrappers would pile up.
  const aliases = wrappers.get(original.connect);
  if (aliases !== undefined) {
    aliases.add(pool);
    return;
  }

  // A proxy keeps the properties of a test's spy, such as `pool.connect.mock`.
  const pools = new WeakSet([pool]);
  const connect = new Proxy(original.connect, {
    apply(_, receiver, parameters): unknown {
      const isInBlock = openBlocks().some((block) => block.pool !== undefined && pools.has(block.pool));
      if (!isInBlock) return Reflect.apply(original.connect, receiver, parameters);

      // `pool.query` passes a callback, and runs one query. Any other user could commit, and then write.
      const [callback] = parameters as unknown[];
      if (typeof callback !== "function") return Promise.reject(new Error(RULE));

      // The events of a new connection would otherwise count as the block's, whoever uses it later.
      return outsideBlocks(() => Reflect.apply(original.connect, receiver, [readingOnly(callback as OnConnect)]));
    },
    get: (_, name): unknown => Reflect.get(original.connect, name),
  });
  wrappers.set(connect, pools);
  Reflect.defineProperty(pool, "connect", { value: connect, writable: true, configurable: true });
}

/** Hands the client on in a read-only transaction, which its release ends. */
function readingOnly(callback: OnConnect): OnConnect {
  return (error, client) => {
    if (error || client === undefined) {
      callback(error);
      return;
    }

    // pg emits a lost connection as an event too, which ends the process if nobody listens.
    const ignore = () => undefined;
    const release = client.release.bind(client);
    client.on("error", ignore);

    const giveBack: Release = (error) => {
      client.off("error", ignore);
      outsideBlocks(() => {
        release(Boolean(error));
      });
    };

    // An error destroys the connection. A rollback would drop a NOTIFY, which needs no write.
    const end: Release = (error) => {
      if (error instanceof Error && codeOf(error) === READ_ONLY) explain(error, RULE);
      if (error) giveBack(error);
      else client.query("COMMIT").then(ignore).then(giveBack, giveBack);
    };

    client.release = end;
    client.query("BEGIN READ ONLY").then(
      () => {
        callback(undefined, client, end);
      },
      (error: unknown) => {
        giveBack(error);
        callback(error);
      },
    );
  };
}
