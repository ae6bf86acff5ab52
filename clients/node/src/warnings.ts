// Warnings, mostly of code that may run without leadership. Nothing in Node can stop it.

import type { Lease } from "./lease.js";

/** How often a lasting fault is logged again. */
export const REMINDER_INTERVAL_MS = 60_000;
const CLEANUP_MS = 1000;

/** Calls the work, and warns for as long as it outlasts its lease. */
export async function warningIfOverdue<T>(lease: Lease, work: () => T | PromiseLike<T>): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  function warn(): void {
    console.warn(
      `hustings: code of ${lease.description} still runs after its cancellation, and this process ` +
        "cannot start it again until it ends. Pass lead.signal to slow calls. A sidecar also " +
        "needs --kill-holder",
    );
    timer = setTimeout(warn, REMINDER_INTERVAL_MS).unref();
  }
  function allowCleanup(): void {
    timer = setTimeout(warn, CLEANUP_MS).unref();
  }

  lease.signal.addEventListener("abort", allowCleanup);
  try {
    return await work();
  } finally {
    lease.signal.removeEventListener("abort", allowCleanup);
    clearTimeout(timer);
  }
}

export function warnOfReturn(subject: string, consequence: string): void {
  console.warn(
    `hustings: ${subject} returned without being asked to stop, ${consequence}. Any timer or ` +
      "listener that it started runs on without leadership. Await lead.sleep(Infinity) and stop " +
      "them before you return, or use a Job with a schedule",
  );
}

/** Whether the work's result is none, or a handle such as a timer or a scheduler. */
export function isNoResult(value: unknown): boolean {
  const handle = Object(value) as Record<string, unknown>;
  return value === undefined || ["unref", "stop", "cancel"].some((name) => typeof handle[name] === "function");
}

export function countTimers(): number {
  return process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;
}
