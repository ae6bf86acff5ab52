// Tells an abort by the work itself from one by other code, such as a handler of SIGTERM.

import { AsyncLocalStorage } from "./builtins.js";
import type { Lease } from "./lease.js";

const caller = new AsyncLocalStorage<Lease | undefined>();

/** Whether the running code is the work of this lease, or a callback that it has started. */
export function isInWork(lease: Lease): boolean {
  return caller.getStore() === lease;
}

/** Calls the work so that `isInWork` recognizes it. */
export async function asWork<T>(lease: Lease, work: () => T | PromiseLike<T>): Promise<T> {
  // All handlers of a process signal run in the context of the code that added the first one. So
  // add a placeholder from outside the work, just before the work adds its own.
  function detachSignal(event: string | symbol): void {
    if (!isInWork(lease) || !String(event).startsWith("SIG")) return;

    const placeholder = () => undefined;
    caller.run(undefined, () => process.on(event, placeholder));
    queueMicrotask(() => process.off(event, placeholder));
  }

  const events: NodeJS.EventEmitter = process;
  events.prependListener("newListener", detachSignal);
  try {
    return await caller.run(lease, work);
  } finally {
    events.off("newListener", detachSignal);
  }
}
