// Computes the numbers that identify a leader in the fence's tables.
//
// The *token* orders leaders. A *group key* is a hash of the cluster's and the group's name, which
// binds a resource to one group. A *stamp* tells apart two clusters with the same name and token.

import { inspect } from "../builtins.js";
import { type Leadership, leases } from "../leadership.js";
import type { Lease } from "../lease.js";

export interface Identity {
  token: string;
  /** The keys to accept. A new resource is bound to the first. */
  groupKeys: string[];
  /** Undefined if the member has sent no hash of its cluster's bootstrap. */
  stamp: string | undefined;
  lease?: Lease;
}

/** Hashing the names would be a large part of each call's cost. */
const identities = new WeakMap<Leadership, Identity>();

export function identityOf(lead: Leadership): Identity {
  const known = identities.get(lead);
  if (known !== undefined) return known;

  const lease = leases.get(lead);
  if (lease === undefined) {
    throw new TypeError(`lead is ${inspect(lead)}: pass the work's argument itself`);
  }

  const { fence, cluster, group, bootstrap } = lease.grant;
  const token = String(fence);
  const identity = { token, groupKeys: [groupKey(cluster, group)], stamp: stamp(token, bootstrap), lease };
  identities.set(lead, identity);
  return identity;
}

export function identityFromEnvironment(): Identity {
  const { HUSTINGS_FENCE: token = "", HUSTINGS_CLUSTER: cluster } = process.env;
  if (!/^\d+$/.test(token) || BigInt(token) >= 2n ** 63n) {
    const cause = token ? `${inspect(token)}, which is no fencing token` : "not set";
    const remedy = "Pass the work's argument as `lead`, or start this program with `hustings run` or with `lead.fenceEnv()`";
    throw new TypeError(`HUSTINGS_FENCE is ${cause}. ${remedy}`);
  }

  // Stored rows: 0.1.1 bound resources to a HUSTINGS_GROUP that the user set, perhaps to another
  // name than the group's. No later release rewrites such a row.
  const groups = [process.env.RAFT_FENCE_GROUP, process.env.HUSTINGS_GROUP];
  const groupKeys = groups.flatMap((group) => (cluster && group ? groupKey(cluster, group) : []));
  return { token, groupKeys, stamp: stamp(token, process.env.RAFT_FENCE_BOOTSTRAP) };
}

/** The Rust library's `Fence::group_key`: FNV-1a, as a signed number. */
export function groupKey(cluster: string, group: string): string {
  let key = 0xcbf29ce484222325n;
  for (const byte of [...Buffer.from(cluster), 0xff, ...Buffer.from(group)]) {
    key = BigInt.asIntN(64, (key ^ BigInt(byte)) * 0x100000001b3n);
  }
  return String(key);
}

/** Packs a token and its cluster into one number, as the library's fence/bootstrap.rs does. */
function stamp(token: string, bootstrap: string | undefined): string | undefined {
  if (!bootstrap) return undefined;
  if (!/^[0-9a-f]{16}$/.test(bootstrap)) {
    throw new TypeError(`RAFT_FENCE_BOOTSTRAP is ${inspect(bootstrap)}, not 16 hex digits. Leave it to \`hustings run\``);
  }
  return String(((BigInt(token) % (2n ** 31n - 1n)) << 32n) | BigInt(`0x${bootstrap.slice(8)}`));
}
