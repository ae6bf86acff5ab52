// Borrows a connection of a pool for one fenced call, and warns of unfenced use of that pool.

import { CallPath, PathWarning } from "./call-path.js";
import { type Client, listening, openBlocks, outsideBlocks, type Pool, Session } from "./session.js";

export interface ObservablePool extends Pool {
  readonly waitingCount: number;
}

interface PoolClient extends Client {
  release(destroy: boolean): void;
}

/** The call that needs a connection. */
export interface Request {
  readonly resource: string;
  readonly path: CallPath;
  /** Ends the wait for the pool, with the error of `abortError`. */
  readonly signal: AbortSignal | undefined;
  abortError(): Error;
}

type Connect = (...parameters: unknown[]) => unknown;

const watchedPools = new WeakSet<Pool>();
/** For each of our wrappers of `connect`, the objects that lead to it: a pool, and proxies of that pool. */
const wrappers = new WeakMap<Connect, WeakSet<Pool>>();
/** The calls that each signal ends. They share one listener, because Node warns of more than ten. */
const waiters = new WeakMap<AbortSignal, Set<() => void>>();
const unfencedUse = new PathWarning();

export async function borrowing<T>(pool: ObservablePool, request: Request, use: (session: Session) => Promise<T>): Promise<T> {
  watchForUnfencedUse(pool);

  const client = await connect(pool, request);
  const session = new Session(client, request, pool, undefined);

  let isReleased = false;
  function release(destroy: boolean): void {
    if (isReleased) return;
    isReleased = true;
    client.off("error", onLoss);
    outsideBlocks(() => {
      client.release(destroy);
    });
  }

  // A block may be waiting for the pool that it has filled. Its idle limit ends that wait here.
  function onLoss(): void {
    session.wasPoolFull = pool.waitingCount > 0;
    release(true);
  }

  client.on("error", onLoss);
  try {
    // This call got its connection only because the outer block failed, so it must not commit.
    const failed = openBlocks().find((block) => block.pool === pool && block.wasPoolFull);
    if (failed?.lostBy !== undefined) throw failed.lostBy;

    return await listening(session, use);
  } finally {
    release(session.lostBy !== undefined);
  }
}

/** pg cannot withdraw a request for a connection, so one that arrives too late is given back. */
async function connect(pool: Pool, request: Request): Promise<PoolClient> {
  const { signal } = request;
  if (signal?.aborted) throw request.abortError();

  return new Promise((resolve, reject) => {
    function onAbort(): void {
      reject(request.abortError());
    }

    function onConnect(client: PoolClient): void {
      if (signal?.aborted) client.release(false);
      else resolve(client);
    }

    const waiting = signal && waitersOf(signal).add(onAbort);
    outsideBlocks(() => {
      const connecting = (pool.connect() as Promise<PoolClient>).then(onConnect, reject);
      void connecting.finally(() => waiting?.delete(onAbort));
    });
  });
}

function waitersOf(signal: AbortSignal): Set<() => void> {
  const known = waiters.get(signal);
  if (known !== undefined) return known;

  const waiting = new Set<() => void>();
  waiters.set(signal, waiting);
  signal.addEventListener("abort", () => {
    for (const onAbort of waiting) onAbort();
  });
  return waiting;
}

/**
 * Wraps the pool's `connect`, which `pool.query` calls too. The event "acquire" would not do: pg emits
 * it in a later tick, without the caller's stack, and for a full pool in the context of other code.
 */
function watchForUnfencedUse(pool: Pool): void {
  if (watchedPools.has(pool)) return;
  watchedPools.add(pool);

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
      const block = openBlocks().find((block) => block.pool !== undefined && pools.has(block.pool));
      if (block !== undefined) warnOfUnfencedUse(block);
      return Reflect.apply(original.connect, receiver, parameters);
    },
    get: (_, name): unknown => Reflect.get(original.connect, name),
  });
  wrappers.set(connect, pools);
  Reflect.defineProperty(pool, "connect", { value: connect, writable: true, configurable: true });
}

function warnOfUnfencedUse(block: Session): void {
  unfencedUse.log(
    "code in a fenced block took another connection of the pool, as pool.query does. Its queries are " +
      "not fenced, and do not roll back with the block. Use the block's client, or drizzle(client)",
    new CallPath().textInside(block.path),
  );
}
