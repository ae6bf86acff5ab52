// Finds known secrets in a text. `src/host/secrets/values.rs` explains the rules.

import { encode, forms } from "./escapes.js";
import { MASK } from "./pem.js";

const FRAGMENT_LENGTH = 8;
/** A shorter value would be masked all over an error. */
const VALUE_LENGTH_MIN = 4;
const WORD = /^(?:[A-Za-z][a-z]{0,9}|[A-Z]{0,10})$/;

type Extent = "whole" | "fragments";
type Range = [start: number, end: number];

/** A set of secrets, each in all its forms. */
export class Values {
  readonly #whole = new Set<string>();
  readonly #fragments = new Set<string>();
  /** The first bytes of each fragment. One lookup here rules out most places of a text. */
  readonly #heads = new Set<string>();

  constructor(
    secrets: string[],
    /** The plain words that are masked all the same. */
    private readonly secretWords: string[],
  ) {
    for (const { bytes } of secrets.flatMap((secret) => forms(encode(secret)))) {
      if (bytes.length < VALUE_LENGTH_MIN) continue;

      this.#whole.add(bytes);
      for (let start = 0; start <= Math.max(bytes.length - FRAGMENT_LENGTH, 0); start += 1) {
        this.#fragments.add(bytes.slice(start, start + FRAGMENT_LENGTH));
        this.#heads.add(bytes.slice(start, start + VALUE_LENGTH_MIN));
      }
    }
  }

  mask(text: string, extent: Extent): string {
    if (this.#whole.size === 0) return text;

    const bytes = encode(text);
    const finds = this.#find(bytes, extent).sort(([a], [b]) => a - b);
    if (finds.length === 0) return text;

    let masked = "";
    let copied = 0;
    for (const [start, end] of finds) {
      if (start >= copied) masked += bytes.slice(copied, start) + MASK;
      copied = Math.max(copied, end);
    }
    return Buffer.from(masked + bytes.slice(copied), "latin1").toString();
  }

  #find(text: string, extent: Extent): Range[] {
    const finds: Range[] = [];
    for (const form of forms(text)) {
      for (const [first, after] of this.#runs(form.bytes)) {
        const start = charBoundary(text, first > 0 ? form.end(first - 1) : 0, -1);
        const end = charBoundary(text, form.end(after - 1), 1);

        const found = form.bytes.slice(first, after);
        const isWhole = this.#whole.has(found);
        const isWanted = isWhole || extent === "fragments";
        const isKept = isOrdinary(text.slice(start, end), isWhole) && !this.secretWords.includes(found);
        if (isWanted && !isKept) finds.push([start, end]);
      }
    }
    return finds;
  }

  /** Returns the stretches of `bytes` that overlapping fragments cover. */
  #runs(bytes: string): Range[] {
    const runs: Range[] = [];
    for (let start = 0; start < bytes.length; start += 1) {
      const end = this.#fragmentEnd(bytes, start);
      if (end === undefined) continue;

      const run = runs.at(-1);
      if (run !== undefined && start < run[1]) run[1] = Math.max(run[1], end);
      else runs.push([start, end]);
    }
    return runs;
  }

  /** Returns the end of the longest fragment at `start`. */
  #fragmentEnd(bytes: string, start: number): number | undefined {
    if (!this.#heads.has(bytes.slice(start, start + VALUE_LENGTH_MIN))) return undefined;

    for (let end = Math.min(start + FRAGMENT_LENGTH, bytes.length); end >= start + VALUE_LENGTH_MIN; end -= 1) {
      if (this.#fragments.has(bytes.slice(start, end))) return end;
    }
    return undefined;
  }
}

function charBoundary(text: string, at: number, step: number): number {
  while ((text.charCodeAt(at) & 0xc0) === 0x80) at += step;
  return at;
}

/** Whether a find is a short word, or a few letters that a name shares with a secret. */
function isOrdinary(find: string, isWhole: boolean): boolean {
  return WORD.test(find.replace(isWhole ? /\\/g : /[\\_./ -]/g, ""));
}
