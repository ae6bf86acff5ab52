// The lines of the lease protocol, as docs/internals/lease-protocol.md specifies them.

import type { Job } from "./job.js";
import type { Grant, Orders, Start } from "./lease.js";

const REQUEST_BYTES_MAX = 4096;
/** The member keeps 256 bytes of an error. */
const ERROR_CHARS_MAX = 256;
/** A name or a schedule that is cut to this length fits a line, and is still refused as too long. */
const TEXT_CHARS_MAX = 300;

export const LEAD = '{"v":1,"op":"lead"}\n';
export const LEADER = '{"v":1,"op":"leader"}\n';

export type Answer = Record<string, unknown>;

/** The outcome of an attempt. With neither an error nor an interruption, it has returned. */
export interface Ending {
  id: number;
  error?: string;
  interrupted?: true;
  /** It was interrupted, and returned without an error after its cancellation. */
  late?: true;
}

export interface News {
  progress?: true;
  alive?: number[];
  sleep?: { ms: number; id?: number };
  blocker?: { id: number; text: string };
  stop?: true;
}

export function jobLine({ name, schedule, timeout, attempts, retryFor }: Job): string {
  return lineOf("job", {
    name: shortened(name, TEXT_CHARS_MAX),
    schedule: shortened(schedule?.trim().replace(/\s+/g, " "), TEXT_CHARS_MAX),
    timeout_ms: timeout && Math.ceil(timeout),
    attempts,
    retry_for_ms: retryFor && Math.ceil(retryFor),
  });
}

/** Takes as many of `endings` as fit the line. */
export function renewLine(news: News, endings: Ending[]): string {
  let ended: Ending[] | undefined;
  for (const ending of endings) {
    const more = [...(ended ?? []), { ...ending, error: shortened(ending.error, ERROR_CHARS_MAX) }];
    if (Buffer.byteLength(lineOf("renew", { ...news, ended: more })) >= REQUEST_BYTES_MAX) break;
    ended = more;
  }

  endings.splice(0, ended?.length ?? 0);
  return lineOf("renew", { ...news, ended });
}

export function releaseLine(error: string | undefined, finished: boolean): string {
  const text = shortened(error, ERROR_CHARS_MAX);
  return lineOf("release", text === undefined ? { finished } : { error: text });
}

function lineOf(op: string, fields: object): string {
  return JSON.stringify({ v: 1, op, ...fields }) + "\n";
}

function shortened(text: string | undefined, length: number): string | undefined {
  // The conversion replaces half a surrogate pair, for which the member would refuse the line.
  return text && Buffer.from(text.slice(0, length)).toString();
}

export function grantOf(answer: Answer): Grant {
  return {
    fence: integer(answer, "fence"),
    cluster: text(answer, "cluster"),
    group: text(answer, "group"),
    node: text(answer, "node"),
    bootstrap: typeof answer.bootstrap === "string" ? answer.bootstrap : undefined,
    traceparent: typeof answer.traceparent === "string" ? answer.traceparent : undefined,
    // A limit may be longer than a safe integer, and need not be exact.
    drainLimit: Number(answer.drain_limit_ms),
    workTimeout: optionalNumber(answer.work_timeout_ms),
  };
}

export function ordersOf(answer: Answer): Orders {
  return {
    start: ((answer.start ?? []) as Answer[]).map(startOf),
    stopAttempts: (answer.stop_attempts ?? []) as number[],
    cancel: (answer.cancel ?? []) as number[],
    done: answer.done === true,
  };
}

function startOf(order: Answer): Start {
  return {
    id: integer(order, "id"),
    job: text(order, "job"),
    due: optionalNumber(order.due_ms),
    attempt: integer(order, "attempt"),
    traceparent: typeof order.traceparent === "string" ? order.traceparent : undefined,
    workTimeout: optionalNumber(order.work_timeout_ms),
  };
}

function optionalNumber(value: unknown): number | undefined {
  return typeof value === "number" ? value : undefined;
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
