// Puts an explanation before the message of a PostgreSQL timeout: the fence's option `waitMax` has
// caused it, or another session's row locks (a `Blocker`). The errors keep their classes and codes.

import { inspect } from "../builtins.js";
import { chainOf } from "../errors.js";
import type { Blocker } from "../lease.js";
import type { Claim } from "./claim.js";
import type { Session } from "./session.js";

// The SQLSTATEs of statement_timeout, lock_timeout and idle_in_transaction_session_timeout.
const TIMED_OUT = "57014";
const LOCK_TIMED_OUT = "55P03";
const IDLE_TIMED_OUT = "25P03";

/** An error passes through each block around the one that has explained it. */
const explained = new WeakSet<Error>();

export async function explainingTimeouts<T>(
  session: Session,
  claim: Claim,
  steps: () => Promise<T>,
): Promise<T> {
  const started = performance.now();
  try {
    return await steps();
  } catch (error) {
    if (!(error instanceof Error) || explained.has(error)) throw error;

    // An ORM wraps pg's error. A query on the caller's own client learns only that it has failed.
    const root = rootOf(error);
    const reason = root.message.includes("not queryable") ? (session.lostBy ?? root) : root;
    const cause = await causeOf(reason, session, claim, performance.now() - started);
    if (cause !== undefined) explain(error, cause);
    throw error;
  }
}

/** Explains the timeout of a statement outside a block, if `enter` saw locks on its table. */
export function nameBlocker(error: unknown, blockers: Blocker[]): void {
  if (!(error instanceof Error) || explained.has(error)) return;

  const root = rootOf(error);
  const blocker = hasTimedOut(root) ? blockerOf(root, blockers) : undefined;
  if (blocker !== undefined) explain(error, `seen at the fence: ${blocker}`);
}

export function codeOf(error: unknown): unknown {
  return (error as { code?: unknown } | null | undefined)?.code;
}

export function hasTimedOut(error: unknown): boolean {
  return codeOf(error) === TIMED_OUT || codeOf(error) === LOCK_TIMED_OUT;
}

/** A timeout that comes before the fence's is the application's own. */
async function causeOf(error: Error, session: Session, claim: Claim, elapsed: number): Promise<string | undefined> {
  const code = codeOf(error);
  if (code === IDLE_TIMED_OUT && elapsed >= claim.idleMax) {
    if (session.wasPoolFull) {
      const remedy = "Give nested calls the block's client, not the pool, and do slow work outside the block";
      return `the pool was full, and a fenced block idle for over ${claim.idleMax} ms. ${remedy}`;
    }

    const cause = `the transaction was idle for over ${claim.idleMax} ms, which closes its connection`;
    return blame(claim, `${cause}. Do slow work outside the block`);
  }

  // The fence's own wait names its cause, and a cancellation is the application's.
  const isExplained = /^the fence of|user request/.test(error.message);
  if (!hasTimedOut(error) || isExplained) return undefined;

  const blocker = blockerOf(error, await claim.findBlockers(session));
  if (blocker !== undefined) return `a statement timed out, and ${blocker}`;
  if (code !== LOCK_TIMED_OUT || elapsed < claim.lockMax) return undefined;

  const remedy = "Shorten the transaction that holds it, set a longer lock_timeout";
  return blame(claim, `a statement waited too long for a lock. ${remedy}`);
}

function rootOf(error: Error): Error {
  return chainOf(error).findLast((cause) => cause instanceof Error) ?? error;
}

/** The error's context names the table of a row that the statement has waited for. */
function blockerOf(error: Error, blockers: Blocker[]): string | undefined {
  const { where = "" } = error as { where?: string };
  return blockers.find(({ table }) => where.includes(table))?.description;
}

function blame(claim: Claim, advice: string): string {
  const limit = claim.hasDefaultLimits ? "its default limits" : `waitMax ${claim.lockMax}`;
  const above = claim.hasDefaultLimits ? ` above ${2 * claim.idleMax}` : "";
  return `the fence of ${inspect(claim.resource)} has ${limit}, and ${advice}, or raise waitMax${above}`;
}

/** The cause comes first, where it survives the cut for the member. */
export function explain(error: Error, cause: string): void {
  const message = `${cause}: ${error.message}`;
  error.stack &&= error.stack.replace(error.message, () => message);
  error.message = message;
  explained.add(error);
}
