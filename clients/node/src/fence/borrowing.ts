// Borrows a connection of a pool for one fenced call.

import { events } from "../builtins.js";
import { guardPool } from "./pool-guard.js";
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

/** `db` is what the caller has passed: the `pool`, or a wrapper of it. */
export async function borrowing<T>(db: Pool, pool: ObservablePool, request: Request, use: (session: Session) => Promise<T>): Promise<T> {
  guardPool(pool);

  const client = await connect(db, request);
  const session = new Session(client, request.resource, pool);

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

    // Any number of calls may wait, and Node warns of more than ten listeners.
    if (signal) events.setMaxListeners(0, signal);
    signal?.addEventListener("abort", onAbort);
    outsideBlocks(() => {
      const connecting = (pool.connect() as Promise<PoolClient>).then(onConnect, reject);
      void connecting.finally(() => signal?.removeEventListener("abort", onAbort));
    });
  });
}
