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
import { Claim } from "./fence/claim.js";
import { explainingTimeouts } from "./fence/limits.js";
import { type Client, type Pool, withSession } from "./fence/session.js";
import type { Leadership } from "./leadership.js";

export interface FenceOptions {
  /**
   * The milliseconds that a statement may take, 2000 by default. The transaction may be idle for
   * half of that.
   */
  waitMax?: number;
}

/**
 * Creates the fence's tables if they are missing, and commits an empty `transaction`.
 *
 * Call it before the work's first read, outside any transaction. Until then a former leader can
 * still write, and so complete a job that you have just read as open.
 */
export async function enter(
  db: Pool | Client,
  resource: string,
  lead?: Leadership,
  options: FenceOptions = {},
): Promise<void> {
  const claim = new Claim(resource, lead, options.waitMax);
  await withSession(db, (session) =>
    explainingTimeouts(session, claim, () => block.enter(session, claim)),
  );
}

/**
 * Calls `body` in a transaction, unless a newer leader has written to the resource. Only queries
 * through its argument are fenced.
 *
 * It commits when `body` resolves, and rolls back when it rejects. If the client is already in a
 * transaction, it joins that, and the fence holds until you commit.
 *
 * After `FENCE_REFUSED`, nothing of the transaction commits, and the work must end. A job's attempt
 * that was cancelled or has ended is refused too, also after `body`.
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

  const claim = new Claim(resource, lead, options.waitMax);
  const withClient = body as (client: Client) => T | PromiseLike<T>;
  return withSession(db, (session) =>
    explainingTimeouts(session, claim, () => block.transaction(session, claim, withClient)),
  );
}
