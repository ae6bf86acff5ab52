// Runs single queries of a connection read-only, and leaves the connection as it was.
//
// Each query gets its own read-only savepoint. So a `BEGIN READ WRITE` or a `COMMIT` before it changes
// nothing, and a transaction that its caller has begun earlier can write again afterwards.

import { codeOf, explain } from "./limits.js";
import { answerLater, asOneStatement, type Callback, type Query, textOf, wrapCallbacks } from "./query.js";
import * as sql from "./sql.js";

const READ_ONLY = "25006";
const RULE =
  "a fenced block may use its pool only to read. Use the block's client, as in drizzle(client), or a " +
  "second pool for writes that must not roll back with the block. If the write is another request's, a " +
  "shared queue or timer has carried it into the block: wrap each task in AsyncLocalStorage.bind as you queue it";

/** Its first statement tells who must commit. Inside a transaction, `BEGIN` only warns. */
const OPEN = `${sql.IS_IN_TRANSACTION}; BEGIN; SAVEPOINT hustings_read; SET TRANSACTION READ ONLY`;
/** One statement that writes nothing, and would not work inside the savepoint. */
const CONTROLS_TRANSACTION = /^\s*(begin|start|commit|end|abort|rollback|savepoint|release|set\s+transaction)\b[^;]*(;\s*)?$/i;
/** A statement may leave the savepoint. A false match is harmless unless the text has several statements. */
const MAY_LEAVE = /(^|;|\*\/|--.*[\r\n])\s*(commit|end|abort|rollback|release|prepare\s+transaction)\b/i;

export class Reader {
  /** The end of the last read, while one is under way. Other queries must not get into its savepoint. */
  #turn: Promise<void> | undefined;

  constructor(
    /** pg's own `query`. */
    private readonly send: (query: Query) => unknown,
    private readonly disconnect: () => void,
  ) {}

  /** Sends the query as it is, after the reads before it. */
  pass(query: Query): unknown {
    if (this.#turn === undefined) return this.send(query);

    return this.#inTurn(query, (resolve) => {
      resolve(this.send(query));
    });
  }

  read(given: Query): unknown {
    const text = textOf(given);
    if (CONTROLS_TRANSACTION.test(text)) return this.pass(given);

    const query = wrapCallbacks(MAY_LEAVE.test(text) ? asOneStatement(given) : given, explainingWrites);
    return this.#inTurn(query, async (resolve) => {
      const [inTransaction] = (await this.#run(OPEN)) as [{ rowCount: number }];
      try {
        const result = this.send(query);
        resolve(result instanceof Promise ? result.catch(explainingWrites(rethrow)) : result);
      } finally {
        // pg holds this back until the query has ended. A rollback would drop a NOTIFY, which needs no write.
        await this.#run(inTransaction.rowCount === 1 ? "RELEASE hustings_read" : "COMMIT");
      }
    });
  }

  #inTurn(query: Query, steps: (resolve: (result: unknown) => void) => void | Promise<void>): unknown {
    const { promise, resolve, reject } = Promise.withResolvers();
    const turn = (this.#turn ?? Promise.resolve())
      .then(() => steps(resolve))
      .catch(reject)
      .finally(() => {
        if (this.#turn === turn) this.#turn = undefined;
      });

    this.#turn = turn;
    return answerLater(query, promise);
  }

  async #run(statements: string): Promise<unknown> {
    try {
      return await this.send([statements]);
    } catch (error) {
      // Without the server's answer, as after pg's `query_timeout`, the transaction might stay open.
      if (codeOf(error) === undefined) this.disconnect();
      throw error;
    }
  }
}

function explainingWrites(callback: Callback): Callback {
  return (first, ...rest) => {
    if (first instanceof Error && isRefusedWrite(first)) explain(first, RULE);
    return callback(first, ...rest);
  };
}

/** Several statements are a syntax error, and only its routine tells that from others. */
function isRefusedWrite(error: Error & { routine?: string }): boolean {
  return codeOf(error) === READ_ONLY || (codeOf(error) === "42601" && error.routine === "exec_parse_message");
}

function rethrow(error: unknown): never {
  throw error;
}
