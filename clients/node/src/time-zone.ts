// Refuses or warns of a time zone in this process's environment, which a sidecar cannot see.

import { HustingsError } from "./errors.js";
import { DAY, periodOf } from "./fake/schedule.js";
import type { Job } from "./job.js";

const UTC = /^(.*[:/])?(utc|gmt|universal|zulu)?[-+0]*$/i;
const REMEDY = "Name the zone in the schedule, as in `30 2 * * * Europe/Berlin` or `@daily UTC`";

/** Only schedulers read CRON_TZ, so its zone is meant for the job. TZ may be meant for the log. */
export function refuseIgnoredZone({ name, schedule }: Job): void {
  if (!hasLocalZone("CRON_TZ") || schedule === undefined || !isCronWithoutZone(schedule)) return;

  const problem = `it would be read in UTC, although the variable CRON_TZ=${JSON.stringify(process.env.CRON_TZ)} is set`;
  throw new HustingsError("REFUSED", `job "${name}" has the schedule "${schedule}": ${problem}. ${REMEDY}`);
}

/** Returns the warning about an accepted job, unless the member has given it already. */
export function ignoredZoneWarnings({ name, schedule }: Job, ofMember: string[] = []): string[] {
  const variable = ["CRON_TZ", "TZ"].find(hasLocalZone);
  if (variable === undefined || schedule === undefined || !couldBeLocal(schedule)) return [];

  const setting = `${variable}=${JSON.stringify(process.env[variable])}`;
  if (ofMember.some((other) => other.includes(setting))) return [];
  return [`job "${name}" has the schedule "${schedule}": it is read in UTC, and the variable ${setting} is ignored. ${REMEDY}`];
}

function hasLocalZone(variable: string): boolean {
  return !UTC.test(process.env[variable]?.trim() ?? "");
}

/** Whether it is a period of whole days, or cron without a zone. */
function couldBeLocal(schedule: string): boolean {
  const period = periodOf(wordsOf(schedule).join(" "));
  return period === undefined ? isCronWithoutZone(schedule) : period % DAY === 0;
}

function isCronWithoutZone(schedule: string): boolean {
  const words = wordsOf(schedule);
  return periodOf(words.join(" ")) === undefined && words.length === (words[0]?.startsWith("@") ? 1 : 5);
}

function wordsOf(schedule: string): string[] {
  return schedule.trim().toLowerCase().split(/\s+/);
}
