// Chooses the connection of a fenced call. A call on a client joins that client's transaction, and a
// call on a pool always has its own.

import { inspect } from "../builtins.js";
import { borrowing, type ObservablePool, type Request } from "./borrowing.js";
import { isPool, poolBehind } from "./kind.js";
import { guardedPoolOf } from "./pool-guard.js";
import { type Client, lenders, listening, openBlocks, type Pool, Session, turns } from "./session.js";

/** Calls `use` with a connection of `db` that no other fenced call is using. */
export function withSession<T>(db: Client | Pool, request: Request, use: (session: Session) => Promise<T>): Promise<T> {
  return isPool(db) ? withPool(db as ObservablePool, request, use) : withClient(db as Client, request, use);
}

// In a burst, the frames of waiting calls are most of the cost, so this is no async function.
function withPool<T>(db: ObservablePool, request: Request, use: (session: Session) => Promise<T>): Promise<T> {
  const pool = poolBehind(db);

  // On another connection, the call would wait for this block's lock, and commit once a limit has ended the block.
  const block = openBlocks().find((block) => block.pool === pool && block.resource === request.resource);
  if (block !== undefined) return outlast(block.outermost, request).then(() => withPool(db, request, use));

  warnIfNested(request.resource);
  return borrowing(db, pool, request, use);
}

/** A block that awaits this call ends only at a limit. Neither may commit then. */
async function outlast(block: Session, { resource, waitLimit }: Request): Promise<void> {
  if (await block.endsWithin(waitLimit)) return;

  throw new Error(
    `a call on the pool has waited in vain for the fenced block of ${inspect(resource)} around it. To share ` +
      "that block's transaction, pass its client: transaction(client, …). To commit alone, name another resource",
  );
}

async function withClient<T>(db: Client, request: Request, use: (session: Session) => Promise<T>): Promise<T> {
  const lender = lenders.get(db);
  if (lender?.isInBlock === false) throw lender.refuseLateUse();
  const client = lender?.client ?? db;
  const outer = openBlocks().find((session) => session.client === client) ?? lender;

  if (outer === undefined) warnIfNested(request.resource);

  // The stack is taken at once, because after an `await` it lacks the callers that do not await.
  const session = new Session(client, request.resource, outer?.pool, outer, new Error("the fence was called here"));
  session.guarded = outer?.guarded ?? guardedPoolOf(client);

  // Without turns, a concurrent job would join this one's transaction, and share its rollback.
  const result = (turns.get(outer ?? client) ?? Promise.resolve()).then(() => listening(session, use));
  turns.set(outer ?? client, Promise.allSettled([result]));
  return result;
}

/** Refusing it would be wrong if the connections lead to different databases. */
function warnIfNested(resource: string): void {
  if (!openBlocks().some((block) => block.resource === resource)) return;
  console.warn(
    `hustings: a block inside the fenced block of ${inspect(resource)} uses another connection, ` +
      "and can wait for it in vain. Pass the outer block's client",
  );
}
