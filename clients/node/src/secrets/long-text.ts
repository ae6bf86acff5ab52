// Bounds the time of masking. `src/host/secrets/long_text.rs` explains the rules.

const WHOLE_LENGTH_MAX = 64 * 1024;
const END_LENGTH = 8 * 1024;
const MARGIN_LENGTH = 8 * 1024;
const AFTER_HEAD = "@host:1 -----END ";
const BEFORE_TAIL = "-----BEGIN KEY-----";

type Mask = (text: string) => string;

/** Applies `mask` to the whole text, or else to its two ends. */
export function maskEnds(text: string, mask: Mask): string {
  if (text.length <= WHOLE_LENGTH_MAX) return mask(text);

  // A cut may split a surrogate pair, and the member refuses half of one.
  return Buffer.from(`${maskedHead(text, mask)}…${maskedTail(text, mask)}`).toString();
}

function maskedHead(text: string, mask: Mask): string {
  const alone = mask(text.slice(0, END_LENGTH));
  const withMargin = mask(text.slice(0, END_LENGTH + MARGIN_LENGTH) + AFTER_HEAD);

  let shared = 0;
  while (shared < alone.length && alone[shared] === withMargin[shared]) shared += 1;
  return alone.slice(0, shared);
}

function maskedTail(text: string, mask: Mask): string {
  const alone = mask(text.slice(-END_LENGTH).replace(/^[^ \t\n\f\r]+/, ""));
  const withMargin = mask(BEFORE_TAIL + text.slice(-END_LENGTH - MARGIN_LENGTH));

  let shared = 0;
  while (shared < alone.length && alone.at(-1 - shared) === withMargin.at(-1 - shared)) shared += 1;
  return alone.slice(alone.length - shared);
}
