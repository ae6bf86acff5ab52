// Leaderships without a member.

import { leadershipOf } from "../dist/leadership.js";
import { Lease } from "../dist/lease.js";

/** Returns a lease that holds until it is lost. */
export function leaseOf(fence, group = "main") {
  const lease = new Lease({ fence, cluster: "planner", group });
  lease.validUntil = Infinity;
  return lease;
}

export const leader = (fence, group) => leadershipOf(leaseOf(fence, group));
