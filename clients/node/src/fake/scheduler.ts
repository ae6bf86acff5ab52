// The test double's scheduler for one leadership: it starts, stops and cancels attempts. It reads
// no clock.

import { HustingsError } from "../errors.js";
import { STOP_TIME_MS, stopMargin } from "../lease.js";
import type { Ending } from "../protocol.js";
import type { FakeJob } from "./job.js";
import { isFailure, PLANNED_STOPS_MAX, type Reason } from "./run.js";

export const DRAIN_LIMIT_MS = 10_000;
/** The continuous jobs go on for at most this much of a handover. */
export const STOP_DELAY_MAX_MS = DRAIN_LIMIT_MS - stopMargin(DRAIN_LIMIT_MS);

/** Fields of the protocol's answer `leading`. */
export interface Step {
  start?: { id: number }[];
  stop_attempts?: number[];
  cancel?: number[];
  stop?: true;
  done?: true;
}

interface Running {
  job: FakeJob;
  timesOutAt: number;
  /** When a continuous job that was paused is cancelled. */
  stopBy: number;
  cancellation?: Reason;
  /** It is of a run that was in progress when the handover began. */
  isAwaited?: boolean;
}

/** The clock knows attempts by their ids, so no two leaderships share one. */
let lastId = 0;

export class FakeScheduler {
  readonly jobs: FakeJob[] = [];
  readonly running = new Map<number, Running>();
  hasLease = false;
  /** The end of the drain limit, once a handover has begun. */
  private drainedAt: number | undefined;
  /** When the continuous jobs are asked to stop at the latest, while that is deferred. */
  private stopAt: number | undefined;

  takeOver(now: number): void {
    this.hasLease = true;
    for (const job of this.jobs) job.takeOver(now);
  }

  find(name: string): FakeJob {
    const found = this.jobs.find((job) => job.name === name);
    if (found) return found;
    const known = this.jobs.map((job) => job.name).join(", ") || "none";
    throw new HustingsError("REFUSED", `the leader has no job ${JSON.stringify(name)}. Its jobs are: ${known}`);
  }

  alive(id: number, now: number): void {
    const attempt = this.running.get(id);
    if (attempt?.job.isContinuous) attempt.timesOutAt = now + attempt.job.timeout;
  }

  /** Returns the time for the next `step`. */
  nextEvent(now: number): number {
    if (!this.hasLease) return Infinity;
    const deadlines = [...this.running.values()].map(deadlineOf);
    const starts = this.idleJobs().map((job) => this.startAt(job, now));
    return Math.min(...deadlines, ...starts, this.stopAt ?? Infinity);
  }

  /** Does what is due, and what an operator has ordered. */
  step(now: number): Step {
    if (!this.hasLease) return {};
    const stops = { ...this.driveHandover(now), ...this.endAttempts(now) };

    const start = [];
    for (const job of this.idleJobs()) {
      if (this.startAt(job, now) > now) continue;
      const id = ++lastId;
      this.running.set(id, { job, timesOutAt: now + job.timeout, stopBy: Infinity });
      start.push({ id, ...job.start(now) });
    }
    return { ...stops, start };
  }

  /** Begins a planned stop. */
  handOver(now: number): Step {
    if (this.hasLease && this.drainedAt === undefined) {
      this.drainedAt = now + DRAIN_LIMIT_MS;
      this.stopAt = now + STOP_DELAY_MAX_MS;
      for (const attempt of this.running.values()) attempt.isAwaited = !attempt.job.isContinuous;
    }
    return this.driveHandover(now);
  }

  /** Stops the continuous jobs once no run is left, or the drain limit is near. */
  driveHandover(now: number): Step {
    if (this.drainedAt === undefined || !this.hasLease) return {};

    const step: Step = this.running.size === 0 ? { done: true } : {};
    if (this.stopAt !== undefined && (now >= this.stopAt || !this.jobs.some((job) => job.active))) {
      this.stopAt = undefined;
      step.stop = true;
    }
    return step;
  }

  /** Records the end of an attempt. Returns its failure, if it has one. */
  end(ending: Ending, now: number): string | undefined {
    const attempt = this.running.get(ending.id);
    if (attempt === undefined) return undefined;
    this.running.delete(ending.id);

    const { job } = attempt;
    const run = job.active;
    const reason = attempt.cancellation ?? this.reasonOf(attempt, ending);
    job.end(now, reason, ending.late ?? !this.hasLease);

    let { error } = ending;
    if (reason === "timed_out") {
      error = `it timed out after ${job.timeout} ms`;
    } else if (reason === "failed") {
      error ??= "it returned, but a continuous job must run until it is asked to stop";
    } else if (run?.stops === PLANNED_STOPS_MAX && job.declared.attempts === undefined) {
      error = `${run.stops} planned stops cut it off. Raise the drain_limit of ${DRAIN_LIMIT_MS} ms`;
    }
    return error === undefined ? undefined : `${job.name}: ${error}`;
  }

  /** Ends the leadership. Call it before the end of the attempts that this cuts off. */
  stepDown(now: number): void {
    if (!this.hasLease) return;
    this.hasLease = false;
    for (const job of this.jobs) job.stepDown(now, this.drainedAt !== undefined);
  }

  private reasonOf({ job, stopBy }: Running, { error, interrupted }: Ending): Reason {
    if (interrupted || !this.hasLease) {
      return this.drainedAt !== undefined || stopBy < Infinity ? "planned_stop" : "crashed";
    }
    return error === undefined && !job.isContinuous ? "succeeded" : "failed";
  }

  private endAttempts(now: number): Step {
    const cancel = [];
    const stopped = [];
    for (const [id, attempt] of this.running) {
      const { job } = attempt;
      if (attempt.cancellation) continue;

      if (job.active?.isCancelled) {
        attempt.cancellation = "cancelled";
      } else if (deadlineOf(attempt) <= now) {
        attempt.cancellation = attempt.stopBy <= now ? "planned_stop" : "timed_out";
      } else if (job.isContinuous && job.entry.isPaused && attempt.stopBy === Infinity) {
        attempt.stopBy = now + STOP_TIME_MS;
        stopped.push(id);
      }

      if (attempt.cancellation) cancel.push(id);
    }
    return { cancel, stop_attempts: stopped };
  }

  private idleJobs(): FakeJob[] {
    const busy = new Set([...this.running.values()].map(({ job }) => job));
    return this.jobs.filter((job) => !busy.has(job));
  }

  private startAt(job: FakeJob, now: number): number {
    const readyAt = Math.max(job.readyAt(), now);
    if (this.drainedAt === undefined) return readyAt;
    if (![...this.running.values()].some(({ isAwaited }) => isAwaited)) return Infinity;

    const mayStart = job.isContinuous
      ? this.stopAt !== undefined && (job.lastReason === undefined || isFailure(job.lastReason))
      : readyAt + job.timeout <= this.drainedAt;
    return mayStart ? readyAt : Infinity;
  }
}

function deadlineOf({ cancellation, timesOutAt, stopBy }: Running): number {
  return cancellation ? Infinity : Math.min(timesOutAt, stopBy);
}
