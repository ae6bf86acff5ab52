/**
 * Runs work in one process of one replica, while a local `hustings run` member leads.
 *
 * ```js
 * const report = (lead) => writeReport(lead.due, lead.fence, lead.signal);
 * await whileLeader([new Job("report", report, { schedule: "15m" })]);
 * ```
 *
 * Start the program with `hustings run --standby ... -- COMMAND`.
 *
 * @module
 */

export { HustingsError } from "./errors.js";
export { Job, type JobOptions } from "./job.js";
export type { Leadership } from "./leadership.js";
export { linkSpans } from "./tracing.js";
export { isLeader, leader, type Leader } from "./who-leads.js";
export { whileLeader, type WhileLeaderOptions } from "./work.js";
