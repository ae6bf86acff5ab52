// Lets each attempt enter a resource exclusively once, before any of its blocks shares the lock.

import type { Lease } from "../lease.js";
import type { FenceKey } from "./short.js";
import { EnteredDatabases, type Facts } from "./tables.js";

/** Forgetting a resource only costs another entry. */
const ENTERED_MAX = 10_000;

export class Entries {
  readonly databases = new EnteredDatabases();
  /** A first try has failed on the server, which logs that, because its search path has no fence. */
  hasMissedPath = false;
  readonly #entered = new Map<string, FenceKey | undefined>();
  readonly #entering = new Map<string, Promise<unknown>>();

  hasEntered(resource: string): boolean {
    return this.#entered.has(resource);
  }

  keyOf(resource: string): FenceKey | undefined {
    return this.#entered.get(resource);
  }

  recordKey(resource: string, { has_tables, table, key, isolation }: Facts): void {
    if (!has_tables || table === null || key === null || !this.hasEntered(resource)) return;
    this.#entered.set(resource, { table, key: BigInt(key), isolation });
  }

  /** Calls `lock`. A shared block first waits for an entry that is in progress. */
  async entering(resource: string, isShared: boolean, lock: () => Promise<void>): Promise<void> {
    if (isShared && this.#entering.has(resource)) await this.#entering.get(resource);
    if (this.hasEntered(resource)) return lock();

    const entry = lock().then(() => {
      if (this.#entered.size >= ENTERED_MAX) this.#entered.clear();
      this.#entered.set(resource, this.keyOf(resource));
    });
    this.#entering.set(resource, Promise.allSettled([entry]));
    await entry.finally(() => this.#entering.delete(resource));
  }
}

const all = new WeakMap<object, Entries>();

export function entriesOf(lease: Lease | undefined): Entries {
  // Under plain `hustings run`, the process is the attempt.
  const entries = all.get(lease ?? process) ?? new Entries();
  all.set(lease ?? process, entries);
  return entries;
}
