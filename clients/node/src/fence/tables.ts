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
  /** The hash from which the advisory locks follow, in decimal. */
  key: string | null;
  isolation: string;
  database: string;
  schema: string;
  server_started: number;
  now: number;
}

/** An entry remembers this many resources. */
const RESOURCES_MAX = 10_000;

/** The databases in which an attempt has called `enter`. */
export class EnteredDatabases {
  readonly #entries: Facts[] = [];
  readonly #resources = new Map<Facts, Set<string>>();

  get length(): number {
    return this.#entries.length;
  }

  record(facts: Facts, resource: string): void {
    const isKnown = ({ schema, table }: Facts) => schema === facts.schema && table === facts.table;
    const entry = this.entries(facts, this.length).find(isKnown) ?? facts;
    if (entry === facts) this.#entries.push(facts);

    const resources = this.#resources.get(entry) ?? new Set();
    if (resources.size < RESOURCES_MAX) this.#resources.set(entry, resources.add(resource));
  }

  /**
   * Returns the id of the `raft_fence` to use if the search path has none, or 0 for a refusal. That is
   * where the resource was first entered, or else any other resource.
   */
  enteredTable(here: Facts, count: number, resource: string): number {
    const entries = this.entries(here, count);
    if (entries.some(({ schema }) => schema === here.schema)) return 0;

    const first = entries.find((entry) => this.#resources.get(entry)?.has(resource)) ?? entries[0];
    // A later entry of that schema has found tables that replaced these.
    return entries.filter(({ schema }) => schema === first?.schema).at(-1)?.table ?? 0;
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
