import { inspect } from "node:util";

/**
 * The error of this package.
 *
 * | `code` | cause |
 * |---|---|
 * | `NO_SOCKET` | No member's socket is configured, or nothing answers on it. |
 * | `REFUSED` | The member refuses this client or one of its jobs, and trying again cannot help. |
 * | `LEADERSHIP_LOST` | Another process may lead. Let it propagate out of the work. |
 * | `FENCE_REFUSED` | A newer leader or another group has the resource, or the attempt is over. |
 */
export class HustingsError extends Error {
  override readonly name = "HustingsError";

  constructor(
    readonly code: "NO_SOCKET" | "REFUSED" | "LEADERSHIP_LOST" | "FENCE_REFUSED",
    message: string,
    options?: { cause?: unknown },
  ) {
    super(message, options);
  }
}

/** Libraries throw the signal's reason, or an error that wraps it. */
export function isCausedByAbort(error: unknown, signal: AbortSignal): boolean {
  if (!signal.aborted || !(error instanceof Error)) return false;
  return error === signal.reason || error.cause === signal.reason || error.name === "AbortError";
}

/** Returns the text that the member gets for a failure. */
export function describe(error: unknown): string {
  return error instanceof Error ? `${error.name}: ${error.message}` : inspect(error);
}
