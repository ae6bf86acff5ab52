// The statements of the short path, for a write whose token is stored already.
// src/member/elector/fence/postgres/short.rs explains it.

import type { Identity } from "./identity.js";
import { SHORT_TAKE } from "./postgres.js";

/** Where a resource was last fenced: the id of `raft_fence`, the hash of the locks, and the isolation level. */
export interface FenceKey {
  table: number;
  key: bigint;
  isolation: string;
}

const SELECT_ROWS = "SELECT FROM raft_fence_group";
const REWRITE_ROWS = "UPDATE raft_fence_group SET group_key = group_key";

/** Returns the values for the templates in the folder `short`. */
export function shortValues(
  resource: string,
  { table, key, isolation }: FenceKey,
  { token, groupKeys, stamp }: Identity,
  isShared: boolean,
): Record<string, string> {
  const names = stamp === undefined ? [resource] : [resource, `hustings.bootstrap/${resource}`];
  return {
    verb: SELECT_ROWS,
    isolation,
    name: textLiteral(resource),
    row_names: names.map(textLiteral).join(", "),
    row_values: `{${groupKeys.concat(stamp ?? []).join(",")}}`,
    table: String(table),
    key: String(key),
    turn: String(~key ^ BigInt(token)),
    first_lock: String(isShared ? ~key : key),
    second_lock: String(isShared ? ~key : key ^ BigInt(token)),
    mode: isShared ? "shared" : "exclusive",
    lock_suffix: isShared ? "_shared" : "",
    row_lock: isShared ? "" : "FOR NO KEY UPDATE",
  };
}

/** Returns `SHORT_TAKE` in a form that rewrites only above READ COMMITTED, and finds no row at another level. */
export function rewriting(isolation: unknown): string {
  const verb = isolation === "repeatable read" || isolation === "serializable" ? REWRITE_ROWS : SELECT_ROWS;
  return `${SHORT_TAKE.replace("{verb}", verb)} AND current_setting('transaction_isolation') = '{isolation}'`;
}

/** Spells each byte as a number. Only ASCII has the same bytes in every encoding of a database. */
function textLiteral(text: string): string {
  const hex = Buffer.from(text).toString("hex");
  if (hex.length === 2 * text.length) return `E'${hex.replace(/../g, "\\x$&")}'`;
  return `convert_from(decode('${hex}', 'hex'), 'UTF8') COLLATE "default"`;
}
