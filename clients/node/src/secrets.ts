// Masks the secrets in an error. `src/host/secrets.rs` explains the rules.

import { maskEnds } from "./secrets/long-text.js";
import { maskPatterns } from "./secrets/patterns.js";
import { Values } from "./secrets/values.js";
import { secrets, secretWords } from "./secrets/variables.js";

let last: { variables: string; values: Values } | undefined;

/** Replaces each secret with `***`, and cuts a long text. Call it before any other cut. */
export function withoutPasswords(text: string): string {
  const values = environment();

  // A pattern may take only a part of a known value, so whole values go first. A fragment may be the
  // label by which a pattern finds another secret, so fragments go last.
  return maskEnds(text, (part) => values.mask(maskPatterns(values.mask(part, "whole")), "fragments"));
}

/** Returns the secrets of the environment as it is now: a program may load a `.env` file late. */
function environment(): Values {
  // A test framework may replace `process.env` with a plain object, whose values can be anything.
  const entries = Object.entries<unknown>(process.env);
  const current = entries.filter((entry): entry is [string, string] => typeof entry[1] === "string");

  const variables = JSON.stringify(current);
  if (last?.variables !== variables) {
    const every = current.flatMap(([name, value]) => secrets(name, value));
    last = { variables, values: new Values(every, secretWords(current)) };
  }
  return last.values;
}
