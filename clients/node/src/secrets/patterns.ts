// Masks what looks like a secret. `src/raft/types/passwords.rs` explains the rules.

import { MASK, withoutKeys } from "./pem.js";

/**
 * The meaning of the text that follows a colon.
 *
 * - "password": a password, if any `@` follows.
 * - "database": a port and a database, or a password if an `@` comes before the query.
 * - "unknown": a password only if `@host:port` comes before the query.
 */
type AfterColon = "password" | "database" | "unknown";

/** A pattern for the quotes between two strings of compact JSON or of a list. A URL ends there. */
const STRING_GAP = `","|":"|','`;
/** Punctuation at the end of a word, which belongs to the text around a URL. */
const CLOSERS = "'\"`)]}>,.:;\\…";
/** Without a closing quote, the value ends with its line. */
const QUOTED_PASSWORD = /(password=)\\?(['"])(?:\\[^\n]|(?!\2)[^\n])*\2?/gi;
/** The end of a word that announces a secret, or the path that Python's `requests` quotes. */
const LABEL = /(?<![a-z])(?:bearer +|url: +\/)/gi;
const PARAMETER = /([?&;])[\w.-]*(?:password|passwd|pwd|key|token|secret|sig|signature)=|password=/gi;
const HTTP_URL = new RegExp(`https?://(?=((?:(?![/?#]|://|${STRING_GAP}).)*))`, "gis");

/** Replaces each match with `***`, in linear time. */
export function maskPatterns(text: string): string {
  const labelled = maskAfterLabels(withoutKeys(text).replace(QUOTED_PASSWORD, `$1${MASK}`));
  return labelled.replace(/[^ \t\n\f\r]+/g, (word) => maskHttpUrls(maskUserinfo(maskParameters(word))));
}

/** A masked word can itself be a label, as in `Bearer Bearer TOKEN`. */
function maskAfterLabels(text: string): string {
  let masked = "";
  let copied = 0;

  for (const label of text.matchAll(LABEL)) {
    const start = label.index + label[0].length;
    const length = valueLength(text.slice(start));
    masked += text.slice(copied, start) + (length > 0 ? MASK : "");
    copied = start + length;
  }
  return masked + text.slice(copied);
}

function maskParameters(word: string): string {
  let masked = "";
  let copied = 0;

  for (let name = search(PARAMETER, word, 0); name !== null; name = search(PARAMETER, word, copied)) {
    const start = name.index + name[0].length;
    const length = valueLength(word.slice(start), name[1] === "?" ? "&" : name[1]);
    masked += word.slice(copied, start) + (length > 0 ? MASK : "");
    copied = start + length;
  }
  return masked + word.slice(copied);
}

/** A webhook's secret is its path, a signed URL's is its query, and a token may stand for the user. */
function maskHttpUrls(word: string): string {
  let masked = "";
  let copied = 0;

  for (let url = search(HTTP_URL, word, 0); url !== null; url = search(HTTP_URL, word, copied)) {
    const [scheme, authority = ""] = url;
    const start = url.index + scheme.length;
    const at = authority.lastIndexOf("@");
    masked += word.slice(copied, start) + (at < 0 ? "" : MASK);
    copied = start + Math.max(at, 0);

    // Without a path, the search goes on here: this may be a list of origins.
    const originEnd = start + authority.length;
    const length = /[/?#]/.test(word.charAt(originEnd)) ? valueLength(word.slice(originEnd + 1)) : 0;
    if (length > 0) {
      masked += `${word.slice(copied, originEnd)}/${MASK}`;
      copied = originEnd + 1 + length;
    }
  }
  return masked + word.slice(copied);
}

/** A value ends at its separator, at a string gap, or before the word's last punctuation. */
function valueLength(text: string, separator?: string): number {
  const separators = separator === undefined ? STRING_GAP : `${STRING_GAP}|${separator}`;
  const end = new RegExp(`(${separators})|[ \\t\\n\\f\\r]`).exec(text);
  return end?.[1] === undefined ? trimEnd(text.slice(0, end?.index), CLOSERS).length : end.index;
}

function search(pattern: RegExp, text: string, start: number): RegExpExecArray | null {
  pattern.lastIndex = start;
  return pattern.exec(text);
}

function maskUserinfo(word: string): string {
  let masked = "";
  let copied = 0;

  for (const [start, end] of findPasswords(word)) {
    masked += word.slice(copied, start) + MASK;
    copied = end;
  }
  return masked + word.slice(copied);
}

/** Returns the start and the end of each password in `user:password@host`. */
export function findPasswords(word: string): [number, number][] {
  const passwords: [number, number][] = [];
  let rest = word;
  let scheme: string | undefined;

  for (let colon = rest.indexOf(":"); colon >= 0; colon = rest.indexOf(":")) {
    const before = rest.slice(0, colon);
    const after = rest.slice(colon + 1);
    if (after.startsWith("//")) {
      scheme = before.split(/[^\w.+-]/).pop();
      rest = after.slice(2);
      continue;
    }

    const meaning = classify(scheme, before, after);
    const [length, read] = meaning === undefined ? [0, 0] : findPassword(after, meaning);
    scheme = undefined;
    const start = word.length - after.length;
    if (length > 0) passwords.push([start, start + length]);
    rest = after.slice(read);
  }
  return passwords;
}

/** Judges a colon by the text around it. Returns `undefined` if no password can follow. */
function classify(scheme: string | undefined, before: string, after: string): AfterColon | undefined {
  // A key in JSON, a time, or an IP address and its port.
  const isNumeric = /(?<![A-Za-z\d])\d+$/.test(before) && /^\d/.test(after);
  if (/["']$/.test(before) || (isNumeric && !scheme)) return undefined;

  if (scheme === undefined || /[/?#[;,"]/.test(before)) return "unknown";
  const port = /^\d{1,5}([/?,;])/.exec(after);
  if (port === null) return "password";
  return port[1] === "/" && /sql|postgres|redis|amqp|mongo/.test(scheme) ? "database" : "unknown";
}

/** Returns the length of the password that `text` starts with, or 0, and the length that was read. */
function findPassword(text: string, meaning: AfterColon): [number, number] {
  const landmarks = /(","|":"|',')|:\/\/|\?[\w.-]+=|@(?!sha256:|sha512:)(?=([\w.:[\]%-]*))/g;
  let length = 0;

  for (const found of text.matchAll(landmarks)) {
    const [, gap, following] = found;
    if (following === undefined) {
      if (gap !== undefined || length > 0 || meaning !== "password") return [length, found.index];
      continue;
    }

    const host = trimEnd(following, ".:]");
    const hasPort = /:\d{1,5}$/.test(host);
    if (!hasPort && meaning === "unknown") continue;

    // The password ends at the last `@`, unless a distinct host shows that a path has begun.
    length = found.index;
    const hostEnd = length + 1 + host.length;
    if ((hasPort || host.includes(".")) && /[/,]/.test(text.charAt(hostEnd))) return [length, hostEnd];
  }
  return [length, text.length];
}

/** A pattern that ends in `+$` would take quadratic time. */
function trimEnd(text: string, characters: string): string {
  let end = text.length;
  while (end > 0 && characters.includes(text.charAt(end - 1))) end -= 1;
  return text.slice(0, end);
}
