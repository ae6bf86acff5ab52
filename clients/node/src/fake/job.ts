// The test double's model of a job: its due times, runs and losses, as in docs/jobs.md.

import { BACKOFF_MIN_MS, isFailure, type Limits, type Reason, Run } from "./run.js";
import { parseSchedule, type Schedule } from "./schedule.js";

const JOBS_MAX = 128;
const CONTINUOUS_BACKOFF_MAX_MS = 5000;
/** A longer time without a leader is downtime, whose due times are not all made up. */
const HANDOVER_MAX_MS = 5000;
const LOSSES_MAX = 1000;

export interface Declaration extends Limits {
  name: string;
  schedule?: string;
  timeout_ms?: number;
}

/** The state of a job that outlasts a leadership. */
export class Entry {
  schedule: string | undefined;
  nextDue = Infinity;
  /** The unfinished run that the schedule has started. */
  scheduled: Run | undefined;
  /** The unfinished run that an operator has ordered with `run` or `retry`. */
  ordered: Run | undefined;
  /** The due time that the latest `run` order was given. */
  lastExtraDue = -Infinity;
  /** The latest due times without a success, each with whether its outcome is unknown. */
  readonly lost = new Map<number, boolean>();
  isPaused = false;
  /**
   * Whether the due times that have passed are *held*: each still gets its run, as after a
   * handover. Otherwise only the newest runs, and the others are lost.
   */
  isHeld = false;
  leaderlessSince = -Infinity;
  /** This and `restartAt` are for a continuous job. */
  failures = 0;
  restartAt = 0;
}

/** A job as one client has declared it, for one leadership. */
export class FakeJob {
  readonly name: string;
  readonly timeout: number;
  readonly schedule: Schedule | undefined;
  readonly entry: Entry;
  /** The run whose attempt is in progress. */
  active: Run | undefined;
  lastReason: Reason | undefined;
  private tookOver = -Infinity;
  private startedAt = -Infinity;
  private endedAt = -Infinity;

  /** Throws for what the member refuses, and for a schedule that this model cannot evaluate. */
  constructor(
    readonly declared: Declaration,
    others: { name: string }[],
    table: Map<string, Entry>,
  ) {
    check(declared, others);
    this.name = declared.name;
    this.timeout = declared.timeout_ms ?? Infinity;
    this.schedule = declared.schedule === undefined ? undefined : scheduleOf(declared.schedule);
    this.entry = table.get(this.name) ?? new Entry();
    table.set(this.name, this.entry);
  }

  get isContinuous(): boolean {
    return this.schedule === undefined;
  }

  /** Begins a leadership. A new job, or a changed schedule, begins at its next due time. */
  takeOver(now: number): void {
    const { entry, declared } = this;
    if (entry.schedule !== declared.schedule) entry.nextDue = this.after(now);
    if (this.isContinuous) entry.scheduled = entry.ordered = undefined;
    entry.schedule = declared.schedule;

    entry.isHeld &&= entry.nextDue <= now && now <= entry.leaderlessSince + HANDOVER_MAX_MS;
    this.tookOver = now;
  }

  /** A handover holds a job's due times, unless the job is behind for its own reasons. */
  stepDown(now: number, isPlanned: boolean): void {
    const { entry } = this;
    entry.leaderlessSince = now;
    if (isPlanned && !this.active && !isFailure(this.lastReason)) {
      entry.isHeld ||= this.endedAt < this.after(entry.nextDue);
    }
  }

  /** The unfinished run whose turn it is: one that has begun, and else the earlier one. */
  nextRun(): Run | undefined {
    const { isPaused, scheduled, ordered, nextDue } = this.entry;
    if (isPaused) return ordered;

    const isScheduleFirst = ordered?.starts === 0 && nextDue <= ordered.readyAt;
    return scheduled ?? (isScheduleFirst ? undefined : ordered);
  }

  readyAt(): number {
    const run = this.nextRun();
    if (run) return run.readyAt;
    if (this.entry.isPaused) return Infinity;
    return this.isContinuous ? this.entry.restartAt : this.entry.nextDue;
  }

  skipPaused(now: number): void {
    const { entry } = this;
    if (!entry.isPaused || entry.nextDue > now) return;

    this.recordLoss(this.takeNewestDue(now), false);
    entry.isHeld = false;
    if (entry.scheduled) entry.scheduled.nextDue = entry.nextDue;
  }

  /** Returns the order for the next attempt. */
  start(now: number): object {
    const { entry } = this;
    this.startedAt = now;
    if (this.isContinuous) return { job: this.name, due_ms: null, attempt: entry.failures + 1 };

    let run = this.nextRun();
    if (run === undefined) {
      run = entry.scheduled = new Run(this.takeNewestDue(entry.isHeld ? entry.nextDue : now), now);
      run.nextDue = entry.nextDue;
    } else if (run.starts === 0) {
      run.nextDue = this.after(now);
    }

    run.starts += 1;
    this.active = run;
    return { job: this.name, due_ms: run.due, attempt: run.starts };
  }

  end(now: number, reason: Reason, isUncertain: boolean): void {
    const { entry, active: run } = this;
    this.active = undefined;
    this.lastReason = reason;
    this.endedAt = now;

    if (run === undefined) {
      const backoff = Math.min(BACKOFF_MIN_MS * 2 ** entry.failures, CONTINUOUS_BACKOFF_MAX_MS);
      entry.failures = isFailure(reason) ? entry.failures + 1 : 0;
      entry.restartAt = isFailure(reason) ? now + backoff : now;
      return;
    }

    run.isUncertain = isUncertain;
    entry.isHeld = entry.nextDue <= this.owedUntil(run, reason, now);
    if (reason === "succeeded") this.close(run, "succeeded");
    else if (!run.retry(this.declared, reason, now, this.periodAt(now))) this.close(run, "lost");
  }

  close(run: Run, result: "succeeded" | "lost"): void {
    const { entry } = this;
    if (run === entry.ordered) entry.ordered = undefined;
    else entry.scheduled = undefined;

    if (result === "succeeded") entry.lost.delete(run.due);
    else this.recordLoss(run.due, run.isUncertain || entry.lost.get(run.due) === true);
  }

  /**
   * Returns the last due time that stays held after this attempt, or -Infinity for none. A slow or
   * failing job might never catch up with `now`, so it makes up only those up to the takeover.
   */
  private owedUntil(run: Run, reason: Reason, now: number): number {
    if (run === this.entry.ordered) return reason === "succeeded" ? now : -Infinity;
    if (!this.entry.isHeld || reason === "timed_out") return -Infinity;

    const isGaining = reason === "succeeded" && now - this.startedAt < this.periodAt(now);
    return isGaining ? now : this.tookOver;
  }

  /** Passes the due times up to `until`. Those before the newest are lost. */
  private takeNewestDue(until: number): number {
    const { entry } = this;
    for (;;) {
      const due = entry.nextDue;
      entry.nextDue = this.after(due);
      if (entry.nextDue > until) return due;
      this.recordLoss(due, false);
    }
  }

  private recordLoss(due: number, isUncertain: boolean): void {
    const { lost } = this.entry;
    lost.set(due, isUncertain);

    // Trimming in batches keeps a long downtime quick.
    if (lost.size < 2 * LOSSES_MAX) return;
    for (const old of [...lost.keys()].slice(0, LOSSES_MAX)) lost.delete(old);
  }

  private after(time: number): number {
    return this.schedule?.after(time) ?? Infinity;
  }

  private periodAt(time: number): number {
    const due = this.after(time);
    return this.after(due) - due;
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
    return parseSchedule(text);
  } catch (cause) {
    throw new Error(`has the invalid schedule "${text}": ${(cause as Error).message}`, { cause });
  }
}
