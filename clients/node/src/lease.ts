// The state of one leadership. The connection writes it, and the work reads it.
//
// `takeOrders` and `takeStop` apply what the member has sent. The other `take…` methods return news
// for the next renewal, and mark it as reported. Times are in milliseconds.

import { now } from "./clock.js";
import { HustingsError } from "./errors.js";
import { processWide } from "./process-wide.js";

/** Node runs a timer with a longer delay at once. */
export const TIMER_MAX = 2 ** 31 - 1;
/** The time that a continuous job gets to stop, unless the drain limit is very short or long. */
export const STOP_TIME_MS = 10_000;
/** Progress that follows a longer step is reported at once. */
const QUICK_STEP_MAX_MS = 1000;
/** The member names at most this many blocking sessions. */
const BLOCKERS_MAX = 3;
/** Only a test double grants a longer lease. */
const LEASE_MAX_MS = 3_600_000;

export interface Grant {
  fence: number;
  cluster: string;
  group: string;
  node: string;
  /** The hash of the cluster's bootstrap, unless the member is volatile. */
  bootstrap?: string | undefined;
  traceparent: string | undefined;
  drainLimit: number;
  workTimeout: number | undefined;
}

/** The member's order to start an attempt of a job. */
export interface Start {
  id: number;
  job: string;
  due: number | undefined;
  attempt: number;
  traceparent: string | undefined;
  workTimeout: number | undefined;
}

/** A database session with old row locks, which the fence has seen. */
export interface Blocker {
  /** The quoted name of a table or an index, as in the context of an error. */
  table: string;
  description: string;
}

/** Why work was cancelled, as its spans report it. */
export type DropCause = "lease_lost" | "drain_limit" | "cancelled";

export interface Orders {
  start: Start[];
  stopAttempts: number[];
  cancel: number[];
  done: boolean;
}

/** The virtual time of a test double. */
export interface TestClock {
  /** The newest leadership that the double has granted in this process. */
  lease: Lease | undefined;
  /** Resolves after `ms`, or once the lease is stopping. */
  sleep(lease: Lease, ms: number): Promise<void>;
  alive(lease: Lease): void;
}

/** The clock of each `FakeMember` in this process, by the path of its socket. */
export const testClocks = processWide("testClocks", new Map<string, TestClock>());

/** The leaderships whose work has not ended in this process. */
export const heldLeases = processWide("heldLeases", new Set<Lease>());

export class Lease {
  validUntil = -Infinity;
  /** The longest lease so far, rounded down to seconds. It follows `tolerate_pauses`. */
  toleratedPause = 0;
  hasProgress = false;
  longestSleep = 0;
  /** The member expects a gap of 2 s between reports of progress anyway. */
  private reportedSleep = 2000;
  /** The work should return: this is `lead.stopping`. */
  isStopping = false;
  /** The caller waits for the work to end. Continuous jobs may not have been asked to stop yet. */
  isLeaving = false;
  /** The work has ended its own call. Unless it fails or loses the lease, it is then complete. */
  isFinishing = false;
  hasJobs = false;
  /** The attempts that the member has ordered, until they have ended. */
  readonly attempts = new Map<number, Attempt>();
  /** The jobs whose last attempt in this leadership has succeeded. */
  readonly succeededJobs = new Set<string>();
  /** No more orders will come. */
  isDone = false;
  onOrders: (() => void) | undefined;
  /** Called at each renewal and each sleep. */
  onActivity: (() => void) | undefined;
  /** Called before the work can notice the loss. */
  beforeLoss: ((cause: DropCause) => void) | undefined;
  /** Sends a renewal now, since the caller could block the event loop before the next one. */
  renewEarly: (() => void) | undefined;
  /** From this time on, a loss is attributed to the drain limit. */
  #drainedAt = Infinity;
  readonly #lost = new AbortController();
  readonly #waiters = new Set<() => void>();

  constructor(
    readonly grant: Grant,
    readonly testClock: TestClock | undefined,
  ) {}

  get description(): string {
    return `the leadership with fence ${this.grant.fence}`;
  }

  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  holds(): boolean {
    return !this.signal.aborted && now() < this.validUntil;
  }

  extend(validUntil: number): void {
    this.validUntil = Math.max(this.validUntil, validUntil);
    const left = Math.floor((validUntil - now()) / 1000) * 1000;
    if (left < LEASE_MAX_MS) this.toleratedPause = Math.max(this.toleratedPause, left);
  }

  takeOrders({ start = [], stopAttempts = [], cancel = [], done = false }: Partial<Orders>): void {
    this.onActivity?.();
    for (const order of start) this.attempts.set(order.id, new Attempt(this, order));
    for (const id of stopAttempts) this.attempts.get(id)?.stop();
    for (const attempt of cancel.flatMap((id) => this.attempts.get(id) ?? [])) {
      const cause = "it has timed out, or an operator ended it";
      console.warn(`hustings: ${attempt.description} is cancelled: ${cause}`);
      attempt.lose(cause, "cancelled");
    }
    this.isDone ||= done;
    if (start.length > 0 || done) this.onOrders?.();
  }

  recordProgress(): void {
    this.hasProgress = true;
  }

  takeProgress(): boolean {
    const hadProgress = this.hasProgress;
    this.hasProgress = false;

    // The member does not know that finishing work drains, and would apply the work timeout.
    return hadProgress || (this.isFinishing && this.grant.workTimeout !== undefined);
  }

  /** Returns one longest sleep, of the work or an attempt, that the member does not know. */
  takeSleep(): { ms: number; id?: number } | undefined {
    if (this.longestSleep > this.reportedSleep) {
      this.reportedSleep = this.longestSleep;
      return { ms: Math.ceil(this.longestSleep) };
    }

    for (const attempt of this.attempts.values()) {
      const sleep = attempt.takeSleep();
      if (sleep) return { ...sleep, id: attempt.start.id };
    }
    return undefined;
  }

  /** Returns the likeliest blockers of one attempt, unless the member knows them. */
  takeBlocker(): { id: number; text: string } | undefined {
    for (const attempt of this.attempts.values()) {
      if (attempt.blockers.length > 0 && !attempt.isBlockerReported) {
        attempt.isBlockerReported = true;
        const descriptions = [...new Set(attempt.blockers.map(({ description }) => description))];
        return { id: attempt.start.id, text: descriptions.slice(0, BLOCKERS_MAX).join("\n") };
      }
    }
    return undefined;
  }

  /** Begins a stop that the application has asked for. */
  leave(): void {
    this.isLeaving = true;
    this.#expectDrainLimit(this.grant.drainLimit);
    // The member withholds `stop` from jobs while a handover waits for scheduled runs.
    if (!this.hasJobs) this.stop();
  }

  /** Follows the member's `stop`, which may come when little of the drain limit is left. */
  takeStop(): void {
    if (this.hasJobs) this.#expectDrainLimit(stopMargin(this.grant.drainLimit));
    this.stop();
  }

  #expectDrainLimit(ms: number): void {
    // The member names no cause of a loss, and began to count a little earlier.
    this.#drainedAt = Math.min(this.#drainedAt, now() + 0.9 * ms);
  }

  stop(): void {
    this.#expectDrainLimit(this.grant.drainLimit);
    this.isStopping = true;
    // A scheduled run that returned early would pass for a success, so it is not asked to.
    for (const attempt of this.attempts.values()) {
      if (attempt.start.due === undefined) attempt.isStopping = true;
    }
    this.notify();
  }

  lose(cause: string, dropCause?: DropCause): void {
    dropCause ??= now() >= this.#drainedAt ? "drain_limit" : "lease_lost";
    if (!this.signal.aborted) this.beforeLoss?.(dropCause);
    this.stop();
    const message = `${this.description} has ended: ${cause}`;
    this.#lost.abort(new HustingsError("LEADERSHIP_LOST", message));
    for (const attempt of this.attempts.values()) attempt.lose(cause, dropCause);
    this.takeOrders({ done: true });
  }

  notify(): void {
    for (const wake of this.#waiters) wake();
    for (const attempt of this.attempts.values()) attempt.notify();
  }

  /** Waits for `notify`, or at most `ms`. */
  changed(ms = Infinity): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        clearTimeout(timer);
        this.#waiters.delete(wake);
        resolve();
      };
      const timer = setTimeout(wake, Math.min(ms, TIMER_MAX));
      this.#waiters.add(wake);
    });
  }
}

/** The lease of one attempt of a job. It ends with the attempt, or with the parent's lease. */
export class Attempt extends Lease {
  hasStarted = false;
  readonly followsSuccess: boolean;
  blockers: Blocker[] = [];
  isBlockerReported = false;
  #progressedAt = now();

  constructor(
    readonly parent: Lease,
    readonly start: Start,
  ) {
    super({ ...parent.grant, workTimeout: start.workTimeout }, parent.testClock);
    this.isStopping = start.due === undefined && parent.isStopping;
    this.followsSuccess = parent.succeededJobs.has(start.job);
  }

  override get description(): string {
    const { job, due, attempt } = this.start;
    return `job ${job} (${due === undefined ? "" : `due ${rfc3339(due)}, `}attempt ${attempt})`;
  }

  override holds(): boolean {
    return !this.signal.aborted && this.parent.holds();
  }

  override recordProgress(): void {
    super.recordProgress();

    // If the next step blocked the event loop first, both steps would share one timeout.
    const previous = this.#progressedAt;
    this.#progressedAt = now();
    if (this.start.workTimeout !== undefined && this.#progressedAt - previous > QUICK_STEP_MAX_MS) {
      this.parent.renewEarly?.();
    }
  }
}

/** Returns the last milliseconds of a handover, which continuous jobs get for stopping. */
export function stopMargin(drainLimit: number): number {
  return Math.max(drainLimit / 10, Math.min(drainLimit / 2, STOP_TIME_MS));
}

export function rfc3339(ms: number): string {
  return new Date(ms).toISOString().replace(".000Z", "Z");
}
