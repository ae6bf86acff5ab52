// The declaration of a job. This module checks types, and the member checks names and schedules.

import { inspect, types } from "./builtins.js";
import type { Leadership } from "./leadership.js";

export const ATTEMPTS_DEFAULT = 3;
const ATTEMPTS_MAX = 2 ** 32 - 1;

export interface JobOptions {
  /**
   * A period such as `"15m"`, or cron such as `"30 2 * * * Europe/Berlin"` or `"@daily"`. Without
   * one, the job is continuous: it runs until `lead.stopping`.
   */
  schedule?: string | undefined;
  /**
   * In milliseconds. It limits each attempt of a scheduled job, and the time between two calls of
   * `lead.alive()` in a continuous one.
   */
  timeout?: number | undefined;
  /**
   * How often a scheduled run may start; 1 means at most once. By default, it gives up at its third
   * failure, and planned stops such as deploys do not count.
   */
  attempts?: number | undefined;
  /**
   * In milliseconds. A scheduled run is retried beyond its third attempt for this long after its
   * first failure, but not past the next due time. Without it, the three attempts span at most ten minutes.
   */
  retryFor?: number | undefined;
}

/** A named job. Pass a list of them, or of plain objects with these fields, to `whileLeader`. */
export class Job {
  readonly schedule?: string | undefined;
  readonly timeout?: number | undefined;
  readonly attempts?: number | undefined;
  readonly retryFor?: number | undefined;

  /**
   * @param name Identifies the job across releases: 1 to 64 letters, digits or `-_.:/`.
   * @param work Called for each attempt.
   */
  constructor(
    readonly name: string,
    readonly work: (lead: Leadership) => unknown,
    options: JobOptions = {},
  ) {
    checkJob(name, work, options);
    this.schedule = options.schedule;
    this.timeout = options.timeout;
    this.attempts = options.attempts;
    this.retryFor = options.retryFor;
  }
}

/** Checks a list of jobs, and copies it. */
export function jobsOf(list: unknown): Job[] {
  if (!Array.isArray(list)) throw mustBe("the work", "a function or an array of jobs", list);
  if (list.length === 0) throw new TypeError("the list of jobs is empty: pass at least one Job");

  return Array.from(list, (job: unknown) => {
    if (!isRecord(job)) throw mustBe("each job", "a Job or { name, work, schedule }", job);
    const { name, work, ...options } = job as unknown as Job;
    return new Job(name, work, options);
  });
}

function checkJob(name: unknown, work: unknown, options: unknown): void {
  if (typeof name !== "string") throw mustBe("a job's name", "a string", name);
  const job = `job ${JSON.stringify(name)}`;

  // A call of a generator would succeed without running it.
  if (typeof work !== "function" || types.isGeneratorFunction(work)) {
    throw mustBe(`the work of ${job}`, "a plain or async function", work);
  }
  if (!isRecord(options)) {
    throw mustBe(`the third argument of ${job}`, "options such as { schedule, timeout, attempts }", options);
  }

  const { schedule, timeout, attempts, retryFor, ...others } = options;
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) {
    const remedy = "The options are schedule, timeout, attempts and retryFor";
    throw new TypeError(`${job} has no option "${unknown}". ${remedy}`);
  }

  if (schedule !== undefined && typeof schedule !== "string") {
    throw mustBe(`the schedule of ${job}`, 'a string such as "15m" or "30 2 * * *"', schedule);
  }
  if (timeout !== undefined && !isPositive(timeout, Number.MAX_SAFE_INTEGER)) {
    throw mustBe(`the timeout of ${job}`, "a finite number of milliseconds above 0", timeout);
  }
  if (attempts !== undefined && !(Number.isInteger(attempts) && isPositive(attempts, ATTEMPTS_MAX))) {
    throw mustBe(`the option attempts of ${job}`, `an integer from 1 to ${ATTEMPTS_MAX}`, attempts);
  }
  if (retryFor !== undefined) checkRetryFor(job, options);
}

function checkRetryFor(job: string, { schedule, attempts, retryFor }: Record<string, unknown>): void {
  if (!isPositive(retryFor, Number.MAX_SAFE_INTEGER)) {
    throw mustBe(`the option retryFor of ${job}`, "a finite number of milliseconds above 0", retryFor);
  }
  if (schedule === undefined) {
    throw new TypeError(`${job} is continuous, so it always starts again: remove its retryFor`);
  }
  if (attempts === 1) {
    throw new TypeError(`${job} has 1 attempt, so retryFor has no effect: remove one of them`);
  }
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function isPositive(value: unknown, max: number): boolean {
  return typeof value === "number" && value > 0 && value <= max;
}

function mustBe(subject: string, kind: string, value: unknown): TypeError {
  return new TypeError(`${subject} must be ${kind}, and is ${inspect(value)}`);
}
