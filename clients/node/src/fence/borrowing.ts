// Borrows a connection of a pool for one fenced call.

import { isPgPool, releaseToPool } from "./kind.js";
import { guardedPoolOf, guardPool, type PgPool } from "./pool-guard.js";
import { listening, openBlocks, outsideBlocks, type Pool, type PoolClient, Session } from "./session.js";

export interface ObservablePool extends Pool {
  readonly waitingCount: number;
}

/** The call that needs a connection. */
export interface Request {
  readonly resource: string;
  /** The milliseconds for which it waits for the resource. */
  readonly waitLimit: number;
  /** Ends the wait for the pool, with the error of `abortError`. */
  readonly signal: AbortSignal | undefined;
  abortError(): Error;
}

/** The pool behind each wrapper that also wraps the pool's clients. Undefined if there is none of pg. */
const hiddenPools = new WeakMap<Pool, PgPool | undefined>();
/** For each signal, the functions that end the waits for a pool. */
const waiters = new WeakMap<AbortSignal, Set<() => void>>();

/** `db` is what the caller has passed: the `pool`, or a wrapper of it. */
export async function borrowing<T>(db: Pool, pool: ObservablePool, request: Request, use: (session: Session) => Promise<T>): Promise<T> {
  if (isPgPool(pool)) guardPool(pool);

  const first = await connect(db, request);
  const { client, guarded } = await findPool(db, first, request);
  const session = new Session(client, request.resource, pool);
  session.guarded = guarded;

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

/** Resolves to `first` or another client, once the pool of pg that it comes from is guarded. */
async function findPool(db: Pool, first: PoolClient, request: Request): Promise<{ client: PoolClient; guarded: PgPool | undefined }> {
  const known = guardedPoolOf(first) ?? hiddenPools.get(db);
  if (known !== undefined || hiddenPools.has(db)) return { client: first, guarded: known };

  // The wrapper does not show its pool, so this client is spent on finding it.
  const found = outsideBlocks(() => releaseToPool(first));
  const guarded = found && guardPool(found);
  if (guardedPoolOf(first) === undefined) hiddenPools.set(db, guarded);
  if (guarded === undefined) {
    console.warn(
      "hustings: the fence finds no Pool of pg behind db, so it cannot refuse a block's unfenced " +
        "write through that pool. Pass the Pool itself, or let the wrapper's `off` return it",
    );
  }

  return { client: await connect(db, request), guarded };
}

/** pg cannot withdraw a request for a connection, so one that arrives too late is given back. */
function connect(pool: Pool, request: Request): Promise<PoolClient> {
  const { signal } = request;
  if (signal?.aborted) return Promise.reject(request.abortError());

  return new Promise((resolve, reject) => {
    function onAbort(): void {
      reject(request.abortError());
    }

    function onConnect(client: PoolClient): void {
      waiting?.delete(onAbort);
      if (signal?.aborted) client.release(false);
      else resolve(client);
    }

    function onError(error: Error): void {
      waiting?.delete(onAbort);
      reject(error);
    }

    const waiting = signal && waitersOf(signal);
    waiting?.add(onAbort);
    outsideBlocks(() => void (pool.connect() as Promise<PoolClient>).then(onConnect, onError));
  });
}

/** One listener serves all calls, because adding a listener walks the list of the others. */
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
