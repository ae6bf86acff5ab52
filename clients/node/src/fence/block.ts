// The course of a fenced block: who commits it, what is retried, and what a failure undoes.

import { type Claim, WAITS } from "./claim.js";
import { codeOf, TIMED_OUT } from "./limits.js";
import { brokenError, type Client, type Session } from "./session.js";
import * as sql from "./sql.js";

type Body<T> = (client: Client) => T | PromiseLike<T>;

const NOT_SERIALIZABLE = "40001";
/** No transaction, a failed transaction, and no such savepoint. */
const MARK_IS_GONE: unknown[] = ["25P01", "25P02", "3B001"];

export async function enter(session: Session, claim: Claim): Promise<void> {
  if (await session.isInCallersTransaction()) {
    throw new Error(
      "a transaction is already open on this connection, so `enter` cannot commit. " +
        "Call it before you begin the transaction",
    );
  }

  await committing(session, async () => {
    await session.run("BEGIN");
    await claim.setLimits(session);
    await session.run(sql.POSTGRES_TABLES);
  });
  await committing(session, () => begin(session, claim, { isEmpty: true }));
}

export async function transaction<T>(session: Session, claim: Claim, body: Body<T>): Promise<T> {
  if (await session.isInCallersTransaction()) return join(session, claim, body);

  return committing(session, async () => {
    await begin(session, claim, { isEmpty: false });
    await session.run(sql.MARK);
    const result = await session.lend(body);
    await verify(session, claim);
    return result;
  });
}

async function committing<T>(session: Session, steps: () => Promise<T>): Promise<T> {
  try {
    const result = await steps();
    await session.commit();
    return result;
  } catch (error) {
    await session.rollBack();
    throw error;
  }
}

async function begin(session: Session, claim: Claim, block: { isEmpty: boolean }): Promise<void> {
  const freshUntil = performance.now() + WAITS * claim.waitMax;
  let triesLeft = WAITS;

  for (;;) {
    // A busy job could outdate each new snapshot, so in the end an older one has to do.
    const isEarly = performance.now() < freshUntil;
    try {
      await session.run("BEGIN");
      await claim.lock(session);
      await claim.check(session, isEarly && !block.isEmpty);
      return;
    } catch (error) {
      const code = codeOf(error);
      if (code === TIMED_OUT || !isEarly) triesLeft -= 1;
      if (triesLeft === 0 || (code !== TIMED_OUT && code !== NOT_SERIALIZABLE)) throw error;
      await session.rollBack();
    }
  }
}

async function join<T>(session: Session, claim: Claim, body: Body<T>): Promise<T> {
  const fail = async (error: unknown): Promise<never> => {
    await failTransaction(session, error);
    throw error;
  };

  await claim.lock(session, WAITS).catch(fail);
  await claim.check(session).catch(fail);
  if (!session.outer && !(await session.run(sql.IS_OUTSIDE_SAVEPOINT, claim.resource))) {
    throw new Error(
      "the fenced block is inside a savepoint, whose rollback would drop the fence. " +
        "Open the block outside the savepoint",
    );
  }

  await session.run(sql.MARK);
  let result: T;
  try {
    result = await session.lend(body);
  } catch (error) {
    if (codeOf(error) !== "FENCE_REFUSED" && (await undo(session, claim))) throw error;
    return fail(error);
  }

  await verify(session, claim).catch(fail);
  return result;
}

/** Rolls back the block's own writes. Resolves to whether the rest is still fit to commit. */
async function undo(session: Session, claim: Claim): Promise<boolean> {
  try {
    await session.run(sql.UNDO);
    await verify(session, claim);
    return true;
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
  if (session.failure !== undefined) throw session.failure;

  try {
    await session.run(sql.RELEASE);
  } catch (error) {
    throw MARK_IS_GONE.includes(codeOf(error)) ? brokenError({ cause: error }) : error;
  }
  claim.refuseEndedAttempt();
}
