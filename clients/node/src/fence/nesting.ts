// Decides whether a fenced call inside a block joins that block, or uses a connection of its own.
//
// For a call on the pool, that is a guess. The form is deprecated, and the guess is frozen: any other
// rule would change the rows of some program. docs/internals/fence.md describes it.

import { inspect } from "../builtins.js";
import { borrowing, type ObservablePool, type Request } from "./borrowing.js";
import { PathWarning } from "./call-path.js";
import { kindOf, warnOfUnknownKind } from "./kind.js";
import { type Client, endedError, lenders, listening, openBlocks, type Pool, Session, turns } from "./session.js";

/** Forgetting a resource or a site only means that its next nested calls decide again. */
const KEYS_MAX = 10_000;
/** A call has outlasted a block that succeeded, and so cannot have been awaited. No join outweighs that. */
const NOT_AWAITED = -Infinity;

/** A call on the pool inside a block of the same resource. Its `site` is that resource and its stack. */
interface NestedCall {
  pool: Pool;
  resource: string;
  site: string;
}

const deprecation = new PathWarning();
/** For each pool, how often the calls of each resource, and of each site, have had to join their blocks. */
const joinCounts = new WeakMap<Pool, Map<string, number>>();
/** For each outermost block, the decision whether nested calls on the pool join it. */
const joinings = new WeakMap<Session, Promise<boolean>>();
/** The blocks that have held their resource while a nested call waited in vain. */
let delayedBlocks = 0;

/** Calls `use` with a connection of `db` that no other fenced call is using. */
export async function withSession<T>(
  db: Client | Pool,
  request: Request,
  use: (session: Session) => Promise<T>,
): Promise<T> {
  const given = db as Partial<Client> | null | undefined;
  if (typeof given?.query !== "function" || typeof given.on !== "function") {
    throw new TypeError(
      "db is no connection: pass a Pool, a PoolClient or a Client of pg. In the block, " +
        "use drizzle(client), or Knex's .connection(client)",
    );
  }

  const kind = kindOf(db);
  if (kind === "pool") return withPool(db as ObservablePool, request, use);

  // It may wrap one client, so a refusal would break a healthy program.
  if (kind === "unknown") warnOfUnknownKind(db, request.path);
  return withClient(db as Client, request, use, { isExplicit: lenders.has(db) });
}

async function withPool<T>(pool: ObservablePool, request: Request, use: (session: Session) => Promise<T>): Promise<T> {
  const { resource } = request;

  // On another connection, the call would wait for this block's lock.
  const block = openBlocks().find((block) => block.pool === pool && block.resource === resource);
  if (block !== undefined) {
    warnOfDeprecation(request, block);

    // The site is not the `CallPath`. It has the application's limit of frames, ours among them, so
    // one more function or `await` on this stack can change which calls join.
    const holder = block.outermost;
    const call = { pool, resource, site: `${resource}\0${new Error().stack ?? ""}` };
    const joins = joinsAtOnce(call) || (await mustJoin(holder, call));
    if (joins && holder.isInBlock) return withClient(holder.client, request, use, { isExplicit: false });

    void recordIfUnawaited(block, call);
  }

  warnIfNested(resource);
  return await borrowing(pool, request, use);
}

/** `isExplicit`: the caller has passed the client that a block was given, if it is inside one. */
async function withClient<T>(
  db: Client,
  request: Request,
  use: (session: Session) => Promise<T>,
  { isExplicit }: { isExplicit: boolean },
): Promise<T> {
  const lender = lenders.get(db);
  if (lender?.isInBlock === false) throw endedError();
  const client = lender?.client ?? db;
  const outer = openBlocks().find((session) => session.client === client) ?? lender;

  if (outer === undefined) warnIfNested(request.resource);

  async function takeTurn(): Promise<T> {
    const result = await listening(new Session(client, request, outer?.pool, outer), use);
    if (outer !== undefined && !isExplicit) outer.implicitJoins += 1;
    return result;
  }

  // Without turns, a concurrent job would join this one's transaction, and share its rollback.
  const result = (turns.get(outer ?? client) ?? Promise.resolve()).then(takeTurn);
  turns.set(outer ?? client, Promise.allSettled([result]));
  return result;
}

/**
 * A pause of the process looks like an awaited call, so a join counts only without proof against it.
 * A program may await some calls and not others. A site then needs two joins, which no one pause explains.
 */
function joinsAtOnce({ pool, resource, site }: NestedCall): boolean {
  const counts = joinCounts.get(pool);
  return (counts?.get(resource) ?? 0) >= 1 || (counts?.get(site) ?? 0) >= 2;
}

/** Call it for a nested call that has outlasted `block`. */
async function recordIfUnawaited(block: Session, call: NestedCall): Promise<void> {
  if (await hasSucceeded(block)) record(call, NOT_AWAITED);
}

function record({ pool, resource, site }: NestedCall, joins: number): void {
  const counts = joinCounts.get(pool) ?? new Map<string, number>();
  if (counts.size >= KEYS_MAX && !counts.has(resource)) counts.clear();
  for (const key of [resource, site]) counts.set(key, (counts.get(key) ?? 0) + joins);
  joinCounts.set(pool, counts);
}

/**
 * Resolves to whether nested calls on the pool must join this block. It is false once the block has
 * ended. Only time shows that the block awaits such a call, which would deadlock.
 */
function mustJoin(holder: Session, call: NestedCall): Promise<boolean> {
  async function decide(): Promise<boolean> {
    if (!(await holder.activity?.outlastsWait())) return false;

    record(call, 1);
    delayedBlocks += 1;
    warnOfJoin(call);
    return true;
  }

  const joining = joinings.get(holder) ?? decide();
  joinings.set(holder, joining);
  return joining;
}

export function countDelayedBlocks(): number {
  return delayedBlocks;
}

/** It is no `DeprecationWarning`, which --throw-deprecation would make fatal. */
function warnOfDeprecation({ resource, path }: Request, block: Session): void {
  deprecation.log(
    `a call on the pool inside the fenced block of ${inspect(resource)} is deprecated, because timing ` +
      "decides whether it shares that block's rollback. To share it, pass the block's client: " +
      "transaction(client, …). To commit alone, name another resource, or make the call after the block",
    path.textInside(block.path),
  );
}

function warnOfJoin(call: NestedCall): void {
  const later = joinsAtOnce(call) ? ", and so will later nested calls like it" : "";
  console.warn(
    `hustings: a call on the pool has waited in vain for the fenced block of ${inspect(call.resource)} ` +
      `around it. It now joins that block and shares its rollback${later}. To say so, pass the ` +
      "block's client: transaction(client, …). To commit alone, start the call after the block",
  );
}

/** Resolves to whether the block has succeeded, and so have all those that it has joined. */
async function hasSucceeded(block: Session): Promise<boolean> {
  return (await block.hasSucceeded) && (block.outer === undefined || hasSucceeded(block.outer));
}

/** Refusing it would be wrong if the connections lead to different databases. */
function warnIfNested(resource: string): void {
  if (!openBlocks().some((block) => block.resource === resource)) return;
  console.warn(
    `hustings: a block inside the fenced block of ${inspect(resource)} uses another connection, ` +
      "and can wait for it in vain. Pass the outer block's client",
  );
}
