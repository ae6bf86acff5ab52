// A leader's claim to a resource: the fencing token and the time limits of one fenced call. It
// fills in and runs the SQL templates of postgres.d.ts, and converts the refusals that they raise.
//
// A *block* is the body of a `transaction` call. An *entry* records a call of `enter` by this
// attempt, with the `Facts` that it saw about the database and the fence's tables.

import { inspect } from "../builtins.js";
import { HustingsError } from "../errors.js";
import type { Leadership } from "../leadership.js";
import type { Attempt, Blocker, Lease } from "../lease.js";
import type { Request } from "./borrowing.js";
import { entriesOf } from "./entries.js";
import { type Identity, identityFromEnvironment, identityOf } from "./identity.js";
import { codeOf, hasTimedOut } from "./limits.js";
import * as postgres from "./postgres.js";
import { brokenError, type Session } from "./session.js";
import { rewriting, shortValues } from "./short.js";
import * as sql from "./sql.js";
import { type Facts, logCreation } from "./tables.js";

/** A transaction waits for the resource this many times as long as for any other lock. */
export const WAITS = 3;
const WAIT_MAX_DEFAULT = 2000;
const TOLERANCE_DEFAULT = 2000;
const NO_TABLE = "42P01";
const OUTDATED = "a newer leader has written, or the token is implausible. If this cluster is new, reset the table raft_fence";
const NO_TABLES =
  "the table raft_fence or raft_fence_group is missing or was replaced since this attempt " +
  "entered this database. Keep migrations away from both, and on the search path";
const REFUSALS: Record<string, string | undefined> = {
  outdated: OUTDATED,
  implausible: OUTDATED,
  wrong_group:
    "it belongs to another cluster or group. Use another resource name, or after a " +
    "renaming delete its row in the table raft_fence_group",
  other_cluster:
    "another cluster of the same name has written with the same token, as in a blue/green " +
    "deploy. Stop one of the two. If the data directories were wiped, reset the table raft_fence",
  no_tables: NO_TABLES,
};

/** The warnings that are not repeated. Resources can have any number of names, so it has a limit. */
const warned = new Set<string>();
const WARNED_MAX = 1000;

type Values = Record<string, string | boolean>;

/** The options of the statement `OPEN`, and the statements that follow it in the same query. */
interface Opening {
  rewrites?: boolean;
  mayCreate?: boolean;
  needsRow?: string;
  after?: string[];
}

/**
 * The caller must roll back, and open the claim again in a new transaction. A first try has timed out,
 * or has missed the tables that this attempt has entered. The second waits longer, and tells a first
 * use from a loss of the tables.
 */
export class Restart extends Error {}

export class Claim {
  readonly isShared: boolean;
  readonly hasDefaultLimits: boolean;
  readonly lockMax: number;
  readonly idleMax: number;
  /** The age in milliseconds at which a former leader's transaction is terminated. */
  readonly #grace: number;
  readonly #identity: Identity;
  readonly #attempt: Attempt | undefined;
  /** An `enter` that runs beside this call may create the tables after this call has missed them. */
  readonly #earlierEntries: number;
  #missesTables = false;
  /** The id of the `raft_fence` that this call uses, if that is not on the search path. */
  #enteredTable = 0;
  /** The milliseconds for which the short path has waited, once it has been tried. */
  #waited: number | undefined;
  #isShort = false;

  constructor(
    readonly resource: string,
    lead: Leadership | undefined,
    options: { waitMax?: number; shared?: boolean },
  ) {
    const { waitMax = WAIT_MAX_DEFAULT, shared = false, ...others } = options;
    const [unknown] = Object.keys(others);
    if (unknown !== undefined) throw new TypeError(`the fence has no option "${unknown}". It takes waitMax and shared`);
    if (typeof resource !== "string") {
      throw new TypeError(`resource is ${inspect(resource)}: pass a name for the data to protect`);
    }
    if (!Number.isFinite(waitMax) || waitMax < 2 || waitMax > 86_400_000) {
      throw new RangeError(`waitMax is ${inspect(waitMax)}: pass milliseconds, from 2 to 86400000`);
    }
    if (typeof shared !== "boolean") throw new TypeError(`shared is ${inspect(shared)}: pass true or false`);

    this.isShared = shared;
    this.#identity = lead === undefined ? identityFromEnvironment() : identityOf(lead);
    // The lease may come from another copy of this package, with classes of its own.
    const { lease } = this.#identity;
    this.#attempt = lease && "parent" in lease ? (lease as Attempt) : undefined;
    this.#earlierEntries = entriesOf(lease).databases.length;

    this.hasDefaultLimits = options.waitMax === undefined;
    const pause = this.hasDefaultLimits ? toleratedPause(this.#attempt?.parent ?? lease) : 0;
    this.#grace = Math.floor(Math.round(waitMax) / 2);
    this.lockMax = Math.round(waitMax) + pause;
    this.idleMax = this.#grace + pause;
  }

  /** Commits an empty fenced transaction. It is one query, so no pause can leave it idle. */
  async enter(session: Session): Promise<void> {
    const entries = entriesOf(this.#identity.lease);
    const isFirst = !entries.hasEntered(this.resource);
    const facts = await this.#open(session, [this.#fill(postgres.PREPARE)], { mayCreate: true });

    if (facts?.has_tables) {
      entries.databases.record(facts, this.resource);
    } else if (facts !== undefined) {
      const isRepeated = this.#entries(facts).some(({ schema }) => schema === facts.schema);
      logCreation(this.resource, { isExpected: !isRepeated });
      const created = await this.#prepare(session);
      entries.databases.record(created, this.resource);
      entries.recordKey(this.resource, created);
    }
    if (isFirst) await this.#reportBlockers(session);
  }

  /**
   * Begins a transaction, takes the fence, and runs the statements `after`. With `rewrites`, above READ
   * COMMITTED, it fails with 40001 if its snapshot misses another such block that it has waited for.
   */
  async begin(session: Session, rewrites: boolean, after: string[]): Promise<void> {
    const entries = entriesOf(this.#identity.lease);
    const short = this.#shortValues();
    if (short && (await this.#beginShort(session, short, rewrites, after))) return;

    const begin = short ? [] : ["BEGIN"];
    if (this.#missesTables || entries.hasMissedPath) {
      const facts = await this.#prepare(session, begin);
      await this.#openWithFacts(session, facts, { rewrites, after });
    } else {
      const needsRow = entries.databases.isUnknownTableSql();
      await this.#open(session, [...begin, this.#fill(postgres.PREPARE)], { rewrites, needsRow, after });
    }
  }

  /** Takes the fence in a transaction that is already open. */
  async join(session: Session): Promise<void> {
    // The check for a savepoint around a shared block needs what only the long path records.
    const short = session.outer || this.isShared ? undefined : this.#shortValues();
    if (short && (await this.#joinShort(session, short))) return;

    const facts = await this.#prepare(session);
    if (facts.has_row_locks && facts.is_first_fence) this.#warnOfRowLocks(session);

    await this.#openWithFacts(session, facts, {});
  }

  /** The statement that checks a shared block's token again, and holds it until the commit. */
  get closing(): string {
    return this.#isShort ? sql.TAKE_LATE_LOCKS : this.#fill(postgres.AFTER_BLOCK, { check: this.#fill(postgres.CLOSE) });
  }

  /** Converts the error of a statement that has followed the block. */
  convert(error: unknown): unknown {
    return this.#convert(error, { mayRetry: false });
  }

  /** Call it once the token's row is locked. */
  async verifyNoSavepoint(session: Session): Promise<void> {
    const check = this.#fill(postgres.IS_OUTSIDE_SAVEPOINT);
    if (this.isShared || this.#enteredTable !== 0) {
      await session.run(this.#fill(postgres.AFTER_BLOCK, { check })).catch((error: unknown) => {
        throw this.convert(error);
      });
    } else if ((await session.fetch(check)) !== "held") {
      throw savepointError();
    }
  }

  /** Lists the sessions with old row locks, the likeliest first. */
  async findBlockers(session: Session): Promise<Blocker[]> {
    // It only adds to a message, and the connection may be lost.
    const lines = await session.fetch(this.#fill(postgres.BLOCKER)).catch(() => undefined);
    const parts = lines?.split("\n").map((line) => line.split("\t")) ?? [];
    return parts.map(([table = "", description = ""]) => ({ table, description }));
  }

  /** Asks for a connection. */
  request(): Request {
    const { lease } = this.#identity;
    const abortError = () => this.#endedRefusal();
    return { resource: this.resource, waitLimit: WAITS * this.lockMax, signal: lease?.signal, abortError };
  }

  /**
   * Call it with the resource locked. A successor or a retry that starts later waits for the lock. The
   * tables alone cannot tell: they may have lost a newer token, and attempts share theirs.
   */
  async confirmLease(): Promise<void> {
    const { lease } = this.#identity;
    // After a blocked event loop, the member either renews the lease or ends it.
    while (lease !== undefined && !lease.holds()) {
      if (lease.signal.aborted) throw this.#endedRefusal();
      await lease.changed();
    }
  }

  /** Returns what the short path needs, if this call may try it. */
  #shortValues(): Values | undefined {
    const known = entriesOf(this.#identity.lease).keyOf(this.resource);
    if (known === undefined || this.#waited !== undefined || this.#identity.groupKeys.length === 0) return undefined;
    return shortValues(this.resource, known, this.#identity, this.isShared);
  }

  /** Begins a transaction. If it resolves to false, the long path must follow in that. */
  async #beginShort(session: Session, short: Values, rewrites: boolean, after: string[]): Promise<boolean> {
    const before: string[] = [];
    if (entriesOf(this.#identity.lease).hasMissedPath) {
      if ((await session.fetch(`BEGIN; ${this.#fill(postgres.SHORT_READY, short)}`)) === undefined) return false;
    } else {
      before.push("BEGIN", this.#fill(postgres.SHORT_LIMITS, short));
    }

    // The cursor comes last, so that its snapshot has the token that the fence has seen.
    const last = this.isShared ? [this.#fill(postgres.SHORT_LATE_LOCKS, short)] : after;

    try {
      const take = rewrites && !this.isShared ? rewriting(short.isolation) : postgres.SHORT_TAKE;
      return await this.#takeShort(session, before, this.#fill(take, short), last);
    } catch (error) {
      const code = codeOf(error);
      if ((hasTimedOut(error) && !String(error).includes("user request")) || code === NO_TABLE) {
        this.#missesTables = code === NO_TABLE;
        throw new Restart();
      }

      // After a conflict, the next try is short too.
      this.#waited = undefined;
      throw error;
    }
  }

  /** The caller's transaction cannot be restarted after a timeout, so this does not wait. */
  async #joinShort(session: Session, short: Values): Promise<boolean> {
    const hasTurn = (await session.fetch(this.#fill(postgres.SHORT_READY, short))) === "true";
    return hasTurn && this.#takeShort(session, [], this.#fill(postgres.SHORT_TAKE, short), []);
  }

  async #takeShort(session: Session, before: string[], take: string, after: string[]): Promise<boolean> {
    const began = performance.now();
    const statements = [...before, take, ...after];
    try {
      const rows = await session.countRows(statements.join("; "));
      this.#isShort = rows.at(-1 - after.length) === (this.#identity.stamp === undefined ? 1 : 2);
    } finally {
      this.#waited = performance.now() - began;
    }

    if (this.#isShort) await this.confirmLease();
    return this.#isShort;
  }

  async #prepare(session: Session, before: string[] = []): Promise<Facts> {
    const statements = [...before, this.#fill(postgres.PREPARE)];
    return JSON.parse((await session.fetch(statements.join("; "))) ?? "") as Facts;
  }

  /** Uses the tables on the search path. If it has none, this creates them or falls back. */
  async #openWithFacts(session: Session, facts: Facts, options: Opening): Promise<void> {
    const entries = this.#entries(facts);
    const mayCreate = !facts.has_tables && entries.length === 0;
    if (!facts.has_tables && !mayCreate) this.#fallBack(facts);

    const tables = entries.filter(({ schema }) => schema === facts.schema).map(({ table }) => table);
    const isReplaced = tables.length > 0 && !tables.includes(facts.table);
    await this.#open(session, [], { ...options, mayCreate, needsRow: String(isReplaced) });
    entriesOf(this.#identity.lease).recordKey(this.resource, facts);
    if (mayCreate) logCreation(this.resource, { isExpected: false });
  }

  /** Chooses the tables that the attempt has entered, or refuses the call. */
  #fallBack(facts: Facts): void {
    const entries = entriesOf(this.#identity.lease);
    this.#enteredTable = entries.databases.enteredTable(facts, this.#earlierEntries, this.resource);
    if (this.#enteredTable === 0) throw this.#refusal(NO_TABLES);
    entries.hasMissedPath ||= this.#missesTables;
  }

  /** Returns the attempt's earlier calls of `enter` in this database. */
  #entries(here: Facts): Facts[] {
    return entriesOf(this.#identity.lease).databases.entries(here, this.#earlierEntries);
  }

  /** A statement outside a block can wait without a limit, and so without an error to explain. */
  async #reportBlockers(session: Session): Promise<void> {
    if (this.#attempt?.followsSuccess) return;

    const blockers = await this.findBlockers(session);
    if (blockers[0] !== undefined) console.warn(`hustings: ${blockers[0].description}`);
    if (this.#attempt !== undefined && blockers.length > 0) this.#attempt.blockers = blockers;
  }

  /**
   * Locks the resource until the transaction ends, and stores the token or refuses it. Resolves to
   * the facts, if `before` has the statement that returns them.
   */
  async #open(
    session: Session,
    before: string[],
    { rewrites = false, mayCreate = false, needsRow = "false", after = [] }: Opening,
  ): Promise<Facts | undefined> {
    const entries = entriesOf(this.#identity.lease);
    let facts: string | undefined;
    await entries.entering(this.resource, this.isShared, async () => {
      const sharesLock = this.isShared && entries.hasEntered(this.resource);
      const open = this.#fill(postgres.OPEN, {
        mode: this.isShared ? "shared" : "exclusive",
        lock_suffix: sharesLock ? "_shared" : "",
        row_lock: sharesLock ? "" : "FOR NO KEY UPDATE",
        is_deferred: sharesLock,
        rewrites: rewrites && !this.isShared,
        may_create: mayCreate,
        needs_row: needsRow,
        entered_table: String(this.#enteredTable),
        waited_ms: String(Math.round(this.#waited ?? 0)),
        wait_max_name: "waitMax",
      });

      try {
        facts = await session.fetch([...before, open, ...after].join("; "));
      } catch (error) {
        throw this.#convert(error, { mayRetry: before.length > 0 });
      }
    });

    await this.confirmLease();
    if (facts === undefined) return undefined;

    const parsed = JSON.parse(facts) as Facts;
    entries.recordKey(this.resource, parsed);
    return parsed;
  }

  #fill(template: string, more: Values = {}): string {
    const values: Record<string, string | number | boolean> = {
      resource_hex: Buffer.from(this.resource).toString("hex"),
      token: this.#identity.token,
      stamp: this.#identity.stamp ?? "NULL",
      group_keys: this.#identity.groupKeys.join(", "),
      lock_ms: this.lockMax,
      idle_ms: this.idleMax,
      grace_ms: this.#grace,
      ...more,
    };
    return template.replace(/\{(\w+)\}/g, (_, name: string) => String(values[name]));
  }

  /** Reads the codes that the fence's statements raise. */
  #convert(error: unknown, { mayRetry }: { mayRetry: boolean }): unknown {
    const [, code = ""] = /hustings\.fence=(\w+)/.exec(String(error)) ?? [];
    if (code === "no_tables" && mayRetry) {
      this.#missesTables = true;
      return new Restart();
    }

    if (code === "broken") return brokenError();
    if (code === "savepoint") return savepointError();
    if (code === "upgrade") {
      const problem = `this transaction shares the fence of ${inspect(this.resource)}, and cannot become exclusive`;
      return new Error(`${problem}. Leave out \`shared\` in its first block`);
    }

    const cause = REFUSALS[code];
    return cause === undefined ? error : this.#refusal(cause);
  }

  #warnOfRowLocks(session: Session): void {
    const job = this.#attempt ? ` in job ${this.#attempt.start.job}` : "";
    const text =
      `the fence of ${inspect(this.resource)}${job} joins a transaction that already holds row ` +
      "locks. Those can deadlock with another job, and no successor can release them if this " +
      "process freezes. Change rows and use FOR UPDATE only inside the block";
    if (warned.has(text)) return;

    if (warned.size >= WARNED_MAX) warned.clear();
    warned.add(text);
    console.warn(`hustings: ${text}\n${stackOf(session.origin)}`);
  }

  #endedRefusal(): HustingsError {
    return this.#refusal(`${this.#identity.lease?.description ?? "the work"} was cancelled or has ended`);
  }

  #refusal(cause: string): HustingsError {
    const refused = `fence ${this.#identity.token} was refused for ${inspect(this.resource)}`;
    return new HustingsError("FENCE_REFUSED", `${refused}: ${cause}`);
  }
}

function stackOf(error: Error | undefined): string {
  try {
    return String(error?.stack);
  } catch {
    // The application's `prepareStackTrace` has thrown. A warning must not fail the call.
    return "";
  }
}

function savepointError(): Error {
  return new Error(
    "the fenced block is inside a savepoint, whose rollback would drop the fence. " +
      "Open the block outside the savepoint",
  );
}

function toleratedPause(lease: Lease | undefined): number {
  if (lease !== undefined) return Math.max(TOLERANCE_DEFAULT, lease.toleratedPause);

  const { RAFT_TOLERATE_PAUSES_MS: ms = "" } = process.env;
  return Math.max(TOLERANCE_DEFAULT, /^\d+$/.test(ms) ? Number(ms) : 0);
}
