import { inspect } from "./builtins.js";
import { withoutPasswords } from "./secrets.js";

/** The member keeps this much of an error. */
const ERROR_BYTES_MAX = 256;
/** The console shows this many errors of a chain. */
const LOGGED_DEPTH = 3;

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

/** Returns the text that the member gets for a failure: the error, and then its causes. */
export function describe(error: unknown): string {
  let text = headline(error);
  let rootAt = 0;
  for (const cause of chainOf(error).slice(1)) {
    const message = cause instanceof Error ? messageWithReason(cause) : cause;
    if (typeof message === "string" && message !== "" && text.includes(message)) {
      rootAt = text.lastIndexOf(message);
    } else {
      if (!text.endsWith(": ")) text += ": ";
      rootAt = text.length;
      text += headline(cause);
    }
  }
  return leavingRoom(text.slice(0, rootAt), text.slice(rootAt));
}

/**
 * Logs a failure's stack, code and causes. Its other properties stay out of the log: those of an HTTP
 * client's error hold the request's headers. The exception is a nested `error.message`. Of a thrown
 * object that is no `Error`, the log has the top level.
 */
export function logFailure(subject: string, original: unknown): void {
  const error = maskedCopy(original);
  const shown = inspect(error);
  const others = original instanceof AggregateError ? (original.errors as unknown[]) : [];
  const hidden = [...chainOf(original).slice(LOGGED_DEPTH), ...others].map(headline);
  const lines = new Set(hidden.filter((cause) => !shown.includes(cause)).map((cause) => `\ncaused by ${cause}`));
  console.error(`hustings: ${subject} failed:`, error, ...lines);
}

/** Returns the error, or if it holds a password or the values of a query, a copy of its chain without them. */
export function withoutValues(error: unknown): unknown {
  return chainOf(error).some(hasValues) ? maskedCopy(error) : error;
}

/** Copies the name, message, frames and code of each error of the chain. */
function maskedCopy(error: unknown): unknown {
  return chainOf(error).reduceRight((cause, link) => {
    if (!(link instanceof Error)) return headline(link);

    const copy = new Error(messageOf(link), cause === undefined ? {} : { cause });
    const stack: unknown = link.stack;
    const frames = String(stack).replace(link.message, "").match(/^ {4}at .*/gm) ?? [];
    copy.stack = withoutPasswords([headline(link), ...frames].join("\n"));
    Object.defineProperty(copy, "name", { value: link.name, writable: true, configurable: true });

    const code = "code" in link ? link.code : undefined;
    if (typeof code === "string") return Object.assign(copy, { code: withoutPasswords(code) });
    return typeof code === "number" ? Object.assign(copy, { code }) : copy;
  }, undefined);
}

/** PostgreSQL's detail of a violated constraint, SQLSTATE 23, quotes the row. */
function hasValues(error: unknown): boolean {
  if (!(error instanceof Error)) return false;

  // Libraries append the stack of a cause to their own.
  const stack: unknown = error.stack;
  if (typeof stack === "string" && withoutPasswords(stack) !== stack) return true;
  return messageOf(error) !== error.message || sqlstateOf(error).startsWith("23");
}

/** Drizzle appends a query's values, and PostgreSQL quotes an invalid one under SQLSTATE 22. */
function messageOf(error: Error): string {
  // Code can set a message to anything.
  const original: unknown = error.message;
  const message = withoutParameters(String(original));

  // Knex puts the statement first, which quotes names.
  const isInvalidValue = sqlstateOf(error).startsWith("22");
  return withoutPasswords(isInvalidValue ? message.replace(/(: |value )".*"/s, '$1"…"') : message);
}

function withoutParameters(message: string): string {
  const query = message.indexOf("Failed query: ");
  const parameters = query < 0 ? -1 : message.indexOf("\nparams: ", query);
  return parameters < 0 ? message : message.slice(0, parameters);
}

function sqlstateOf(error: Error): string {
  return "severity" in error && "code" in error ? String(error.code) : "";
}

function headline(error: unknown): string {
  if (error instanceof Error) return `${error.name}: ${messageWithReason(error)}`;

  // Some HTTP clients reject with a plain object, whose nested ones hold the headers.
  const shown = withoutPasswords(inspect(withMaskedStrings(error), { depth: 0, maxStringLength: Infinity }));
  const reason = reasonOf(error);
  return reason === "" ? shown : `${reason} ${shown}`;
}

/** `inspect` is slow on a long string, and its own cut may fall within a secret. So the masker cuts first. */
function withMaskedStrings(thrown: unknown): unknown {
  if (typeof thrown === "string") return withoutPasswords(thrown);
  if (!thrown || Object.getPrototypeOf(thrown) !== Object.prototype) return thrown;

  const properties = Object.getOwnPropertyDescriptors(thrown);
  for (const property of Object.values<PropertyDescriptor>(properties)) {
    if (typeof property.value === "string") property.value = withoutPasswords(property.value);
  }
  return Object.defineProperties({}, properties);
}

function messageWithReason(error: Error): string {
  const message = messageOf(error);
  const reason = reasonOf(error);
  return message.includes(reason) ? message : `${message}: ${reason}`;
}

/** Returns the `error.message` in which the JSON answer of many APIs has its reason, or else "". */
function reasonOf(answer: unknown): string {
  const nested = ownValue(answer, "error");
  if (nested instanceof Error) return messageOf(nested);

  const message = ownValue(nested, "message");
  return typeof message === "string" ? withoutPasswords(message) : "";
}

/** Like `inspect`, it calls no getter, which could throw. */
function ownValue(object: unknown, name: string): unknown {
  return Object.getOwnPropertyDescriptor(Object(object), name)?.value;
}

/** Returns the error and its causes, the root cause last. */
export function chainOf(error: unknown): unknown[] {
  const chain = [error];
  while (error instanceof Error) {
    // A failed connection has one error for each address, and no message of its own.
    error = error.cause ?? (error instanceof AggregateError ? error.errors[0] : undefined);
    if (error === undefined || chain.includes(error)) break;
    chain.push(error);
  }
  return chain;
}

/** Cuts the wrapping errors, so that the root cause survives the cut for the member. */
function leavingRoom(wrappers: string, root: string): string {
  const room = Math.max(Math.floor(ERROR_BYTES_MAX / 3), ERROR_BYTES_MAX - Buffer.byteLength(root));
  if (Buffer.byteLength(wrappers) <= room) return wrappers + root;

  const gap = "…: ";
  const { read } = new TextEncoder().encodeInto(wrappers, new Uint8Array(room - Buffer.byteLength(gap)));
  return wrappers.slice(0, read) + gap + root;
}
