// The test double's model of a job: its due times, retries and timeout, as in docs/jobs.md.

import type { Ending } from "../protocol.js";
import { parseSchedule, type Schedule } from "./schedule.js";

const JOBS_MAX = 128;
const ATTEMPTS_DEFAULT = 3;
const BACKOFF_MIN_MS = 100;
const FIRST_BACKOFF_MAX_MS = 10_000;
const SCHEDULED_BACKOFF_MAX_MS = 300_000;
const CONTINUOUS_BACKOFF_MAX_MS = 5000;

export interface Declaration {
  name: string;
  schedule?: string;
  timeout_ms?: number;
  attempts?: number;
}

/** The state of a job that outlasts a leadership. */
export interface Entry {
  schedule?: string;
  nextDue: number;
  /** The due time of a run that has neither succeeded nor given up. */
  unfinished?: number;
  failures: number;
  retryAt: number;
}

/** A job as one client has declared it. */
export class FakeJob {
  readonly name: string;
  deadline = Infinity;
  private hasTimedOut = false;
  private readonly timeout: number;
  private readonly schedule: Schedule | undefined;
  private readonly entry: Entry;

  /** Throws for what the member refuses, and for a schedule that this model cannot evaluate. */
  constructor(
    private readonly declared: Declaration,
    others: { name: string }[],
    table: Map<string, Entry>,
  ) {
    check(declared, others);
    this.name = declared.name;
    this.timeout = declared.timeout_ms ?? Infinity;
    this.schedule = declared.schedule === undefined ? undefined : scheduleOf(declared.schedule);
    this.entry = table.get(this.name) ?? { nextDue: 0, failures: 0, retryAt: 0 };
    table.set(this.name, this.entry);
  }

  get isContinuous(): boolean {
    return this.schedule === undefined;
  }

  /** Begins a leadership. A new job, or a changed schedule, begins at its next due time. */
  resume(now: number): void {
    const { entry, schedule, declared } = this;
    if (schedule && entry.schedule !== declared.schedule) entry.nextDue = schedule.after(now);
    entry.schedule = declared.schedule;
  }

  readyAt(): number {
    const { entry, schedule } = this;
    return schedule && entry.unfinished === undefined ? entry.nextDue : entry.retryAt;
  }

  /** Returns the order for the next attempt. */
  start(now: number): object {
    const { entry, schedule } = this;
    if (schedule === undefined) {
      entry.unfinished = undefined;
    } else if (entry.unfinished === undefined) {
      entry.failures = 0;
      // Of the due times that have passed, only the newest runs.
      while (entry.nextDue <= now) {
        entry.unfinished = entry.nextDue;
        entry.nextDue = schedule.after(entry.nextDue);
      }
    }

    this.deadline = now + this.timeout;
    this.hasTimedOut = false;
    return { job: this.name, due_ms: entry.unfinished ?? null, attempt: entry.failures + 1 };
  }

  alive(now: number): void {
    if (this.isContinuous && !this.hasTimedOut) this.deadline = now + this.timeout;
  }

  timeOut(): void {
    this.hasTimedOut = true;
    this.deadline = Infinity;
  }

  /** Records the end of an attempt. Returns its error if it has failed. */
  end(now: number, { error, interrupted }: Ending): string | undefined {
    if (this.hasTimedOut) {
      error = `it timed out after ${this.timeout} ms`;
    } else if (this.isContinuous && !interrupted) {
      error ??= "it returned, but a continuous job must run until it is asked to stop";
    }

    const { entry } = this;
    const isUsedUp = error !== undefined || (interrupted && !this.isContinuous);
    entry.retryAt = error === undefined ? now : now + this.backoff(now);
    entry.failures = isUsedUp ? entry.failures + 1 : 0;

    const attempts = this.declared.attempts ?? ATTEMPTS_DEFAULT;
    if (!isUsedUp || entry.failures >= attempts) entry.unfinished = undefined;
    return error;
  }

  private backoff(now: number): number {
    const factor = 2 ** this.entry.failures;
    if (!this.schedule) return Math.min(BACKOFF_MIN_MS * factor, CONTINUOUS_BACKOFF_MAX_MS);

    const due = this.schedule.after(now);
    const period = this.schedule.after(due) - due;
    const first = Math.min(Math.max(period / 20, BACKOFF_MIN_MS), FIRST_BACKOFF_MAX_MS);
    return Math.min(first * factor, SCHEDULED_BACKOFF_MAX_MS);
  }
}

function check({ name, schedule, attempts }: Declaration, others: { name: string }[]): void {
  if (!/^[-\w.:/]{1,64}$/.test(name)) {
    throw new Error("has an invalid name: use 1 to 64 ASCII letters, digits or -_.:/");
  }
  if (others.some((other) => other.name === name)) {
    throw new Error("has a duplicate name: give each job its own");
  }
  if (others.length === JOBS_MAX) {
    throw new Error(`exceeds the limit of ${JOBS_MAX} jobs: combine some`);
  }
  if (attempts !== undefined && schedule === undefined) {
    throw new Error("is continuous, so it always starts again: remove its attempts");
  }
}

function scheduleOf(text: string): Schedule {
  try {
    return parseSchedule(text.toLowerCase());
  } catch (cause) {
    throw new Error(`has the invalid schedule "${text}": ${(cause as Error).message}`, { cause });
  }
}
