// The lines of the lease protocol, as docs/socket.md specifies them.

import type { Grant } from "./lease.js";

/** The member keeps 256 bytes of an error, and accepts lines of 4096. */
const ERROR_CHARS_MAX = 256;

export const LEAD = '{"v":1,"op":"lead"}\n';
export const RENEW = '{"v":1,"op":"renew"}\n';
export const RENEW_WITH_PROGRESS = '{"v":1,"op":"renew","progress":true}\n';

export type Answer = Record<string, unknown>;

export function releaseLine(error: string | undefined, finished: boolean): string {
  // The conversion replaces half a surrogate pair, for which the member would refuse the line.
  const text = error && Buffer.from(error.slice(0, ERROR_CHARS_MAX)).toString();
  const outcome = text === undefined ? { finished } : { error: text };
  return JSON.stringify({ v: 1, op: "release", ...outcome }) + "\n";
}

export function grantOf(answer: Answer): Grant {
  return {
    fence: integer(answer, "fence"),
    cluster: text(answer, "cluster"),
    group: text(answer, "group"),
    node: text(answer, "node"),
    traceparent: typeof answer.traceparent === "string" ? answer.traceparent : undefined,
    // A limit may be longer than a safe integer, and need not be exact.
    drainLimit: Number(answer.drain_limit_ms),
  };
}

/** `JSON.parse` rounds an integer above 2^53, and a rounded fence may be another leader's. */
export function integer(answer: Answer, field: string): number {
  const value = answer[field];
  if (typeof value === "number" && Number.isSafeInteger(value)) return value;
  throw new TypeError(`"${field}" is not an integer below 2^53`);
}

export function text(answer: Answer, field: string): string {
  const value = answer[field];
  if (typeof value === "string") return value;
  throw new TypeError(`"${field}" is not a string`);
}
