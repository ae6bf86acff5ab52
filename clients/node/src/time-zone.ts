// Checks a schedule against the time zone of this process, which a sidecar cannot see.

import { HustingsError } from "./errors.js";
import { periodOf } from "./fake/schedule.js";
import type { Job } from "./job.js";

/** UTC, or no zone at all: `:/etc/localtime` selects the host's, as an unset variable does. */
const NO_OTHER_ZONE = /^:*((.*\/)?(utc|uct|gmt|greenwich|universal|zulu|localtime)[-+0:]*)?$/i;
const HOURLY = /^(@hourly|\S+( (\*|\?|\*\/1)){4})$/;

/** Refuses cron without a zone, if its author may expect the zone of a variable to apply. */
export function refuseIgnoredZone({ name, schedule }: Job): void {
  if (schedule === undefined || !isCronWithoutZone(schedule)) return;

  // Only schedulers read CRON_TZ. TZ may be meant for the log, so it is no reason to refuse a
  // schedule that is due in every hour.
  const isHourly = HOURLY.test(wordsOf(schedule).join(" "));
  const variable = (isHourly ? ["CRON_TZ"] : ["CRON_TZ", "TZ"]).find(hasLocalZone);
  if (variable === undefined) return;

  const value = process.env[variable] ?? "";
  const zone = /^:?([a-z]+\/[-+/\w]+)$/i.exec(value.trim())?.[1] ?? "REGION/CITY";
  const problem = `it would be read in UTC, although the variable ${variable}=${JSON.stringify(value)} is set`;
  const remedy = `Name the zone in the schedule, as in \`${schedule} ${zone}\` or \`${schedule} UTC\``;
  throw new HustingsError("REFUSED", `job "${name}" has the schedule "${schedule}": ${problem}. ${remedy}`);
}

function hasLocalZone(variable: string): boolean {
  return !NO_OTHER_ZONE.test(process.env[variable]?.trim() ?? "");
}

function isCronWithoutZone(schedule: string): boolean {
  const words = wordsOf(schedule);
  return periodOf(words.join(" ")) === undefined && words.length === (words[0]?.startsWith("@") ? 1 : 5);
}

function wordsOf(schedule: string): string[] {
  return schedule.trim().toLowerCase().split(/\s+/);
}
