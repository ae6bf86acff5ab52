// Starts the attempts of jobs as the member orders, and reports how they ended.

import { types } from "./builtins.js";
import type { Link } from "./connection.js";
import { describe, isCausedByAbort, logFailure } from "./errors.js";
import { nameBlocker } from "./fence/limits.js";
import type { Job } from "./job.js";
import { leadershipOf } from "./leadership.js";
import type { Attempt, Lease } from "./lease.js";
import type { Ending } from "./protocol.js";
import { traced } from "./tracing.js";
import { warningIfOverdue, warnOfReturn } from "./warnings.js";

/** Resolves when no more orders will come, and every attempt has ended. */
export function runAttempts(jobs: Job[], connection: Link, lease: Lease): Promise<void> {
  return new Promise((resolve) => {
    function followOrders(): void {
      for (const attempt of lease.attempts.values()) {
        if (attempt.hasStarted) continue;
        attempt.hasStarted = true;
        // In its own turn, a quick job is reported before the next can block the event loop.
        setImmediate(() => void runAndReport(attempt));
      }
      if (lease.isDone && lease.attempts.size === 0) resolve();
    }

    async function runAndReport(attempt: Attempt): Promise<void> {
      const ending = await run(jobs, attempt);
      if (ending.error === undefined && !attempt.signal.aborted) lease.succeededJobs.add(attempt.start.job);
      else lease.succeededJobs.delete(attempt.start.job);

      // Whatever the job has left running must find its leadership invalid before a retry starts.
      attempt.lose("its work has returned");
      lease.attempts.delete(ending.id);

      connection.report(ending);
      followOrders();
    }

    lease.onOrders = followOrders;
    followOrders();
  });
}

/** Throws if the work has returned its code instead of running it, as a wrapped generator does. */
export function checkResult<T>(subject: string, result: T): T {
  if (!types.isGeneratorObject(result)) return result;
  const remedy = "make it a plain or async function, or iterate over it in the work and return something else";
  throw new TypeError(`${subject} returned a generator, so its code may not have run: ${remedy}`);
}

async function run(jobs: Job[], attempt: Attempt): Promise<Ending> {
  const { id } = attempt.start;
  const job = jobs.find(({ name }) => name === attempt.start.job);
  if (job === undefined) return { id, error: "this client has not declared the job" };

  const lead = leadershipOf(attempt);
  try {
    await lead.confirm();
    const call = async () => checkResult(`the work of job ${JSON.stringify(job.name)}`, await job.work(lead));
    await warningIfOverdue(attempt, () => traced(attempt, call));
  } catch (error) {
    if (isCausedByAbort(error, attempt.signal)) return { id, interrupted: true };
    nameBlocker(error, attempt.blockers);
    logFailure(attempt.description, error);
    return { id, error: describe(error) };
  }

  // Code that was told to stop may have returned early, so that is never a success.
  if (attempt.signal.aborted) return { id, interrupted: true, late: true };
  if (attempt.isStopping) return { id, interrupted: true };

  if (job.schedule === undefined) {
    // It may learn of its application's shutdown before the member asks it to stop.
    if (attempt.parent.isLeaving) return { id, interrupted: true };
    warnOfReturn(attempt.description, "and will start again");
  }
  return { id };
}
