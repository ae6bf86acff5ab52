// Names `waitMax` in the errors that it has caused. They keep their classes and codes.

import { inspect } from "node:util";

import type { Claim } from "./claim.js";
import type { Session } from "./session.js";

export const TIMED_OUT = "57014";
const IDLE_TIMED_OUT = "25P03";
const TRANSACTION_TIMED_OUT = "25P04";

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

    // A query on the caller's own client learns only that the connection has failed.
    const reason = error.message.includes("not queryable") ? (session.lostBy ?? error) : error;
    const advice = adviceFor(reason, claim.waitMax, performance.now() - started);
    if (advice !== undefined) {
      const limit = `the fence of ${inspect(claim.resource)} has waitMax ${claim.waitMax}`;
      explain(error, `${limit}, and ${advice}, or raise waitMax`);
    }
    throw error;
  }
}

export function codeOf(error: unknown): unknown {
  return (error as { code?: unknown } | null | undefined)?.code;
}

/** A timeout that comes before the fence's is the application's own. */
function adviceFor(error: Error, waitMax: number, elapsed: number): string | undefined {
  const code = codeOf(error);
  const idleMax = Math.floor(waitMax / 2);
  if (code === IDLE_TIMED_OUT && elapsed >= idleMax) {
    const cause = `the transaction was idle for over ${idleMax} ms, which closes its connection`;
    return `${cause}. Do slow work outside the block`;
  }

  if (elapsed < waitMax) return undefined;
  if (code === TRANSACTION_TIMED_OUT) return "the transaction took too long. Split it";
  if (code !== TIMED_OUT || error.message.includes("user request")) return undefined;
  return "a statement ran or waited for a lock too long. Shorten it or the transaction that blocks it";
}

/** The cause comes first, where it survives the cut for the member. */
function explain(error: Error, cause: string): void {
  const message = `${cause}: ${error.message}`;
  error.stack &&= error.stack.replace(error.message, () => message);
  error.message = message;
  explained.add(error);
}
