// HUSTINGS_LEAD: runs an application without a member, on the test double's model of jobs.

import type { Link, Setback } from "./connection.js";
import { HustingsError } from "./errors.js";
import { type Declaration, FakeJob } from "./fake/job.js";
import { Unsupported } from "./fake/schedule.js";
import { DRAIN_LIMIT_MS, FakeScheduler, type Step } from "./fake/scheduler.js";
import type { Job } from "./job.js";
import { type Grant, Lease, TIMER_MAX } from "./lease.js";
import type { Mode } from "./member.js";
import { type Ending, jobLine, ordersOf } from "./protocol.js";

/**
 * A database accepts the same token again after a restart. The lowest one can never lock a real
 * leader out, and a resource that a real cluster has entered refuses this cluster's name.
 */
export const LOCAL_GRANT: Grant = {
  fence: 1,
  cluster: "hustings-development",
  group: "main",
  node: "development",
  traceparent: undefined,
  drainLimit: DRAIN_LIMIT_MS,
  workTimeout: undefined,
};
export const MODE_WARNINGS = {
  always:
    "this process leads without an election, as does every other with this setting. " +
    "Use it only for development",
  never: "no work or job runs in this process",
};
const TICK_MS = 20;
const RESTART_PAUSE_MS = 1000;

/** Grants leadership at once or never, and orders the attempts of jobs on the real clock. */
export class LocalLink implements Link {
  readonly #outcome = Promise.withResolvers<Lease | Setback>();
  readonly granted = this.#outcome.promise;
  readonly hasAskedToLead = true;
  readonly #lease = new Lease(LOCAL_GRANT, undefined);
  readonly #scheduler = new FakeScheduler();
  #timer: NodeJS.Timeout;

  constructor(mode: Mode, jobs: readonly Job[], isRestart: boolean) {
    for (const [index, job] of jobs.entries()) this.#declare(job, jobs.slice(0, index), mode);

    if (mode === "never") {
      // As a wait for a member does, this keeps the process alive until the call's signal aborts.
      this.#timer = setInterval(() => undefined, TIMER_MAX);
    } else {
      this.#timer = setTimeout(this.#grant.bind(this), isRestart ? RESTART_PAUSE_MS : 0);
    }
  }

  report(ending: Ending): void {
    this.#scheduler.end(ending, Date.now());
  }

  leave(): void {
    this.#deliver(this.#scheduler.handOver(Date.now()));
  }

  release(): void {
    clearTimeout(this.#timer);
    this.#outcome.resolve({ cause: "the call has ended" });
    this.#lease.lose("the work has returned");
  }

  #declare(job: Job, others: Job[], mode: Mode): void {
    try {
      const declared = new FakeJob(JSON.parse(jobLine(job)) as Declaration, others, new Map());
      this.#scheduler.jobs.push(declared);
    } catch (error) {
      const { cause, message } = error as Error;
      const subject = `job ${JSON.stringify(job.name)}`;
      if (mode === "always" || !(cause instanceof Unsupported)) {
        throw new HustingsError("REFUSED", `${subject} ${message}`);
      }
      console.warn(`hustings: only a member can check the schedule of ${subject}: ${cause.message}`);
    }
  }

  #grant(): void {
    this.#scheduler.takeOver(Date.now());
    this.#timer = setInterval(this.#tick.bind(this), TICK_MS);
    this.#lease.validUntil = Infinity;
    this.#outcome.resolve(this.#lease);
  }

  #tick(): void {
    if (this.#lease.signal.aborted) return;

    const now = Date.now();
    for (const [id, attempt] of this.#lease.attempts) {
      if (attempt.takeProgress()) this.#scheduler.alive(id, now);
    }
    this.#deliver(this.#scheduler.step(now));
  }

  #deliver(step: Step): void {
    if (step.stop) this.#lease.takeStop();
    this.#lease.takeOrders(ordersOf({ ...step }));
  }
}
