// The use of one pg connection by a fenced call: borrowing it, taking turns, and losing it.

import { AsyncLocalStorage } from "node:async_hooks";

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

interface PoolClient extends Client {
  release(destroy: boolean): void;
}

/** The blocks that the running code is inside of, innermost first. */
const enclosing = new AsyncLocalStorage<Session[]>();
/** The session behind each client that a block was given. */
const lenders = new WeakMap<object, Session>();
/** The end of the last call on a client, or of the last one nested in a session's block. */
const turns = new WeakMap<object, Promise<unknown>>();

const ENDS_TRANSACTION = /^\s*(commit|end|abort|rollback(?!(\s+\w+)?\s+to\b))\b/i;

export class Session {
  /** A failure that the block must report at its end, even if its function has caught it. */
  failure: Error | undefined;
  lostBy: Error | undefined;
  isInBlock = false;

  constructor(
    readonly client: Client,
    readonly isBorrowed: boolean,
    readonly outer: Session | undefined,
  ) {}

  /** Resolves to whether the statement has changed or selected one row. */
  async run(statement: string, ...values: string[]): Promise<boolean> {
    if (this.lostBy !== undefined) throw this.lostBy;
    const { rowCount } = await this.client.query(statement, values);
    return rowCount === 1;
  }

  async isInCallersTransaction(): Promise<boolean> {
    if (this.outer !== undefined) return true;
    return !this.isBorrowed && (await this.run(sql.IS_IN_TRANSACTION));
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
  async lend<T>(body: (client: Client) => T | PromiseLike<T>): Promise<T> {
    const query = this.#guardedQuery.bind(this);
    const guarded = new Proxy(this.client, {
      get: (client, name): unknown => (name === "query" ? query : Reflect.get(client, name)),
    });
    lenders.set(guarded, this);

    this.isInBlock = true;
    try {
      return await enclosing.run([this, ...openBlocks()], body, guarded);
    } finally {
      this.isInBlock = false;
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

    const error = this.isInBlock ? (this.lostBy ?? this.failure) : endedError();
    if (error === undefined) return client.query(...query);

    const callback: unknown = query.at(-1);
    if (typeof callback !== "function") return Promise.reject(error);
    process.nextTick(callback, error);
    return undefined;
  }
}

/** Calls `use` with a connection of `db` that no other fenced call is using. */
export async function withSession<T>(
  db: Client | Pool,
  use: (session: Session) => Promise<T>,
): Promise<T> {
  const given = db as Partial<Client> | null | undefined;
  if (typeof given?.query !== "function" || typeof given.on !== "function") {
    throw new TypeError("db is no connection: pass a Pool, a PoolClient or a Client of pg");
  }

  if ("totalCount" in db) {
    const client = (await db.connect()) as PoolClient;
    const session = new Session(client, true, undefined);
    try {
      return await listening(session, use);
    } finally {
      client.release(session.lostBy !== undefined);
    }
  }

  const lender = lenders.get(db);
  if (lender?.isInBlock === false) throw endedError();
  const client = lender?.client ?? db;
  const outer = openBlocks().find((session) => session.client === client) ?? lender;

  // Without turns, a concurrent job would join this one's transaction, and share its rollback.
  const previous = turns.get(outer ?? client) ?? Promise.resolve();
  const result = previous.then(() => listening(new Session(client, false, outer), use));
  turns.set(outer ?? client, Promise.allSettled([result]));
  return result;
}

/** pg emits a lost connection as an event, which ends the process if nobody listens. */
async function listening<T>(session: Session, use: (session: Session) => Promise<T>): Promise<T> {
  const onError = (error: Error) => {
    session.lostBy ??= error;
  };

  session.client.on("error", onError);
  try {
    return await use(session);
  } catch (error) {
    // A fatal error rejects its query before the socket closes. One more query waits for that.
    await session.run("").catch(onError);
    throw error;
  } finally {
    // A lost connection can emit again.
    if (session.lostBy === undefined) session.client.off("error", onError);
  }
}

function openBlocks(): Session[] {
  return (enclosing.getStore() ?? []).filter((session) => session.isInBlock);
}

export function brokenError(options?: ErrorOptions): Error {
  return new Error(
    "the fenced transaction was ended or has failed inside the block. Do not commit or roll " +
      "back there, and catch a database error only around a savepoint",
    options,
  );
}

function endedError(): Error {
  return new Error("the fenced block of this client has ended. Await each query inside the block");
}
