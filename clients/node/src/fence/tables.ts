// Tells a first use of a database from the loss of the fence's tables. A former leader that created
// lost tables again would find no newer token in them, and write.

import { inspect } from "../builtins.js";

/** The result of the statement `PREPARE`. Times are seconds on the server's clock. */
export interface Facts {
  is_first_fence: boolean;
  has_row_locks: boolean;
  has_tables: boolean;
  /** The id of `raft_fence`, which changes if that is dropped and created again. */
  table: number | null;
  database: string;
  schema: string;
  server_started: number;
  now: number;
}

/** The databases in which an attempt has called `enter`. */
export class EnteredDatabases {
  readonly #entries: Facts[] = [];

  get length(): number {
    return this.#entries.length;
  }

  record(facts: Facts): void {
    const isKnown = ({ schema, table }: Facts) => schema === facts.schema && table === facts.table;
    if (!this.entries(facts, this.length).some(isKnown)) this.#entries.push(facts);
  }

  /** Returns the entries of this database, among the first `count`. */
  entries(here: Facts, count: number): Facts[] {
    return this.#entries.slice(0, count).filter((entry) => isSameDatabase(entry, here));
  }

  /** Returns a condition that holds for a `raft_fence` that no entry has seen, if any exists. */
  isUnknownTableSql(): string {
    const ids = this.#entries.map(({ table }) => table ?? 0).join(", ");
    return ids ? `'raft_fence'::regclass::bigint NOT IN (${ids})` : "false";
  }
}

export function logCreation(resource: string, { isExpected }: { isExpected: boolean }): void {
  const created = `hustings: the tables raft_fence and raft_fence_group were missing, and have been created for ${inspect(resource)}`;
  if (isExpected) {
    // `console.info` would write to standard output, which may be the program's data.
    process.stderr.write(`${created}\n`);
    return;
  }

  console.warn(
    `${created}. If a migration dropped them, a former leader may write. On a first use, call ` +
      "`enter` before the first transaction",
  );
}

function isSameDatabase(earlier: Facts, here: Facts): boolean {
  // A server that was already running, since another time, is not the earlier one restarted.
  const hasRestarted = here.server_started > earlier.now;
  const isSameServer = here.server_started === earlier.server_started || hasRestarted;
  return isSameServer && here.database === earlier.database;
}
