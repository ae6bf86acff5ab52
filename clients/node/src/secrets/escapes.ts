// Brings a text to a form in which a secret looks the same, however an error has quoted it.

/** A text in the form in which it is compared. */
export interface Form {
  /** One character for each byte. */
  bytes: string;
  /** Returns the offset in the text at which the source of a byte ends. */
  end: (index: number) => number;
}

const ESCAPE =
  /(?:%(?:25)*|\\x)([\da-fA-F]{2})|\\u\{([\da-fA-F]{1,5})\}|\\u([\da-fA-F]{4})(?:\\+u([dD][c-fC-F][\da-fA-F]{2}))?|\\/g;
/** A query has `+` for a space. A line break equals the letter that is left of `\n`. */
const FOLDED: Record<string, string> = { "\n": "n", "\r": "r", "\t": "t", "+": " " };

/** Returns the UTF-8 of a text, with one character for each byte. */
export function encode(text: string): string {
  return Buffer.from(text).toString("latin1");
}

/** Returns an encoded text as it is, and decoded if it has escapes. What looks like an escape may be none. */
export function forms(text: string): Form[] {
  const plain = { bytes: fold(text), end: (index: number) => index + 1 };
  return /[%\\]/.test(text) ? [plain, decoded(text)] : [plain];
}

/** Parsers change the case of a host. */
function fold(bytes: string): string {
  return bytes.replace(/[\n\r\t+A-Z]/g, (byte) => FOLDED[byte] ?? byte.toLowerCase());
}

/** Drops every backslash, so that it does not matter how often the text was escaped. */
function decoded(text: string): Form {
  const ends: number[] = [];
  let bytes = "";
  let copied = 0;

  for (const escape of text.matchAll(ESCAPE)) {
    const meaning = meaningOf(escape).replace("\\", "");
    bytes += text.slice(copied, escape.index) + meaning;
    while (copied < escape.index) ends.push(++copied);

    copied += escape[0].length;
    while (ends.length < bytes.length) ends.push(copied);
  }

  // The bytes after the last escape are copies.
  return { bytes: fold(bytes + text.slice(copied)), end: (index) => ends[index] ?? copied + index - ends.length + 1 };
}

function meaningOf([, byte, point, unit, low]: RegExpExecArray): string {
  if (byte !== undefined) return String.fromCharCode(parseInt(byte, 16));

  const codes = [point, unit, low].filter((code) => code !== undefined);
  return encode(String.fromCodePoint(...codes.map((code) => parseInt(code, 16))));
}
