// Applies an operator's order to the test double's model of a job.

import { inspect, types } from "../builtins.js";
import { HustingsError } from "../errors.js";
import { rfc3339 } from "../lease.js";
import type { FakeJob } from "./job.js";
import { Run } from "./run.js";

const ACTIONS = ["run", "retry", "pause", "resume", "cancel"];

interface Options {
  due?: Date | undefined;
  force?: boolean | undefined;
}

export function checkOrder(action: string, options: Options): void {
  if (!ACTIONS.includes(action)) {
    throw new TypeError(`the action must be one of ${ACTIONS.join(", ")}, and is ${inspect(action)}`);
  }

  const { due, force = false, ...others } = options;
  const isRecord = Object.prototype.toString.call(options) === "[object Object]";
  const isDueValid = due === undefined || (types.isDate(due) && !Number.isNaN(due.getTime()));
  if (!isRecord || !isDueValid || typeof force !== "boolean" || Object.keys(others).length > 0) {
    throw new TypeError(`the options must be { due: a Date, force: a boolean }, and are ${inspect(options)}`);
  }

  if (due && action !== "retry" && action !== "cancel") {
    throw new TypeError("only retry and cancel take a due time: leave it out");
  }
  if (force && action !== "retry") throw new TypeError("only retry takes force: leave it out");
}

export function applyOrder(job: FakeJob, action: string, { due, force }: Options, now: number): void {
  const { entry, schedule } = job;
  job.skipPaused(now);

  if (action === "pause" || action === "resume") {
    entry.isPaused = action === "pause";
  } else if (schedule === undefined) {
    throw refusal(job, "is continuous, and has no runs: use pause and resume");
  } else if (action === "cancel") {
    cancel(job, due?.getTime());
  } else if (entry.ordered) {
    throw refusal(job, "has an ordered run already: wait for it, or cancel it");
  } else if (action === "retry") {
    entry.ordered = new Run(dueToRetry(job, due?.getTime(), force), now);
  } else {
    // Jobs key their writes on the due time, so an extra run must not share it with another.
    const earliest = Math.max(Math.round(now), entry.lastExtraDue + 1);
    entry.lastExtraDue = schedule.after(earliest - 1) === earliest ? earliest + 1 : earliest;
    entry.ordered = new Run(entry.lastExtraDue, now);
  }
}

function cancel(job: FakeJob, due: number | undefined): void {
  const runs = [job.active, job.nextRun(), job.entry.scheduled, job.entry.ordered];
  const run = runs.find((it) => it && (due === undefined || due === it.due));
  if (!run) throw refusal(job, `has no unfinished run${dueClause(due)}. To keep one from starting, use pause`);
  if (run.isCancelled) throw refusal(job, "has a run that is cancelled already: wait for it to end");

  run.isCancelled = true;
  if (run !== job.active) job.close(run, "lost");
}

function dueToRetry(job: FakeJob, named: number | undefined, force = false): number {
  const { lost } = job.entry;
  const due = named ?? Math.max(...lost.keys());

  if (!lost.has(due)) {
    const remedy = "A run that has succeeded or is still tried is not repeated: order an extra run";
    throw refusal(job, `has no recorded loss${dueClause(named)}. ${remedy}`);
  }
  if (lost.get(due) && !force) {
    const remedy = "the run may have done its work. Repeat it with { force: true }";
    throw refusal(job, `has an unknown outcome for ${rfc3339(due)}: ${remedy}`);
  }
  return due;
}

function refusal(job: FakeJob, problem: string): HustingsError {
  return new HustingsError("REFUSED", `job "${job.name}" ${problem}`);
}

function dueClause(due: number | undefined): string {
  return due === undefined ? "" : ` that was due ${rfc3339(due)}`;
}
