/**
 * The error of this package.
 *
 * | `code` | cause |
 * |---|---|
 * | `NO_SOCKET` | No member's socket is configured, or nothing listens on it. |
 * | `REFUSED` | This client and the member cannot work together, and trying again cannot help. |
 * | `LEADERSHIP_LOST` | Another process may lead. Let it propagate out of the work. |
 */
export class HustingsError extends Error {
  override readonly name = "HustingsError";

  constructor(
    readonly code: "NO_SOCKET" | "REFUSED" | "LEADERSHIP_LOST",
    message: string,
    options?: { cause?: unknown },
  ) {
    super(message, options);
  }
}
