// The test double's model of one run: whether and when it starts again, as in docs/jobs.md.

import { ATTEMPTS_DEFAULT } from "../job.js";

const CRASHES_MAX = 3;
export const PLANNED_STOPS_MAX = 10;
export const BACKOFF_MIN_MS = 100;
const FIRST_BACKOFF_MAX_MS = 10_000;
const BACKOFF_MAX_MS = 300_000;
const LAST_RETRY_LEAD_MS = 1_000;

export type Reason = "succeeded" | "failed" | "timed_out" | "planned_stop" | "crashed" | "cancelled";

export interface Limits {
  attempts?: number;
  retry_for_ms?: number;
}

/** A run that has not succeeded, given up or been cancelled. */
export class Run {
  /** The due time at which `retryFor` ends early. It is set at the first start. */
  nextDue = Infinity;
  starts = 0;
  stops = 0;
  isCancelled = false;
  /** Its last attempt may have done all its work. */
  isUncertain = false;
  private crashes = 0;
  private firstFailure: number | undefined;

  constructor(
    readonly due: number,
    public readyAt: number,
  ) {}

  /** Counts an unsuccessful attempt, and sets `readyAt`. Returns false if the run is lost. */
  retry(limits: Limits, reason: Reason, now: number, period: number): boolean {
    if (reason === "planned_stop") this.stops += 1;
    if (reason === "crashed") this.crashes += 1;
    if (this.isCancelled || this.isCapped(limits)) return false;

    this.readyAt = now;
    const hasFailed = isFailure(reason);
    if (hasFailed || (reason === "crashed" && this.crashes > 1)) {
      // `retryFor` allows more failures, but no more crashes.
      const firstMax = hasFailed && limits.retry_for_ms !== undefined ? FIRST_BACKOFF_MAX_MS : BACKOFF_MAX_MS;
      const first = Math.min(Math.max(period / 20, BACKOFF_MIN_MS), firstMax);
      this.readyAt += Math.min(first * 2 ** (this.starts - this.stops - 1), BACKOFF_MAX_MS);
    }
    if (hasFailed) this.firstFailure ??= now;

    if (this.hasAttempts(limits)) return true;
    if (this.firstFailure === undefined || limits.retry_for_ms === undefined) return false;

    // The last retry is at the end of `retryFor`, so that any shorter outage is survived.
    const last = this.firstFailure + limits.retry_for_ms;
    this.readyAt = Math.max(Math.min(this.readyAt, last), now);

    // If the next due time comes first, the last retry is just before that.
    if (this.hasExpired(limits, this.readyAt) && now < this.nextDue - LAST_RETRY_LEAD_MS) {
      this.readyAt = this.nextDue - LAST_RETRY_LEAD_MS;
    }

    const isInTime = now < last || reason === "planned_stop";
    return isInTime && !this.hasExpired(limits, this.readyAt);
  }

  /** Whether only `retryFor` keeps the run going, and the next one is due. */
  hasExpired(limits: Limits, now: number): boolean {
    return !this.hasAttempts(limits) && now >= this.nextDue;
  }

  private isCapped({ attempts, retry_for_ms }: Limits): boolean {
    if (retry_for_ms !== undefined && this.crashes >= CRASHES_MAX) return true;
    return attempts === undefined ? this.stops >= PLANNED_STOPS_MAX : this.starts >= attempts;
  }

  private hasAttempts({ attempts, retry_for_ms }: Limits): boolean {
    const isOnlyCapped = attempts !== undefined && retry_for_ms === undefined;
    return isOnlyCapped || this.starts - this.stops < ATTEMPTS_DEFAULT;
  }
}

export function isFailure(reason: Reason | undefined): boolean {
  return reason === "failed" || reason === "timed_out";
}
