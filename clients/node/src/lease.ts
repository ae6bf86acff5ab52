// The state of one leadership. The connection writes it, and the work reads it.

import { now } from "./clock.js";
import { HustingsError } from "./errors.js";

/** Node runs a timer with a longer delay at once. */
export const TIMER_MAX = 2 ** 31 - 1;

export interface Grant {
  fence: number;
  cluster: string;
  group: string;
  node: string;
  traceparent: string | undefined;
  drainLimit: number;
}

export class Lease {
  validUntil = -Infinity;
  hasProgress = false;
  isStopping = false;
  readonly #lost = new AbortController();
  readonly #waiters = new Set<() => void>();

  constructor(readonly grant: Grant) {}

  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  holds(): boolean {
    return !this.signal.aborted && now() < this.validUntil;
  }

  stop(): void {
    this.isStopping = true;
    this.notify();
  }

  lose(cause: string): void {
    this.stop();
    const message = `the leadership with fence ${this.grant.fence} has ended: ${cause}`;
    this.#lost.abort(new HustingsError("LEADERSHIP_LOST", message));
  }

  notify(): void {
    for (const wake of this.#waiters) wake();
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
