// Masks keys and certificates. `src/raft/types/pem.rs` explains the rules.

export const MASK = "***";

const BEGIN = "-----BEGIN ";
const DASHES = "-----";
const BASE64 = "A-Za-z0-9+/=";
/** Lines of base64, whose breaks may be escaped, and which may be cut. */
const LINES = `(?:[${BASE64}\\\\… \\t\\n\\f\\r]*[${BASE64}\\\\…])?`;
/** The base64 of a whole PEM file, of two short keys, and of DER with a length of one or two bytes. */
const STARTS = "LS0tLS1CRUdJTi|MHcCAQ|MC4CAQ|MI[E-H].(?:A[g-v]|M[A-P])|MI[I-L]..(?:[AQgw][I-L]|[DTjz][A-D])";
const BARE_KEY = new RegExp(`(?:(?<=\\\\n)|(?<![A-Za-z0-9]))(?=${STARTS})[${BASE64}]{60}${LINES}`, "g");
const FIRST_LINES = new RegExp(`^${LINES}`);
const CUT_LINE = new RegExp(`[${BASE64}]{16}`);

/** Replaces the content of each PEM block with `***`, even if it lacks the `BEGIN` or `END` line. */
export function withoutKeys(text: string): string {
  const [before = "", ...blocks] = text.split(BEGIN);
  return [before.replace(BARE_KEY, MASK), ...blocks.map(maskBlock)].join(BEGIN);
}

function maskBlock(block: string): string {
  const labelLength = block.includes(DASHES) ? block.indexOf(DASHES) + DASHES.length : 0;
  const rest = block.slice(labelLength);

  let length = rest.indexOf("-----END ");
  if (length < 0) {
    const lines = FIRST_LINES.exec(rest)?.[0] ?? "";
    length = CUT_LINE.test(lines) ? lines.length : 0;
  }
  return block.slice(0, labelLength) + (length > 0 ? MASK : "") + rest.slice(length).replace(BARE_KEY, MASK);
}
