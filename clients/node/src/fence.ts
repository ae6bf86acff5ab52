/**
 * Keeps former leaders from writing to PostgreSQL, through a `Pool` or a client of `pg`.
 *
 * ```js
 * await enter(pool, "orders", lead); // before the first read
 * const orders = await plan(pool); // slow work comes between transactions
 * await transaction(pool, "orders", lead, (client) => save(client, orders));
 * ```
 *
 * Under plain `hustings run`, pass `undefined` as `lead`: the token comes from `HUSTINGS_FENCE`.
 *
 * @module
 */

import * as block from "./fence/block.js";
import { Claim, WAITS } from "./fence/claim.js";
import { explainingTimeouts } from "./fence/limits.js";
import { withSession } from "./fence/nesting.js";
import type { Client, Pool, Session } from "./fence/session.js";
import type { Leadership } from "./leadership.js";

export interface FenceOptions {
  /**
   * The milliseconds that a statement may wait for a lock, unless the session has a `lock_timeout`.
   * The transaction may be idle for half of that. By default, they are 2000 and 1000 plus the
   * member's `tolerate_pauses`. The wait for the resource is three times that for a lock.
   */
  waitMax?: number;
  /**
   * Lets a `transaction` run beside other shared ones. Use it for writes that do not depend on what
   * the block reads. `enter` is always exclusive, and refuses this.
   */
  shared?: boolean;
}

/**
 * Creates the fence's tables if they are missing, and commits an empty `transaction`.
 *
 * Call it before the work's first read, outside any transaction. Until then a former leader can
 * still write, and so complete a job that you have just read as open.
 *
 * Afterwards this attempt's transactions never create the tables in this database. If a migration
 * drops them, those transactions are refused.
 */
export async function enter(
  db: Pool | Client,
  resource: string,
  lead?: Leadership,
  options: FenceOptions = {},
): Promise<void> {
  const claim = new Claim(resource, lead, options);
  if (claim.isShared) throw new TypeError("enter is always exclusive: pass `shared` only to transaction");

  // A pool replaces a connection that it had lost.
  for (let tries = 1; ; tries += 1) {
    let used: Session | undefined;
    try {
      await withSession(db, claim.request(), (session) => {
        used = session;
        return explainingTimeouts(session, claim, () => block.enter(session, claim));
      });
      return;
    } catch (error) {
      if (!used?.pool || !used.lostBy || tries === WAITS) throw error;
    }
  }
}

/**
 * Calls `body` in a transaction, unless a newer leader has written to the resource. Only queries
 * through its argument are fenced. Inside `body`, the pool's other connections can only read.
 *
 * It commits when `body` resolves, and rolls back when it rejects. If the client is already in a
 * transaction, it joins that, and the fence holds until you commit.
 *
 * - A read through the pool takes two more round trips, and does not see the writes of `body`. It
 *   needs a free connection, so if concurrent calls can fill the pool, read through the client. For
 *   a write that must not roll back, such as a log entry, use a second pool.
 * - `client.release` does nothing. The fence releases the client after the commit.
 * - A query that is left for later, as with `forEach(async …)`, rejects. If it comes before the
 *   commit, the whole transaction fails too. So does an ORM's query that `body` returns inside an
 *   array or object without awaiting it.
 * - An unknown option rejects with a `TypeError`.
 *
 * You may pass a `Proxy` or another wrapper that has `query`, `on` and `off`. With `totalCount`, it
 * counts as a pool. With `processID`, `connectionParameters` or `getTransactionStatus`, or with
 * `release` but no `connect`, it counts as one connection. Anything else rejects with a
 * `TypeError`. If the fence cannot find the pool behind a wrapper, it cannot make that read-only,
 * and logs a warning.
 *
 * Inside a block, pass its client to share its rollback, or name another resource to commit alone.
 * If that resource's call gets no connection from the pool, both fail at the block's idle limit.
 * Concurrent calls on one client take turns. A call after the block has ended, as in a `finally`,
 * commits alone.
 *
 * A call on a pool always has its own transaction. With the resource of a block around it, it starts
 * after that block. If the block awaits it, both fail.
 *
 * An error in a joined call rolls back only that call. It also fails the outer block if that has
 * sent a query meanwhile.
 *
 * After `FENCE_REFUSED`, nothing of the transaction commits, and the work must end. A leadership or an
 * attempt that has ended is refused whatever the tables say, also after `body`.
 */
export async function transaction<D extends Pool | Client, T>(
  db: D,
  resource: string,
  lead: Leadership | undefined,
  body: (client: D extends Pool<infer C> ? C : D) => T | PromiseLike<T>,
  options: FenceOptions = {},
): Promise<T> {
  if (typeof body !== "function") {
    throw new TypeError(
      "transaction takes a function as its fourth argument. Under plain `hustings run`, pass " +
        "undefined as `lead`",
    );
  }

  const claim = new Claim(resource, lead, options);
  const withClient = body as (client: Client) => T | PromiseLike<T>;
  return withSession(db, claim.request(), (session) =>
    explainingTimeouts(session, claim, () => block.transaction(session, claim, withClient)),
  );
}
