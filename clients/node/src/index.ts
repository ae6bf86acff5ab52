/**
 * Runs work in one process of one replica, while a local `hustings run` member leads.
 *
 * ```js
 * await whileLeader(async (lead) => {
 *   while (await lead.sleep(10_000)) await doJob(lead.fence, lead.signal);
 * });
 * ```
 *
 * Start the program with `hustings run --standby ... -- COMMAND`.
 *
 * @module
 */

export { HustingsError } from "./errors.js";
export type { Leadership } from "./leadership.js";
export { whileLeader, type WhileLeaderOptions } from "./work.js";
