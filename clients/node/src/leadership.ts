import { inspect } from "./builtins.js";
import { now } from "./clock.js";
import { Attempt, type Lease } from "./lease.js";
import { processWide } from "./process-wide.js";
import { inLinkedSpan } from "./tracing.js";

/** A longer sleep only waits for the stop. */
const SLEEP_ENDLESS_MS = 1e12;
/** The subjects of the warnings about a long sleep so far. */
const warnedOfSleep = new Set<string>();

/** One leadership, or one attempt of a job: the argument of the work. */
export interface Leadership {
  /** The fencing token, higher for each new leadership. Check it with every write. */
  readonly fence: number;
  /** The name of the local member. */
  readonly node: string;
  /** The W3C trace context of the election, if elections are exported. */
  readonly traceparent: string | undefined;
  /** The due time of a scheduled run. A retry has the same. Other work has none. */
  readonly due: Date | undefined;
  /** The number of a job's attempt, from 1. Plain work has 1. */
  readonly attempt: number;
  /**
   * Whether the work should finish the job in hand and return. A scheduled run is not asked to
   * stop: there, it means that the run has been cancelled.
   */
  readonly stopping: boolean;
  /** Aborts when the leadership ends or the job times out. Pass it to `fetch` and the like. */
  readonly signal: AbortSignal;
  /**
   * Waits for `ms` milliseconds, and then confirms the lease. Resolves to false, at once, if the
   * work should stop. `sleep(Infinity)` waits for that.
   */
  readonly sleep: (ms: number) => Promise<boolean>;
  /** Reports progress. With a `work_timeout`, call it after each step. */
  readonly alive: () => void;
  /**
   * Resolves when the lease is known to hold: at once, unless this process was blocked. Rejects
   * with `LEADERSHIP_LOST` if the leadership has ended.
   *
   * Call it between a slow step and its effect. The process can still be paused right after it, so
   * only the fence protects a write.
   */
  readonly confirm: () => Promise<void>;
  /**
   * Returns the variables with which a child process fences its writes as this leader, as under plain
   * `hustings run`. Add them to its environment: `{ ...process.env, ...lead.fenceEnv() }`.
   */
  readonly fenceEnv: () => Record<string, string>;
  /**
   * Calls `body` in an OpenTelemetry span that links to the election. Without the package
   * `@opentelemetry/api`, it only calls `body`.
   */
  readonly span: <T>(name: string, body: () => T | PromiseLike<T>) => Promise<T>;
}

/** The lease behind each `lead`, for the fence. */
export const leases = processWide("leases", new WeakMap<Leadership, Lease>());

export function leadershipOf(lease: Lease): Leadership {
  const { fence, node, traceparent } = lease.grant;
  const start = lease instanceof Attempt ? lease.start : undefined;
  const lead = Object.freeze<Leadership>({
    fence,
    node,
    traceparent,
    due: start?.due === undefined ? undefined : new Date(start.due),
    attempt: start?.attempt ?? 1,
    get stopping() {
      return lease.isStopping;
    },
    signal: lease.signal,
    sleep: (ms) => sleep(lease, ms),
    alive: () => {
      lease.recordProgress();
      lease.testClock?.alive(lease);
    },
    confirm: () => confirm(lease),
    fenceEnv: () => fenceEnv(lease),
    span: (name, body) => inLinkedSpan(name, lease, body),
  });
  leases.set(lead, lease);
  return lead;
}

async function confirm(lease: Lease): Promise<void> {
  while (!lease.holds()) {
    lease.signal.throwIfAborted();
    await lease.changed();
  }
}

/** fence/identity.ts reads these. An empty value replaces one that the child would inherit. */
function fenceEnv(lease: Lease): Record<string, string> {
  const { fence, cluster, group, bootstrap } = lease.grant;
  const { toleratedPause } = lease instanceof Attempt ? lease.parent : lease;
  return {
    HUSTINGS_FENCE: String(fence),
    HUSTINGS_CLUSTER: cluster,
    RAFT_FENCE_GROUP: group,
    RAFT_FENCE_BOOTSTRAP: bootstrap ?? "",
    RAFT_TOLERATE_PAUSES_MS: String(toleratedPause),
  };
}

async function sleep(lease: Lease, ms: unknown): Promise<boolean> {
  if (typeof ms !== "number" || Number.isNaN(ms)) {
    throw new TypeError(`sleep takes a number of milliseconds, and got ${inspect(ms)}`);
  }
  lease.onActivity?.();
  warnOfLongSleep(lease, ms);
  if (ms < SLEEP_ENDLESS_MS) lease.longestSleep = Math.max(lease.longestSleep, ms);
  if (lease.testClock !== undefined) {
    await lease.testClock.sleep(lease, ms);
    return !lease.isStopping;
  }

  const until = now() + ms;
  // Even a sleep of 0 lets the event loop renew the lease.
  await new Promise((resolve) => setImmediate(resolve));
  while (!lease.isStopping) {
    const left = until - now();
    if (left <= 0 && lease.holds()) return true;
    await lease.changed(left > 0 ? left : Infinity);
  }
  return false;
}

function warnOfLongSleep(lease: Lease, ms: number): void {
  const limit = lease.grant.workTimeout ?? Infinity;
  if (ms <= limit || ms === Infinity) return;

  const subject = lease instanceof Attempt ? `job ${lease.start.job}` : "the work";
  if (warnedOfSleep.has(subject)) return;
  warnedOfSleep.add(subject);
  console.warn(
    `hustings: lead.sleep(${ms}) outlasts the work_timeout of ${limit} ms, so ${subject} will ` +
      "count as stalled. For a period, use new Job(name, work, { schedule }); or raise the timeout",
  );
}
