// Masks the passwords and API keys of URLs. `src/raft/types/passwords.rs` explains the rules.

/**
 * The meaning of the text that follows a colon.
 *
 * - "password": a password, if any `@` follows.
 * - "database": a port and a database, or a password if an `@` comes before the query.
 * - "unknown": a password only if `@host:port` comes before the query.
 */
type AfterColon = "password" | "database" | "unknown";

const MASK = "***";
/** A pattern for the quotes between two strings of compact JSON or of a list. A URL ends there. */
const STRING_GAP = `","|":"|','`;
/** Punctuation at the end of a word, which belongs to the text around a URL. */
const CLOSERS = "'\"`)]}>,.:;\\…";

/** Replaces each secret in `user:password@host`, `?api_key=` and the like, in linear time. */
export function withoutPasswords(text: string): string {
  return text.replace(/[^ \t\n\f\r]+/g, (word) => maskUserinfo(maskParameters(word)));
}

function maskParameters(word: string): string {
  const names = /([?&;])[\w.-]*(?:password|passwd|pwd|key|token|secret)=/gi;
  let masked = "";
  let copied = 0;

  for (let name = names.exec(word); name !== null; name = names.exec(word)) {
    const start = names.lastIndex;
    const rest = word.slice(start);
    const separator = rest.search(`${name[1] === ";" ? ";" : "&"}|${STRING_GAP}`);
    const length = separator < 0 ? trimEnd(rest, CLOSERS).length : separator;

    masked += word.slice(copied, start) + (length > 0 ? MASK : "");
    copied = start + length;
    names.lastIndex = copied;
  }
  return masked + word.slice(copied);
}

function maskUserinfo(word: string): string {
  let masked = "";
  let rest = word;
  let scheme: string | undefined;

  for (let colon = rest.indexOf(":"); colon >= 0; colon = rest.indexOf(":")) {
    const before = rest.slice(0, colon);
    const after = rest.slice(colon + 1);
    if (after.startsWith("//")) {
      scheme = before.split(/[^\w.+-]/).pop();
      masked += `${before}://`;
      rest = after.slice(2);
      continue;
    }

    const meaning = classify(scheme, before, after);
    const [length, read] = meaning === undefined ? [0, 0] : findPassword(after, meaning);
    scheme = undefined;
    masked += `${before}:${length > 0 ? MASK : ""}${after.slice(length, read)}`;
    rest = after.slice(read);
  }
  return masked + rest;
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
