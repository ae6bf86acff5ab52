// A leader's claim to a resource, and its check in the database.

import { inspect } from "node:util";

import { HustingsError } from "../errors.js";
import { type Leadership, leases } from "../leadership.js";
import { Attempt, type Lease } from "../lease.js";
import type { Session } from "./session.js";
import * as sql from "./sql.js";

/** How often a transaction waits `waitMax` for the resource. */
export const WAITS = 3;

interface Identity {
  token: string;
  /** The keys to accept. A new resource is bound to the first. */
  groupKeys: string[];
  lease?: Lease;
}

export class Claim {
  readonly waitMax: number;
  readonly #idleMax: number;
  readonly #identity: Identity;

  constructor(
    readonly resource: string,
    lead: Leadership | undefined,
    waitMax = 2000,
  ) {
    if (typeof resource !== "string") {
      throw new TypeError(`resource is ${inspect(resource)}: pass a name for the data to protect`);
    }
    if (!Number.isFinite(waitMax) || waitMax < 2 || waitMax > 86_400_000) {
      throw new RangeError(`waitMax is ${inspect(waitMax)}: pass milliseconds, from 2 to 86400000`);
    }

    this.waitMax = Math.round(waitMax);
    this.#idleMax = Math.floor(this.waitMax / 2);
    this.#identity = lead === undefined ? identityFromEnvironment() : identityOf(lead);
  }

  async setLimits(session: Session, waits = 1): Promise<void> {
    await session.run(sql.limits(waits * this.waitMax, this.#idleMax));
  }

  /** Waits for the resource. A transaction that cannot be retried does all its waits in one. */
  async lock(session: Session, waits = 1): Promise<void> {
    const { token, groupKeys } = this.#identity;
    const lock = sql.lock((waits + 1) * this.waitMax, this.#idleMax);

    await this.setLimits(session, waits);
    await session.run(lock, this.resource, groupKeys[0] ?? "0", token);
    if (waits > 1) await this.setLimits(session);
  }

  /**
   * Stores the token or refuses it, and locks its row until the transaction ends.
   *
   * Above READ COMMITTED, the snapshot predates the wait for the lock. With `wantsFreshSnapshot`,
   * the group's row is rewritten. That fails with 40001 now, while a retry is possible, if another
   * such block has committed during the wait.
   */
  async check(session: Session, wantsFreshSnapshot = false): Promise<void> {
    const { token, groupKeys } = this.#identity;
    const hasGroup = groupKeys.length > 0;
    if (hasGroup && !(await this.#bind(session, wantsFreshSnapshot))) {
      throw this.#refusal(
        "it belongs to another cluster or group. Use another resource name, or after a " +
          "renaming delete its row in the table raft_fence_group",
      );
    }

    const rewrites = wantsFreshSnapshot && !hasGroup;
    const isHeld = !rewrites && (await session.run(sql.HOLD, this.resource, token));
    if (!isHeld && !(await session.run(sql.ENTER, this.resource, token))) {
      throw this.#refusal(
        "a newer leader has written, or the token is implausible. See the table raft_fence",
      );
    }
    this.refuseEndedAttempt();
  }

  /** The attempts of a leadership share its token, so the database cannot tell them apart. */
  refuseEndedAttempt(): void {
    const { lease } = this.#identity;
    if (lease instanceof Attempt && lease.signal.aborted) {
      throw this.#refusal(`${lease.description} was cancelled or has ended`);
    }
  }

  async #bind(session: Session, rewrites: boolean): Promise<boolean> {
    for (const statement of rewrites ? [sql.BIND] : [sql.IS_BOUND, sql.BIND]) {
      for (const key of this.#identity.groupKeys) {
        if (await session.run(statement, this.resource, key)) return true;
      }
    }
    return false;
  }

  #refusal(cause: string): HustingsError {
    const refused = `fence ${this.#identity.token} was refused for ${inspect(this.resource)}`;
    return new HustingsError("FENCE_REFUSED", `${refused}: ${cause}`);
  }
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
