// The use of one pg connection by a fenced call. borrowing.ts and nesting.ts choose that connection.
//
// A *block* is the user's function in a `transaction` call. Each call has its own `Session`. A call
// *joins* a block when it runs in that block's transaction, and so shares its commit or rollback.

import { AsyncLocalStorage, nextTurn } from "../builtins.js";
import { refuseLazyQueries } from "./lazy.js";
import { answerLater, type Callback, type Query, textOf, wrapCallbacks } from "./query.js";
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

export interface PoolClient extends Client {
  release(destroy: boolean): void;
}

/** The part of pg's `Pool` that the fence uses. */
export interface Pool<C extends Client = Client> {
  readonly totalCount: number;
  connect(): Promise<C>;
  // TypeScript infers `C` only if the overloads line up with pg's.
  connect(callback: never): void;
}

/** The blocks that the running code is inside of, innermost first. */
const enclosing = new AsyncLocalStorage<Session[] | undefined>();
/** The value of `enclosing` while a `Session` sends a query, which the guard of its pool lets pass. */
const IN_FENCE: Session[] = [];
/** The session behind each client that a block was given. */
export const lenders = new WeakMap<object, Session>();
/** The end of the last call on a client, or of the last one nested in a session's block. */
export const turns = new WeakMap<object, Promise<unknown>>();

const ENDS_TRANSACTION = /^\s*(commit|end|abort|rollback(?!(\s+\w+)?\s+to\b))\b/i;

export class Session {
  /** A failure that the block must report at its end, even if its function has caught it. */
  failure: Error | undefined;
  /** The error with which the connection was lost. */
  lostBy: Error | undefined;
  /** Calls were waiting for the pool when this connection was lost. */
  wasPoolFull = false;
  isInBlock = false;
  /** The call has committed or failed. */
  hasEnded = false;
  /** The pool through which the block may only read. */
  guarded: object | undefined;
  /** An outer block has sent a query during this call, which its rollback would undo too. */
  isInterleaved = false;
  /** The call that is nested in this block now. */
  nested: Session | undefined;
  /** The block's function has thrown, so its writes are undone. */
  #hasThrown = false;
  /** The nested calls on the pool that wait for the end of this block. */
  #waiters: Set<() => void> | undefined;

  constructor(
    readonly client: Client,
    readonly resource: string,
    /** The pool that the client was borrowed from. */
    readonly pool: Pool | undefined,
    /** The session of the block that this call joins. */
    readonly outer?: Session,
    /** Has the stack of the call, if that can join a transaction and has not ended. */
    public origin?: Error,
  ) {}

  get outermost(): Session {
    return this.outer?.outermost ?? this;
  }

  /** Resolves to whether the statement has changed or selected one row. */
  async run(statement: string): Promise<boolean> {
    if (this.lostBy !== undefined) throw this.lostBy;
    const { rowCount } = await this.#send(statement);
    return rowCount === 1;
  }

  /** Resolves to the rows that each of the statements has changed or selected. */
  async countRows(statements: string): Promise<(number | null)[]> {
    if (this.lostBy !== undefined) throw this.lostBy;
    return [await this.#send(statements)].flat().map(({ rowCount }) => rowCount);
  }

  /** Resolves to the first column of the first row, of one statement or of several. */
  async fetch(statements: string): Promise<string | undefined> {
    if (this.lostBy !== undefined) throw this.lostBy;
    const results = [await this.#send(statements)].flat();
    const [row = {}] = results.flatMap(({ rows }) => rows);
    return Object.values(row)[0] as string | undefined;
  }

  async isInCallersTransaction(): Promise<boolean> {
    if (this.outer !== undefined) return true;
    if (this.pool !== undefined) return false;

    const client: Client & { getTransactionStatus?: () => unknown } = this.client;
    if (this.#hasNoQuery() && client.getTransactionStatus?.() === "I") return false;
    return this.run(sql.IS_IN_TRANSACTION);
  }

  throwFailure(): void {
    if (this.failure !== undefined) throw this.failure;
  }

  /** Call it when the connection is lost. */
  lose(error: Error): void {
    this.lostBy ??= error;
    this.#wakeWaiters();
  }

  /** Resolves to true at the block's end, and to false if time or the connection runs out first. */
  async endsWithin(ms: number): Promise<boolean> {
    if (this.isInBlock && this.lostBy === undefined) {
      let timer: NodeJS.Timeout | undefined;
      await new Promise<void>((wake) => {
        (this.#waiters ??= new Set()).add(wake);
        timer = setTimeout(wake, ms);
      });
      clearTimeout(timer);
    }
    return !this.isInBlock;
  }

  /** Returns the error for a use of the lent client after the block. It shows that the block was incomplete. */
  refuseLateUse(): Error {
    const error = new Error("the fenced block of this client has ended. Await each query inside the block");
    this.#failUnlessUndone(error);
    return error;
  }

  /** Lets the queries that the block has not awaited come, so that they fail it before its commit. */
  async settle(): Promise<void> {
    if (!this.#hasNoQuery()) await this.run("");
    await nextTurn();
    this.throwFailure();
  }

  /** Commits unless the statement `check` fails. */
  async commit(check: string): Promise<void> {
    this.throwFailure();
    await this.run(`${check}; COMMIT`);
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
      get(client, name): unknown {
        const value: unknown = name === "query" ? query : Reflect.get(client, name);
        // A release would hand the open transaction to other code.
        return name === "release" && value !== undefined ? doNothing : value;
      },
    });
    lenders.set(guarded, this);

    this.isInBlock = true;
    try {
      // A lazy query runs at its `then`, so the `await` must be inside the context too.
      const result = await enclosing.run([this, ...uncommittedBlocks()], async () => await body(guarded));
      refuseLazyQueries(result);
      return result;
    } catch (error) {
      this.#hasThrown = true;
      throw error;
    } finally {
      this.isInBlock = false;
      this.#wakeWaiters();
      // A nested call may outlive a rejected `Promise.all`. It must end inside the transaction.
      await turns.get(this);
    }
  }

  /** Whether pg shows that it has the answer to every query. */
  #hasNoQuery(): boolean {
    const { readyForQuery, pipeline } = this.client as { readyForQuery?: unknown; pipeline?: unknown };
    return readyForQuery === true && pipeline !== true;
  }

  #send(...query: Query): ReturnType<Client["query"]> {
    return enclosing.run(IN_FENCE, () => this.client.query(...(query as Parameters<Client["query"]>)));
  }

  #wakeWaiters(): void {
    for (const wake of this.#waiters ?? []) wake();
  }

  /** Fails each block that would commit this one's writes. */
  #failUnlessUndone(error: Error): void {
    if (this.#hasThrown) return;
    this.failure ??= error;
    if (this.outer !== undefined) this.outer.#failUnlessUndone(error);
  }

  #guardedQuery(...query: Query): unknown {
    const client: Client & { getTransactionStatus?: () => unknown } = this.client;
    if (ENDS_TRANSACTION.test(textOf(query)) || client.getTransactionStatus?.() === "I") {
      this.failure ??= brokenError();
    }

    for (let nested = this.nested; nested; nested = nested.nested) {
      nested.isInterleaved ||= !openBlocks().includes(nested);
    }

    const error = this.isInBlock ? (this.lostBy ?? this.failure) : this.refuseLateUse();
    if (error !== undefined) return answerLater(query, Promise.reject(error));

    return this.#send(...wrapCallbacks(query, inTheseBlocks));
  }
}

function doNothing(): undefined {
  return undefined;
}

/** Keeps the fence's own use of a pool from counting as that of an enclosing block. */
export function outsideBlocks<T>(call: () => T): T {
  return enclosing.getStore() === undefined ? call() : enclosing.run(undefined, call);
}

/** Keeps a callback in the blocks around this call. pg would call it in the context of its socket. */
export function inTheseBlocks(callback: Callback): Callback {
  const blocks = uncommittedBlocks();
  return (...parameters) => enclosing.run(blocks, callback, ...parameters);
}

export function isFenceQuery(): boolean {
  return enclosing.getStore() === IN_FENCE;
}

/** pg emits a lost connection as an event, which ends the process if nobody listens. */
export async function listening<T>(session: Session, use: (session: Session) => Promise<T>): Promise<T> {
  const onError = (error: Error) => {
    session.lose(error);
  };

  if (session.outer) session.outer.nested = session;
  session.client.on("error", onError);
  try {
    return await use(session);
  } catch (error) {
    // A fatal error rejects its query before the socket closes. One more query waits for that.
    await session.run("").catch(onError);
    throw error;
  } finally {
    session.hasEnded = true;
    // A stack keeps the timer that has made the call, and that keeps the block that has set it. So
    // blocks that schedule each other would never be freed.
    session.origin = undefined;
    if (session.outer) session.outer.nested = undefined;
    session.client.off("error", onError);
    if (session.lostBy !== undefined) ignoreErrors(session.client);
  }
}

/** A lost connection can emit again. All the calls that fail on it share one listener. */
function ignoreErrors(client: Client): void {
  client.off("error", doNothing);
  client.on("error", doNothing);
}

export function openBlocks(): Session[] {
  return (enclosing.getStore() ?? []).filter((session) => session.isInBlock);
}

/** Also has the blocks that have just returned. An ORM sends a query that they have not awaited some ticks later. */
export function uncommittedBlocks(): Session[] {
  return (enclosing.getStore() ?? []).filter((session) => !session.hasEnded);
}

export function brokenError(options?: ErrorOptions): Error {
  return new Error(
    "the fenced transaction was ended or has failed inside the block. Do not commit or roll " +
      "back there, and catch a database error only around a savepoint",
    options,
  );
}
