// Runs a fenced block, the body of a `transaction` call, in a new transaction or in the caller's.
// This module decides who commits it, what is retried, and what a failure undoes.
//
// The *mark* is a savepoint that is set right after the fence is taken. If it is gone when the
// block ends, the block has ended or failed the transaction, and the fence no longer holds.

import { type Claim, Restart, WAITS } from "./claim.js";
import { codeOf } from "./limits.js";
import { brokenError, type Client, type Session } from "./session.js";
import * as sql from "./sql.js";

type Body<T> = (client: Client) => T | PromiseLike<T>;

/** A failure to serialize, and a deadlock. */
const CONFLICTS: unknown[] = ["40001", "40P01"];
/** No transaction, a failed transaction, no such savepoint, and no such cursor. */
const MARK_IS_GONE: unknown[] = ["25P01", "25P02", "3B001", "34000"];

export async function enter(session: Session, claim: Claim): Promise<void> {
  if (await session.isInCallersTransaction()) {
    throw new Error(
      "a transaction is already open on this connection, so `enter` cannot commit. " +
        "Call it before you begin the transaction",
    );
  }

  await retrying(session, claim, () => claim.enter(session));
}

export async function transaction<T>(session: Session, claim: Claim, body: Body<T>): Promise<T> {
  if (await session.isInCallersTransaction()) return join(session, claim, body);

  try {
    // A shared block's last statement notices a lost fence without a savepoint.
    const mark = claim.isShared ? [] : [sql.MARK];

    // Early tries fail if their snapshot misses a block that they have waited for. A busy job could
    // outdate each new snapshot, so later tries accept an older one.
    await retrying(session, claim, (isEarly) => claim.begin(session, isEarly, mark));

    const result = await session.lend(body);
    await session.settle();
    await claim.confirmLease();
    await checking(claim, session.commit(claim.isShared ? claim.closing : sql.RELEASE));
    return result;
  } catch (error) {
    await session.rollBack();
    throw error;
  }
}

/** Takes the fence again after a conflict. No statement of the user's has run by then. */
async function retrying(session: Session, claim: Claim, open: (isEarly: boolean) => Promise<void>): Promise<void> {
  const earlyUntil = performance.now() + WAITS * claim.lockMax;
  let triesLeft = WAITS;

  for (;;) {
    const isEarly = performance.now() < earlyUntil;
    try {
      await open(isEarly);
      return;
    } catch (error) {
      if (!(error instanceof Restart)) {
        if (!isEarly) triesLeft -= 1;
        if (triesLeft === 0 || !CONFLICTS.includes(codeOf(error))) throw error;
      }
      await session.rollBack();
    }
  }
}

async function join<T>(session: Session, claim: Claim, body: Body<T>): Promise<T> {
  const fail = async (error: unknown): Promise<never> => {
    await failTransaction(session, error);
    throw error;
  };

  await claim.join(session).catch(fail);
  if (!session.outer && !claim.isShared) await claim.verifyNoSavepoint(session);

  await session.run(sql.MARK);
  let result: T;
  try {
    result = await session.lend(body);
  } catch (error) {
    if (codeOf(error) !== "FENCE_REFUSED" && (await undo(session, claim))) throw error;
    return fail(error);
  }

  await verify(session, claim).catch(fail);
  if (!session.outer && claim.isShared) await claim.verifyNoSavepoint(session).catch(fail);
  return result;
}

/** Rolls back the block's own writes. Resolves to whether the rest is still fit to commit. */
async function undo(session: Session, claim: Claim): Promise<boolean> {
  try {
    await session.run(sql.UNDO);
    await verify(session, claim);
    return !session.isInterleaved;
  } catch {
    return false;
  }
}

/** Keeps the earlier and later writes of the caller's transaction from committing. */
async function failTransaction(session: Session, cause: unknown): Promise<void> {
  if (session.outer !== undefined) {
    session.outer.failure ??= cause instanceof Error ? cause : brokenError({ cause });
    return;
  }

  // A new transaction has no savepoint through which the caller could recover.
  await session.run(`ROLLBACK; BEGIN; ${sql.FAIL}`).catch(() => undefined);
}

/** Rejects unless the fence has held throughout the block, and the transaction can commit. */
async function verify(session: Session, claim: Claim): Promise<void> {
  session.throwFailure();
  await checking(claim, session.run(claim.isShared ? `${sql.RELEASE}; ${claim.closing}` : sql.RELEASE));
  await claim.confirmLease();
  session.throwFailure();
}

/** Converts the error of statements that follow a block. */
async function checking(claim: Claim, statements: Promise<unknown>): Promise<void> {
  try {
    await statements;
  } catch (error) {
    throw MARK_IS_GONE.includes(codeOf(error)) ? brokenError({ cause: error }) : claim.convert(error);
  }
}
