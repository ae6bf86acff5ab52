// A leader's claim to a resource, and its check in the database.

import { inspect } from "../builtins.js";
import { HustingsError } from "../errors.js";
import { type Leadership, leases } from "../leadership.js";
import type { Attempt, Lease } from "../lease.js";
import { entriesOf } from "./entries.js";
import * as postgres from "./postgres.js";
import { brokenError, type Session } from "./session.js";

/** A transaction waits for the resource this many times as long as a statement may take. */
export const WAITS = 3;
const WAIT_MAX_DEFAULT = 2000;
const TOLERANCE_DEFAULT = 2000;
const OUTDATED = "a newer leader has written, or the token is implausible. If this cluster is new, reset the table raft_fence";
const REFUSALS: Record<string, string | undefined> = {
  outdated: OUTDATED,
  implausible: OUTDATED,
  wrong_group:
    "it belongs to another cluster or group. Use another resource name, or after a " +
    "renaming delete its row in the table raft_fence_group",
};

/** The jobs that have been warned of their row locks. Undefined stands for plain work. */
const warnedOfRowLocks = new Set<string | undefined>();

interface Identity {
  token: string;
  /** The keys to accept. A new resource is bound to the first. */
  groupKeys: string[];
  lease?: Lease;
}

export class Claim {
  readonly isShared: boolean;
  readonly hasDefaultLimits: boolean;
  readonly statementMax: number;
  readonly idleMax: number;
  readonly #grace: number;
  readonly #identity: Identity;
  readonly #attempt: Attempt | undefined;

  constructor(
    readonly resource: string,
    lead: Leadership | undefined,
    options: { waitMax?: number; shared?: boolean },
  ) {
    const { waitMax = WAIT_MAX_DEFAULT, shared = false } = options;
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

    this.hasDefaultLimits = options.waitMax === undefined;
    const pause = this.hasDefaultLimits ? toleratedPause(this.#attempt?.parent ?? lease) : 0;
    this.#grace = Math.floor(Math.round(waitMax) / 2);
    this.statementMax = Math.round(waitMax) + pause;
    this.idleMax = this.#grace + pause;
  }

  /** Commits an empty fenced transaction. It is one query, so no pause can leave it idle. */
  async enter(session: Session): Promise<void> {
    const isFirst = !entriesOf(this.#identity.lease).hasEntered(this.resource);
    await this.#open(session, [this.#fill(postgres.PREPARE)]);

    // A statement outside a block can wait without a limit, and so without an error to explain.
    const mayFollowHang = this.#attempt?.start.attempt !== 1;
    const blocker = isFirst && mayFollowHang ? await this.findBlocker(session) : undefined;
    if (blocker !== undefined) console.warn(`hustings: ${blocker}`);
  }

  /** With `rewrites`, it fails with 40001 if its snapshot misses a block that it has waited for. */
  begin(session: Session, rewrites: boolean): Promise<void> {
    return this.#open(session, ["BEGIN", this.#fill(postgres.PREPARE)], rewrites);
  }

  async join(session: Session): Promise<void> {
    if ((await session.fetch(this.#fill(postgres.PREPARE))) === "true") this.#warnOfRowLocks();
    await this.#open(session, []);
  }

  /** Checks a shared block's token again, and holds it until the commit. */
  async close(session: Session): Promise<void> {
    const state = await session.fetch(this.#fill(postgres.CLOSE));
    if (state !== "held") throw state === "outdated" ? this.#refusal(OUTDATED) : brokenError();
  }

  /** Call it once the token's row is locked. */
  async verifyNoSavepoint(session: Session): Promise<void> {
    if ((await session.fetch(this.#fill(postgres.IS_OUTSIDE_SAVEPOINT))) === "true") return;
    throw new Error(
      "the fenced block is inside a savepoint, whose rollback would drop the fence. " +
        "Open the block outside the savepoint",
    );
  }

  /** Describes a session with old row locks: on a table of an error's `context`, or on any. */
  async findBlocker(session: Session, context?: string): Promise<string | undefined> {
    // It only adds to a message, and the connection may be lost.
    const lines = await session.fetch(this.#fill(postgres.BLOCKER)).catch(() => undefined);
    const found = lines?.split("\n").map((line) => line.split("\t"));
    return found?.find(([table = ""]) => context?.includes(table) ?? true)?.[1];
  }

  /** The attempts of a leadership share its token, so the database cannot tell them apart. */
  refuseEndedAttempt(): void {
    if (this.#attempt?.signal.aborted) {
      throw this.#refusal(`${this.#attempt.description} was cancelled or has ended`);
    }
  }

  /** Locks the resource until the transaction ends, and stores the token or refuses it. */
  async #open(session: Session, before: string[], rewrites = false): Promise<void> {
    const entries = entriesOf(this.#identity.lease);
    await entries.entering(this.resource, this.isShared, async () => {
      const sharesLock = this.isShared && entries.hasEntered(this.resource);
      const open = this.#fill(postgres.OPEN, {
        mode: this.isShared ? "shared" : "exclusive",
        lock_suffix: sharesLock ? "_shared" : "",
        row_lock: sharesLock ? "" : "FOR NO KEY UPDATE",
        is_deferred: sharesLock,
        rewrites: rewrites && !this.isShared,
        is_prepared: false,
        wait_max_name: "waitMax",
      });

      try {
        await session.run([...before, open].join("; "));
      } catch (error) {
        throw this.#convert(error);
      }
    });
    this.refuseEndedAttempt();
  }

  #fill(template: string, more: Record<string, string | boolean> = {}): string {
    const values: Record<string, string | number | boolean> = {
      resource_hex: Buffer.from(this.resource).toString("hex"),
      token: this.#identity.token,
      group_keys: this.#identity.groupKeys.join(", "),
      statement_ms: this.statementMax,
      idle_ms: this.idleMax,
      grace_ms: this.#grace,
      ...more,
    };
    return template.replace(/\{(\w+)\}/g, (_, name: string) => String(values[name]));
  }

  /** Reads the codes that the opening statement raises. */
  #convert(error: unknown): unknown {
    const [, code = ""] = /hustings\.fence=(\w+)/.exec(String(error)) ?? [];
    if (code === "upgrade") {
      const problem = `this transaction shares the fence of ${inspect(this.resource)}, and cannot become exclusive`;
      return new Error(`${problem}. Leave out \`shared\` in its first block`);
    }

    const cause = REFUSALS[code];
    return cause === undefined ? error : this.#refusal(cause);
  }

  #warnOfRowLocks(): void {
    const job = this.#attempt?.start.job;
    if (warnedOfRowLocks.has(job)) return;

    warnedOfRowLocks.add(job);
    console.warn(
      `hustings: the fence of ${inspect(this.resource)} joins a transaction that already holds row ` +
        "locks. Those can deadlock with another job, and no successor can release them if this " +
        "process freezes. Change rows and use FOR UPDATE only inside the block",
    );
  }

  #refusal(cause: string): HustingsError {
    const refused = `fence ${this.#identity.token} was refused for ${inspect(this.resource)}`;
    return new HustingsError("FENCE_REFUSED", `${refused}: ${cause}`);
  }
}

function toleratedPause(lease: Lease | undefined): number {
  const { RAFT_TOLERATE_PAUSES_MS: ms = "" } = process.env;
  return Math.max(TOLERANCE_DEFAULT, lease?.toleratedPause ?? (/^\d+$/.test(ms) ? Number(ms) : 0));
}

function identityOf(lead: Leadership): Identity {
  const lease = leases.get(lead);
  if (lease === undefined) {
    throw new TypeError(`lead is ${inspect(lead)}: pass the work's argument itself`);
  }

  const { fence, cluster, group } = lease.grant;
  return { token: String(fence), groupKeys: [groupKey(cluster, group)], lease };
}

function identityFromEnvironment(): Identity {
  const { HUSTINGS_FENCE: token = "", HUSTINGS_CLUSTER: cluster } = process.env;
  if (!/^\d+$/.test(token) || BigInt(token) >= 2n ** 63n) {
    const cause = token ? `${inspect(token)}, which is no fencing token` : "not set";
    const remedy = "Pass the work's argument as `lead`, or start this program with `hustings run`";
    throw new TypeError(`HUSTINGS_FENCE is ${cause}. ${remedy}`);
  }

  // Version 0.1.1 bound resources to a HUSTINGS_GROUP that the user set, perhaps to another name.
  const groups = [process.env.RAFT_FENCE_GROUP, process.env.HUSTINGS_GROUP];
  const groupKeys = groups.flatMap((group) => (cluster && group ? groupKey(cluster, group) : []));
  return { token, groupKeys };
}

/** The Rust library's `Fence::group_key`: FNV-1a, as a signed number. */
export function groupKey(cluster: string, group: string): string {
  let key = 0xcbf29ce484222325n;
  for (const byte of [...Buffer.from(cluster), 0xff, ...Buffer.from(group)]) {
    key = BigInt.asIntN(64, (key ^ BigInt(byte)) * 0x100000001b3n);
  }
  return String(key);
}
