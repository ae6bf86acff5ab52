// Keeps a fenced block from writing through its pool. Such a write would be unfenced, and would
// commit even if the block fails.
//
// The guard sits on the `query` of each of the pool's connections, which every wrapper and ORM ends
// up calling. It knows the block from the async context.

import { type Callback, type Query, wrapCallbacks } from "./query.js";
import { Reader } from "./read-only.js";
import { type Client, inTheseBlocks, isFenceQuery, outsideBlocks, uncommittedBlocks } from "./session.js";

/** The part of pg's `Pool` that the guard uses. */
export interface PgPool {
  /** Identifies the pool, because all its proxies show the same object. */
  readonly options: object;
  /** Its connections so far. Only this private field shows those that are checked out. */
  readonly _clients?: Connection[];
  prependListener(event: "acquire", listener: (client: Connection) => void): unknown;
}

interface Connection extends Client {
  end(): unknown;
  release: Callback;
}

/** The guarded pools, by their `options`. */
const pools = new WeakMap<object, PgPool>();
const poolsOfClients = new WeakMap<object, PgPool>();
/** The connections that a block has checked out. They stay read-only until their release, even if the block ends first. */
const takenByBlocks = new WeakSet<object>();
const wrappedConnects = new WeakSet<object>();

/** Returns the object that stands for this pool in `Session.guarded`. */
export function guardPool(pool: PgPool): PgPool {
  const known = pools.get(pool.options);
  if (known !== undefined) return known;
  pools.set(pool.options, pool);

  for (const client of pool._clients ?? []) guardClient(client, pool);
  pool.prependListener("acquire", (client) => {
    guardClient(client, pool);
  });

  // A `Proxy` with only a `get` trap passes itself as `this`, so nothing leads to the pool but its class.
  wrapConnect(Object.hasOwn(pool, "options") ? pool : (pool.constructor.prototype as object));
  return pool;
}

export function guardedPoolOf(client: object): PgPool | undefined {
  return poolsOfClients.get(client);
}

function guardClient(client: Connection, pool: PgPool): void {
  if (poolsOfClients.has(client)) return;
  poolsOfClients.set(client, pool);

  wrapMethod(client, "query", (original) => {
    const reader = new Reader((query) => original(client, query), () => void client.end());

    return (_, parameters) => {
      const query = parameters as Query;
      if (isFenceQuery()) return reader.pass(query);

      const blocks = uncommittedBlocks();
      const isBeside = takenByBlocks.has(client) || blocks.some((block) => block.guarded === pool);
      if (!isBeside) return reader.pass(query);

      // An ORM may hold the connection that its caller has passed to the fence.
      const isFenced = blocks.some((block) => block.client === client);
      const bound = wrapCallbacks(query, inTheseBlocks);
      return isFenced ? reader.pass(bound) : reader.read(bound);
    };
  });
}

/** pg calls the callback of `connect`, and so runs `pool.query`, in the context of whoever frees a connection. */
function wrapConnect(holder: object): void {
  if (wrappedConnects.has(holder)) return;
  wrappedConnects.add(holder);

  wrapMethod(holder, "connect", (original) => (receiver, parameters) => {
    const pool = pools.get((receiver as PgPool).options);
    if (pool === undefined) return original(receiver, parameters);

    const isInBlock = uncommittedBlocks().some((block) => block.guarded === pool);
    const [callback] = parameters;

    // The events of a new connection would otherwise count as the block's, whoever uses it later.
    if (typeof callback !== "function") {
      const connecting = outsideBlocks(() => original(receiver, parameters)) as Promise<Connection>;
      return isInBlock ? connecting.then(markTaken) : connecting;
    }

    const resume = inTheseBlocks(callback as Callback);
    function onConnect(error: unknown, client: Connection | undefined, release: unknown): void {
      resume(error, client, isInBlock && client ? markTaken(client).release : release);
    }
    return outsideBlocks(() => original(receiver, [onConnect]));
  });
}

function markTaken(client: Connection): Connection {
  takenByBlocks.add(client);

  // A release runs the pool's listeners, and serves the next request.
  const { release } = client;
  client.release = (...parameters) => {
    takenByBlocks.delete(client);
    return outsideBlocks(() => release.apply(client, parameters));
  };
  return client;
}

type Method = (receiver: unknown, parameters: unknown[]) => unknown;

function wrapMethod(holder: object, name: string, wrap: (original: Method) => Method): void {
  // Instrumentation may replace the prototype's method later, so each call looks it up. An own method
  // comes from its descriptor, because a `get` trap may return a function that would call our wrapper.
  const own = Reflect.getOwnPropertyDescriptor(holder, name)?.value as Callback | undefined;
  const prototype = Reflect.getPrototypeOf(holder) as object;
  const current = () => own ?? (Reflect.get(prototype, name) as Callback);
  const wrapped = wrap((receiver, parameters) => Reflect.apply(current(), receiver, parameters));

  // A proxy keeps the properties of a test's spy, such as `pool.connect.mock`.
  const value = new Proxy(current(), {
    apply: (_, receiver, parameters) => wrapped(receiver, parameters),
    get: (_, property): unknown => Reflect.get(current(), property),
  });
  Reflect.defineProperty(holder, name, { value, writable: true, configurable: true });
}
