// Runs the work under each leadership.

import { delay, paths } from "./builtins.js";
import { checkResult, runAttempts } from "./attempts.js";
import { now } from "./clock.js";
import { Connection, type Link, type Setback } from "./connection.js";
import { describe, HustingsError, isCausedByAbort, logFailure } from "./errors.js";
import { type Job, jobsOf } from "./job.js";
import { type Leadership, leadershipOf } from "./leadership.js";
import { heldLeases, Lease, TIMER_MAX } from "./lease.js";
import { checkOptions, chosenMode, type Mode, PERMISSION_REMEDY, REMEDY, socketPath } from "./member.js";
import { asWork, isInWork } from "./own-abort.js";
import { processWide } from "./process-wide.js";
import { refuseIgnoredZone } from "./time-zone.js";
import { flushSpans, traced } from "./tracing.js";
import { countTimers, isNoResult, REMINDER_INTERVAL_MS, warningIfOverdue, warnOfReturn } from "./warnings.js";
import { LocalLink, MODE_WARNINGS } from "./without-member.js";

/** How long the first connection is tried: a sidecar may start after its application. */
const CONNECT_TIMEOUT_MS = 10_000;
const RETRY_MIN_MS = 50;
const RETRY_MAX_MS = 1000;
const ONE_CALL = "Pass all work to one call, as a list: [new Job(name, work), new Job(name, work, { schedule })]";

export interface WhileLeaderOptions {
  /** The member's socket. The default is `HUSTINGS_SOCKET`. */
  socket?: string | undefined;
  /**
   * Ends the call. It sets `lead.stopping`, for continuous jobs once the scheduled runs have ended,
   * and aborts `lead.signal` after the member's `drain_limit`. Once the work has ended, the call
   * resolves to `undefined`. A work function that aborts it itself has finished, as if it had returned.
   */
  signal?: AbortSignal | undefined;
}

type Work<T> = (lead: Leadership) => T | PromiseLike<T>;

/** One call of `whileLeader`. */
interface Call {
  /** The absolute path of its socket. */
  key: string;
  mode: Mode | undefined;
  work: Work<unknown> | Job[];
  signal: AbortSignal | undefined;
  /** Set while it runs jobs. It resolves when all their attempts have ended. */
  holding?: Promise<void>;
}

const calls = processWide("calls", new Set<Call>());

/**
 * Calls `work(lead)` each time this process becomes the leader.
 *
 * | the work | what follows |
 * |---|---|
 * | returns after `lead.stopping` | It waits for the next leadership. |
 * | throws | The error is logged, and the work moves on. It waits for the next leadership. |
 * | returns by itself | Leadership is handed over, and this resolves to the work's result. |
 *
 * A return by itself logs a warning if there is no result, or a timer is left. To return a generator
 * is a failure, also in a job: its code has not run.
 *
 * With a list of jobs in place of the work, it runs until `signal` aborts. Scheduled runs then get
 * the `drain_limit` to finish, without `lead.stopping`. Continuous jobs go on meanwhile.
 *
 * Rejects with `NO_SOCKET` if no socket is configured, or nothing has listened on it for 10 s. Once
 * connected, it reconnects without a limit. Rejects with `REFUSED` if trying again cannot help,
 * as when the member finds a job invalid, or another call in this process seeks leadership for other
 * work.
 */
export async function whileLeader<T>(
  work: ((lead: Leadership) => T | PromiseLike<T>) | readonly Job[],
  options: WhileLeaderOptions = {},
): Promise<T | undefined> {
  const checked = typeof work === "function" ? work : jobsOf(work);
  checkOptions("whileLeader", options, ["signal", "socket"]);
  if (Array.isArray(checked)) checked.forEach(refuseIgnoredZone);
  const { socket, signal } = options;
  const mode = chosenMode(socket);
  const path = mode === undefined ? socketPath(socket) : "";
  if (mode !== undefined) console.warn(`hustings: HUSTINGS_LEAD=${mode}: ${MODE_WARNINGS[mode]}`);

  const call = { key: paths.resolve(path), mode, work: checked, signal };
  if (mode !== "never" && !signal?.aborted) refuseOtherWork(call);

  calls.add(call);
  try {
    return await contend(checked, path, call, signal);
  } finally {
    calls.delete(call);
    await flushSpans();
  }
}

/** Only one of a member's clients leads at a time, so the work of a second call would never run. */
function refuseOtherWork(call: Call): void {
  const others = rivalsOf(call).filter(({ signal }) => !signal?.aborted);
  if (others.some(({ work }) => !isSameWork(work, call.work))) {
    const problem = "this process already seeks leadership for other work, and only one call leads at a time";
    throw new HustingsError("REFUSED", `${problem}. ${ONE_CALL}, or end the first call before this one`);
  }
}

/** Functions are compared by identity, because two closures of one text can do different work. */
function isSameWork(first: Call["work"], second: Call["work"]): boolean {
  if (!Array.isArray(first) || !Array.isArray(second)) return first === second;
  return first.length === second.length && first.every((job) => second.some((other) => isSameJob(job, other)));
}

function isSameJob(first: Job, second: Job): boolean {
  return first.name === second.name && first.schedule === second.schedule && first.work === second.work;
}

function rivalsOf(call: Call): Call[] {
  return [...calls].filter((other) => other !== call && other.key === call.key);
}

async function contend<T>(
  work: Work<T> | Job[],
  path: string,
  call: Call,
  signal: AbortSignal | undefined,
): Promise<T | undefined> {
  const retry = new Retry(path);
  const jobs = Array.isArray(work) ? work : [];
  let wereJobsAccepted = false;
  while (!signal?.aborted) {
    const connection: Link = call.mode
      ? new LocalLink(call.mode, jobs, wereJobsAccepted)
      : new Connection(path, jobs);
    const granted = await waitForGrant(connection, signal);
    wereJobsAccepted ||= connection.hasAskedToLead;

    if (!(granted instanceof Lease)) {
      connection.release();
      // A later refusal comes from a sidecar that was rolled back, and may be upgraded again.
      if (granted.refusesJobs && !wereJobsAccepted) throw new HustingsError("REFUSED", granted.cause);
      if (!signal?.aborted) await retry.after(granted, signal);
      continue;
    }

    retry.reset();
    const overdue = rivalsOf(call).find((other) => other.holding !== undefined)?.holding;
    if (overdue) {
      // Another call has lost its leadership, but an attempt of it still runs in this process.
      connection.release();
      await untilAborted(overdue, signal);
    } else if (Array.isArray(work)) {
      call.holding = holdJobs(work, connection, granted, signal);
      await call.holding;
      call.holding = undefined;
    } else {
      const finished = await hold(work, connection, granted, signal);
      if (finished) return finished.value;
    }
  }
  return undefined;
}

async function waitForGrant(connection: Link, signal: AbortSignal | undefined) {
  const stopListening = onAbort(signal, () => {
    connection.release();
  });
  try {
    return await connection.granted;
  } catch (error) {
    // The member may have granted what this client cannot use.
    connection.release(describe(error));
    throw error;
  } finally {
    stopListening();
  }
}

/** Runs the work, and releases once it has ended. Returns its result if it finished by itself. */
async function hold<T>(
  work: Work<T>,
  connection: Link,
  lease: Lease,
  signal: AbortSignal | undefined,
): Promise<{ value: T } | undefined> {
  const stopWatching = watch(connection, lease, signal);
  const lead = leadershipOf(lease);
  // The release ends the link's own timer, and those of `lead.sleep`.
  const timersBefore = countTimers() - 1;
  const checked = async () => checkResult("the work", await work(lead));
  // Without a signal, spare the process the cost of an async context.
  const call = signal ? () => asWork(lease, checked) : checked;
  let finished: { value: T } | undefined;
  let failure: string | undefined;
  try {
    await lead.confirm();
    if (!lease.isStopping) finished = { value: await warningIfOverdue(lease, () => traced(lease, call)) };
    if (lease.isStopping) finished = undefined;
  } catch (error) {
    const isOwnAbort = lease.isFinishing && signal !== undefined && isCausedByAbort(error, signal);
    if (!isOwnAbort && !isCausedByAbort(error, lease.signal)) {
      failure = describe(error);
      logFailure(`the work with fence ${lead.fence}`, error);
    }
  }
  stopWatching();
  connection.release(failure, finished !== undefined || (lease.isFinishing && !lease.signal.aborted));

  if (finished && (isNoResult(finished.value) || countTimers() > timersBefore)) {
    warnOfReturn(`the work with fence ${lead.fence}`, "so this process leads no more");
  }
  return finished;
}

/** Runs the jobs, and releases once all their attempts have ended. */
async function holdJobs(
  jobs: Job[],
  connection: Link,
  lease: Lease,
  signal: AbortSignal | undefined,
): Promise<void> {
  lease.hasJobs = true;
  const stopWatching = watch(connection, lease, signal);
  await runAttempts(jobs, connection, lease);
  stopWatching();
  connection.release();
}

/** Drains the lease when `signal` aborts, and logs its loss, until the result is called. */
function watch(connection: Link, lease: Lease, signal: AbortSignal | undefined): () => void {
  let drain: NodeJS.Timeout | undefined;
  const stopListening = onAbort(signal, () => {
    // After `stop`, the member would not take the release for the end of complete work.
    lease.isFinishing = isInWork(lease) && !lease.isStopping;
    lease.leave();
    if (!lease.isFinishing) connection.leave();

    const expire = () => {
      if (lease.isFinishing) connection.leave();
      lease.lose("the work did not return within the drain_limit");
    };
    drain = setTimeout(expire, Math.min(lease.grant.drainLimit, TIMER_MAX));
  });
  lease.signal.addEventListener("abort", warnOfLoss);
  heldLeases.add(lease);

  return () => {
    heldLeases.delete(lease);
    stopListening();
    clearTimeout(drain);
    lease.signal.removeEventListener("abort", warnOfLoss);
  };
}

function warnOfLoss(this: AbortSignal): void {
  console.warn(`hustings: ${(this.reason as HustingsError).message}`);
}

function untilAborted(wait: Promise<void>, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resume) => {
    void wait.finally(onAbort(signal, resume)).then(resume);
  });
}

/** Calls `listener` when the signal has aborted, even if it already has. Returns its removal. */
function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener();
  else signal?.addEventListener("abort", listener);
  return () => signal?.removeEventListener("abort", listener);
}

/** The pauses between attempts that brought no leadership. */
class Retry {
  #giveUpAt = now() + CONNECT_TIMEOUT_MS;
  #pause = RETRY_MIN_MS;
  #warned: string | undefined;
  #remindAt: number | undefined;

  constructor(private readonly path: string) {}

  reset(): void {
    [this.#giveUpAt, this.#pause, this.#warned] = [Infinity, RETRY_MIN_MS, undefined];
    this.#remindAt = undefined;
  }

  async after({ cause, error }: Setback, signal: AbortSignal | undefined): Promise<void> {
    const problem = `cannot connect to ${this.path}: ${cause}`;
    if (error === undefined) {
      this.#giveUpAt = Infinity;
    } else if (error.code === "EACCES" && this.#giveUpAt < Infinity) {
      throw new HustingsError("REFUSED", `${problem}. ${PERMISSION_REMEDY}`, { cause: error });
    } else if (now() >= this.#giveUpAt) {
      throw new HustingsError("NO_SOCKET", `${problem}. ${REMEDY}`, { cause: error });
    }
    if (this.#pause === RETRY_MAX_MS && cause !== this.#warned) {
      console.warn(`hustings: waiting for the member at ${this.path}: ${cause}`);
      this.#warned = cause;
    }

    this.#remindAt = error === undefined ? undefined : (this.#remindAt ?? now() + CONNECT_TIMEOUT_MS);
    if (now() >= (this.#remindAt ?? Infinity)) {
      const remedy = "Restart the member, or restore the socket's directory";
      console.error(`hustings: this process cannot lead: it still ${problem}. ${remedy}`);
      this.#remindAt = now() + REMINDER_INTERVAL_MS;
    }

    // The caller checks the signal.
    await delay(this.#pause, undefined, { signal }).catch(() => undefined);
    this.#pause = Math.min(2 * this.#pause, RETRY_MAX_MS);
  }
}
