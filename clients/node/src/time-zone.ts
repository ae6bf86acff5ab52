// Warns of a time zone in this process's environment, which a sidecar cannot see.

import { DAY, periodOf } from "./fake/schedule.js";
import type { Job } from "./job.js";

const UTC = /^(.*[:/])?(utc|gmt|universal|zulu)?[-+0]*$/i;

/** Returns the warning about an accepted job, unless the member has given it already. */
export function ignoredZoneWarnings({ name, schedule }: Job, ofMember: string[] = []): string[] {
  const variable = ["CRON_TZ", "TZ"].find((it) => !UTC.test(process.env[it]?.trim() ?? ""));
  if (variable === undefined || schedule === undefined || !couldBeLocal(schedule)) return [];

  const setting = `${variable}=${JSON.stringify(process.env[variable])}`;
  if (ofMember.some((other) => other.includes(setting))) return [];
  return [
    `job "${name}" has the schedule "${schedule}": it is read in UTC, and the variable ${setting} is ` +
      "ignored. Name the zone in the schedule, as in `30 2 * * * Europe/Berlin` or `@daily UTC`",
  ];
}

/** Whether it is a period of whole days, or cron without a zone. */
function couldBeLocal(schedule: string): boolean {
  const words = schedule.trim().toLowerCase().split(/\s+/);
  const period = periodOf(words.join(" "));
  if (period !== undefined) return period % DAY === 0;
  return words.length === (words[0]?.startsWith("@") ? 1 : 5);
}
