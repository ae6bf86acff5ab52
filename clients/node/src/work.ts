// Runs the work under each leadership.

import { setTimeout as delay } from "node:timers/promises";
import { inspect } from "node:util";

import { now } from "./clock.js";
import { Connection, type Setback } from "./connection.js";
import { HustingsError } from "./errors.js";
import { type Leadership, leadershipOf } from "./leadership.js";
import { Lease, TIMER_MAX } from "./lease.js";

/** How long the first connection is tried: a sidecar may start after its application. */
const CONNECT_TIMEOUT_MS = 10_000;
const RETRY_MIN_MS = 50;
const RETRY_MAX_MS = 1000;
const REMEDY =
  "Start this program with `hustings run --standby ... -- COMMAND` (for development: `hustings " +
  "run --single --standby -- COMMAND`), or run `hustings run --socket PATH ...` beside it and " +
  "set HUSTINGS_SOCKET to that path";

export interface WhileLeaderOptions {
  /** The member's socket. The default is `HUSTINGS_SOCKET`. */
  socket?: string | undefined;
  /**
   * Ends the call. It sets `lead.stopping` at once, and aborts `lead.signal` after the member's
   * `drain_limit`. Once the work has ended, the call resolves to `undefined`.
   */
  signal?: AbortSignal | undefined;
}

type Work<T> = (lead: Leadership) => T | PromiseLike<T>;

/**
 * Calls `work(lead)` each time this process becomes the leader.
 *
 * | the work | what follows |
 * |---|---|
 * | returns after `lead.stopping` | It waits for the next leadership. |
 * | throws | The error is logged, and the work moves on. It waits for the next leadership. |
 * | returns by itself | Leadership is handed over, and this resolves to the work's result. |
 *
 * Rejects with `NO_SOCKET` if no socket is configured, or nothing has listened on it for 10 s. Once
 * connected, it reconnects without a limit. Rejects with `REFUSED` if trying again cannot help.
 */
export async function whileLeader<T>(
  work: (lead: Leadership) => T | PromiseLike<T>,
  options: WhileLeaderOptions = {},
): Promise<T | undefined> {
  checkArguments(work, options);
  const { socket: path = process.env.HUSTINGS_SOCKET, signal } = options;
  if (!path) throw new HustingsError("NO_SOCKET", `HUSTINGS_SOCKET is not set. ${REMEDY}`);
  const retry = new Retry(path);
  while (!signal?.aborted) {
    const connection = new Connection(path);
    const granted = await waitForGrant(connection, signal);
    if (granted instanceof Lease) {
      retry.reset();
      const finished = await hold(work, connection, granted, signal);
      if (finished) return finished.value;
    } else {
      connection.release();
      if (!signal?.aborted) await retry.after(granted, signal);
    }
  }
  return undefined;
}

function checkArguments(work: unknown, options: unknown): void {
  if (typeof work !== "function") {
    throw new TypeError(`the work must be a function, and is ${inspect(work)}`);
  }
  if (typeof options !== "object" || options === null || options instanceof AbortSignal) {
    throw new TypeError(`the options must be { signal, socket }, and are ${inspect(options)}`);
  }
  for (const [name, value] of Object.entries(options)) {
    if (name !== "signal" && name !== "socket") {
      const remedy = "The options are signal and socket: set limits on the member";
      throw new TypeError(`whileLeader has no option "${name}". ${remedy}`);
    }
    const [isValid, kind] =
      name === "signal"
        ? [value instanceof AbortSignal, "an AbortSignal"]
        : [typeof value === "string" && value !== "", "a path"];
    if (!isValid && value !== undefined) {
      throw new TypeError(`the option ${name} must be ${kind}, and is ${inspect(value)}`);
    }
  }
}

async function waitForGrant(connection: Connection, signal: AbortSignal | undefined) {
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
  connection: Connection,
  lease: Lease,
  signal: AbortSignal | undefined,
): Promise<{ value: T } | undefined> {
  let drain: NodeJS.Timeout | undefined;
  const stopListening = onAbort(signal, () => {
    lease.stop();
    const expire = () => {
      lease.lose("the work did not return within the drain_limit");
    };
    drain = setTimeout(expire, Math.min(lease.grant.drainLimit, TIMER_MAX));
  });
  const lead = leadershipOf(lease);
  lease.signal.addEventListener("abort", warnOfLoss);
  let finished: { value: T } | undefined;
  let failure: string | undefined;
  try {
    await lead.confirm();
    if (!lease.isStopping) finished = { value: await work(lead) };
    if (lease.isStopping) finished = undefined;
  } catch (error) {
    if (!isCausedByLoss(error, lease)) {
      failure = describe(error);
      console.error(`hustings: the work with fence ${lead.fence} failed:`, error);
    }
  }
  stopListening();
  clearTimeout(drain);
  lease.signal.removeEventListener("abort", warnOfLoss);
  connection.release(failure, finished !== undefined);
  return finished;
}

function warnOfLoss(this: AbortSignal): void {
  console.warn(`hustings: ${(this.reason as HustingsError).message}`);
}

/** Libraries throw the signal's reason, or an error that wraps it. */
function isCausedByLoss(error: unknown, { signal }: Lease): boolean {
  if (!signal.aborted || !(error instanceof Error)) return false;
  return error === signal.reason || error.cause === signal.reason || error.name === "AbortError";
}

function describe(error: unknown): string {
  return error instanceof Error ? `${error.name}: ${error.message}` : inspect(error);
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

  constructor(private readonly path: string) {}

  reset(): void {
    [this.#giveUpAt, this.#pause, this.#warned] = [Infinity, RETRY_MIN_MS, undefined];
  }

  async after({ cause, error }: Setback, signal: AbortSignal | undefined): Promise<void> {
    const problem = `cannot connect to ${this.path}: ${cause}`;
    if (error === undefined) {
      this.#giveUpAt = Infinity;
    } else if (error.code === "EACCES" && this.#giveUpAt < Infinity) {
      const remedy = "Run as the member's user, or give the member --socket-mode";
      throw new HustingsError("REFUSED", `${problem}. ${remedy}`, { cause: error });
    } else if (now() >= this.#giveUpAt) {
      throw new HustingsError("NO_SOCKET", `${problem}. ${REMEDY}`, { cause: error });
    }
    if (this.#pause === RETRY_MAX_MS && cause !== this.#warned) {
      console.warn(`hustings: waiting for the member at ${this.path}: ${cause}`);
      this.#warned = cause;
    }
    // The caller checks the signal.
    await delay(this.#pause, undefined, { signal }).catch(() => undefined);
    this.#pause = Math.min(2 * this.#pause, RETRY_MAX_MS);
  }
}
