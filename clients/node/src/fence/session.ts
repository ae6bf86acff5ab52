// The use of one pg connection by a fenced call. borrowing.ts and nesting.ts choose that connection.
//
// A *block* is the user's function in a `transaction` call. Each call has its own `Session`. A call
// *joins* a block when it runs in that block's transaction, and so shares its commit or rollback.

import { AsyncLocalStorage, inspect } from "../builtins.js";
import { Activity } from "./activity.js";
import type { CallPath } from "./call-path.js";
import * as sql from "./sql.js";

/** The part of pg's `Client` and `PoolClient` that the fence uses. */
export interface Client {
  query(
    text: string,
    values?: unknown[],
  ): Promise<{ command: string; rowCount: number | null; rows: Record<string, unknown>[] }>;
  on(event: "error", listener: (error: Error) => void): unknown;
  off(event: "error", listener: (error: Error) => void): unknown;
}

/** The part of pg's `Pool` that the fence uses. */
export interface Pool<C extends Client = Client> {
  readonly totalCount: number;
  connect(): Promise<C>;
  // TypeScript infers `C` only if the overloads line up with pg's.
  connect(callback: never): void;
}

/** The blocks that the running code is inside of, innermost first. */
const enclosing = new AsyncLocalStorage<Session[]>();
/** The session behind each client that a block was given. */
export const lenders = new WeakMap<object, Session>();
/** The end of the last call on a client, or of the last one nested in a session's block. */
export const turns = new WeakMap<object, Promise<unknown>>();

const ENDS_TRANSACTION = /^\s*(commit|end|abort|rollback(?!(\s+\w+)?\s+to\b))\b/i;

export class Session {
  readonly resource: string;
  readonly path: CallPath;
  /** A failure that the block must report at its end, even if its function has caught it. */
  failure: Error | undefined;
  /** The error with which the connection was lost. */
  lostBy: Error | undefined;
  /** Calls were waiting for the pool when this connection was lost. */
  wasPoolFull = false;
  isInBlock = false;
  /** An outer block has sent a query during this call, which its rollback would undo too. */
  isInterleaved = false;
  /** The call that is nested in this block now. */
  nested: Session | undefined;
  /** The nested calls that have resolved, and share this block's rollback without having asked to. */
  implicitJoins = 0;
  /** Resolves once this call has ended. */
  hasSucceeded = Promise.resolve(false);
  /** Only the outermost block of a connection has one. */
  activity: Activity | undefined;

  constructor(
    readonly client: Client,
    call: { resource: string; path: CallPath },
    /** The pool that the client was borrowed from. */
    readonly pool: Pool | undefined,
    /** The session of the block that this call joins. */
    readonly outer: Session | undefined,
  ) {
    this.resource = call.resource;
    this.path = call.path;
  }

  get outermost(): Session {
    return this.outer?.outermost ?? this;
  }

  /** Resolves to whether the statement has changed or selected one row. */
  async run(statement: string): Promise<boolean> {
    if (this.lostBy !== undefined) throw this.lostBy;
    const { rowCount } = await this.client.query(statement);
    return rowCount === 1;
  }

  /** Resolves to the first column of the first row, of one statement or of several. */
  async fetch(statements: string): Promise<string | undefined> {
    if (this.lostBy !== undefined) throw this.lostBy;
    const results = [await this.client.query(statements)].flat();
    const [row = {}] = results.flatMap(({ rows }) => rows);
    return Object.values(row)[0] as string | undefined;
  }

  async isInCallersTransaction(): Promise<boolean> {
    if (this.outer !== undefined) return true;
    return this.pool === undefined && (await this.run(sql.IS_IN_TRANSACTION));
  }

  async commit(): Promise<void> {
    const { command } = await this.client.query("COMMIT");
    if (command !== "COMMIT") throw brokenError();
  }

  async rollBack(): Promise<void> {
    try {
      await this.run("ROLLBACK");
    } catch (error) {
      this.lostBy ??= error as Error;
    }
  }

  /** Calls the user's function with a client that refuses queries outside the transaction. */
  async lend<T>(body: (client: Client) => T | PromiseLike<T>, idleMax: number): Promise<T> {
    const query = this.#guardedQuery.bind(this);
    const guarded = new Proxy(this.client, {
      get: (client, name): unknown => (name === "query" ? query : Reflect.get(client, name)),
    });
    lenders.set(guarded, this);

    // The server applies the idle limit of the newest fence in the transaction.
    const activity = (this.outermost.activity ??= new Activity(this.client));
    activity.idleMax = idleMax;

    this.isInBlock = true;
    try {
      return await enclosing.run([this, ...openBlocks()], body, guarded);
    } finally {
      this.isInBlock = false;
      this.activity?.end();
      // A nested call may outlive a rejected `Promise.all`. It must end inside the transaction.
      await turns.get(this);
    }
  }

  #guardedQuery(...query: Parameters<Client["query"]>): unknown {
    const first = query[0] as string | { text?: string };
    const text = typeof first === "string" ? first : first.text;
    const client: Client & { getTransactionStatus?: () => unknown } = this.client;
    if (ENDS_TRANSACTION.test(text ?? "") || client.getTransactionStatus?.() === "I") {
      this.failure ??= brokenError();
    }

    for (let nested = this.nested; nested; nested = nested.nested) {
      nested.isInterleaved ||= !openBlocks().includes(nested);
    }

    const error = this.isInBlock ? (this.lostBy ?? this.failure) : endedError();
    if (error === undefined) return client.query(...query);

    const callback: unknown = query.at(-1);
    if (typeof callback !== "function") return Promise.reject(error);
    process.nextTick(callback, error);
    return undefined;
  }
}

/** Keeps the fence's own use of a pool from counting as that of an enclosing block. */
export function outsideBlocks<T>(call: () => T): T {
  return enclosing.run([], call);
}

/** pg emits a lost connection as an event, which ends the process if nobody listens. */
export async function listening<T>(session: Session, use: (session: Session) => Promise<T>): Promise<T> {
  const onError = (error: Error) => {
    session.lostBy ??= error;
  };

  if (session.outer) session.outer.nested = session;
  session.client.on("error", onError);
  try {
    const call = use(session);
    session.hasSucceeded = call.then(() => true, () => false);
    const result = await call;
    if (session.outer) session.outer.implicitJoins += session.implicitJoins;
    return result;
  } catch (error) {
    if (session.implicitJoins > 0) logLostJoins(session);

    // A fatal error rejects its query before the socket closes. One more query waits for that.
    await session.run("").catch(onError);
    throw error;
  } finally {
    session.path.release();
    if (session.outer) session.outer.nested = undefined;
    // A lost connection can emit again.
    if (session.lostBy === undefined) session.client.off("error", onError);
  }
}

function logLostJoins({ resource, implicitJoins }: Session): void {
  console.error(
    `hustings: the fenced block of ${inspect(resource)} has failed, and with it the writes of ` +
      `${implicitJoins} nested call(s) that had resolved. Start a call that must commit alone after ` +
      "the block. Pass the block's client to one that belongs to it",
  );
}

export function openBlocks(): Session[] {
  return (enclosing.getStore() ?? []).filter((session) => session.isInBlock);
}

export function brokenError(options?: ErrorOptions): Error {
  return new Error(
    "the fenced transaction was ended or has failed inside the block. Do not commit or roll " +
      "back there, and catch a database error only around a savepoint",
    options,
  );
}

export function endedError(): Error {
  return new Error("the fenced block of this client has ended. Await each query inside the block");
}
