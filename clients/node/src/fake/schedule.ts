// Due times for the test double. clients/conformance/schedules.json holds them to the member's.
//
// Times are milliseconds since 1970. A *wall* time is a zone's local time, counted as if it were UTC.

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
/** Two Februaries with a fifth Monday can be 40 years apart. */
const SEARCH_DAYS = 40 * 366;
const UNITS: [RegExp, number][] = [
  [/^(ms|msec)$/, 1],
  [/^(s|secs?|seconds?)$/, 1000],
  [/^(m|mins?|minutes?)$/, MINUTE],
  [/^(h|hrs?|hours?)$/, HOUR],
  [/^(d|days?)$/, DAY],
  [/^(w|weeks?)$/, 7 * DAY],
];
const DURATION_PART = /(\d+(?:\.\d+)?) *([a-z]+) */g;
const NICKNAMES: Record<string, string> = {
  "@hourly": "0 * * * *",
  "@daily": "0 0 * * *",
  "@midnight": "0 0 * * *",
  "@weekly": "0 0 * * 0",
  "@monthly": "0 0 1 * *",
  "@yearly": "0 0 1 1 *",
  "@annually": "0 0 1 1 *",
};
const MONTHS = "jan feb mar apr may jun jul aug sep oct nov dec".split(" ");
const WEEKDAYS = "sun mon tue wed thu fri sat".split(" ");
const DISPUTED_DAYS =
  "cron implementations disagree on whether a date must match one day field or both. For both, " +
  "put `+` before the weekday, as in `0 9 */2 * +mon`. For either, write both fields without " +
  "`*`, as in `0 9 1-31/2 * mon`";
const EQUAL_ENDS = "cron implementations disagree on a range with equal ends. Write one value, or `*`";

/** This model cannot evaluate the schedule, but a member may accept it. */
export class Unsupported extends Error {}

export interface Schedule {
  /** Returns the first due time that is later than `time`. */
  after(time: number): number;
}

/** Throws, with the cause, for a schedule that is invalid or beyond this model. */
export function parseSchedule(written: string): Schedule {
  const text = written.toLowerCase();
  const period = periodOf(text);
  if (period !== undefined) {
    if (period < 1000 || period > 366 * DAY) {
      throw new Error("the shortest period is 1s, and the longest 366d");
    }
    if (written.split(/[^a-z]+/i).includes("M")) {
      throw new Error("`M` can mean minutes or months. Write `m` for minutes, or `@monthly`");
    }
    return { after: (time) => (Math.floor(time / period) + 1) * period };
  }
  if (/^(@every )?(\d[\d. ]*[a-zµ]+ ?)+$/.test(text)) {
    throw new Unsupported("FakeMember reads periods in ms, s, m, h, d and w");
  }

  const zoneLast = text.replace(/^(?:cron_)?tz=(\S+) (.*)/, "$2 $1");
  const words = zoneLast.replace(/^@\w+/, (name) => NICKNAMES[name] ?? name).split(" ");
  if (words.length !== 5 && words.length !== 6) {
    throw new Error("FakeMember reads a period, or five cron fields and an optional zone");
  }

  if (/\b(\w+)-\1\b/.test(words.slice(0, 5).join(" ").replaceAll("sun", "0"))) throw new Error(EQUAL_ENDS);

  const cron = new Cron(words);
  // This throws for a date that never comes.
  cron.after(0);
  return cron;
}

class Cron implements Schedule {
  private readonly times: number[];
  private readonly days: number[];
  private readonly months: number[];
  private readonly weekdays: string[];
  private readonly hasLastDay: boolean;
  private readonly isFixedTime: boolean;
  private readonly matchesEitherDay: boolean;
  private readonly zone: Intl.DateTimeFormat;
  private readonly dueTimesByDay = new Map<number, number[]>();

  constructor([minute = "", hour = "", day = "", month = "", weekday = "", zone = "utc"]: string[]) {
    day = day.replaceAll("?", "*");
    const needsBothDays = weekday.startsWith("+");
    weekday = weekday.replace(/^\+/, "").replaceAll("?", "*");

    const minutes = valuesOf(minute, 0, 59);
    this.times = valuesOf(hour, 0, 23).flatMap((h) => minutes.map((m) => h * HOUR + m * MINUTE));
    this.days = day.split(",").flatMap((part) => (part === "l" ? [] : valuesOf(part, 1, 31)));
    this.hasLastDay = day.split(",").includes("l");
    this.months = valuesOf(month, 1, 12, MONTHS);
    this.weekdays = weekday.split(",").flatMap(weekdaysOf);
    this.isFixedTime = !(minute + hour).includes("*");
    this.zone = zoneOf(zone);

    // With a wildcard in one of the day fields, a date must match both.
    const isDebianWildcard = day.startsWith("*") || weekday.startsWith("*");
    const isKubernetesWildcard = `${day},${weekday}`.split(",").some((part) => part === "*" || part === "*/1");
    if (isDebianWildcard !== isKubernetesWildcard && !needsBothDays) throw new Error(DISPUTED_DAYS);
    this.matchesEitherDay = !(needsBothDays || isDebianWildcard);
  }

  after(time: number): number {
    const yesterday = Math.floor(time / DAY) - 1;
    for (let day = yesterday; day < yesterday + SEARCH_DAYS; day++) {
      const dueTimes = this.dueTimesByDay.get(day) ?? this.dueTimes(day * DAY);
      this.dueTimesByDay.set(day, dueTimes);

      const next = dueTimes.find((due) => due > time);
      if (next !== undefined) return next;
    }
    throw new Error("no such date exists. Check the day and the month");
  }

  private dueTimes(midnight: number): number[] {
    const date = new Date(midnight);
    const day = date.getUTCDate();
    const lastDay = new Date(Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 1, 0)).getUTCDate();
    const weeks = ["", Math.ceil(day / 7), ...(lastDay - day < 7 ? ["l"] : [])];

    const isDay = this.days.includes(day) || (this.hasLastDay && day === lastDay);
    const isWeekday = weeks.some((week) => this.weekdays.includes(`${date.getUTCDay()}#${week}`));
    const isDue = this.matchesEitherDay ? isDay || isWeekday : isDay && isWeekday;
    if (!isDue || !this.months.includes(date.getUTCMonth() + 1)) return [];

    return this.times.flatMap((time) => this.resolve(midnight + time)).sort((a, b) => a - b);
  }

  /** Daylight saving can skip a wall time, or repeat it. A fixed time still runs once. */
  private resolve(wall: number): number[] {
    const candidates = new Set([wall - this.offset(wall - DAY), wall - this.offset(wall + DAY)]);
    const times = [...candidates].filter((time) => time + this.offset(time) === wall);
    if (!this.isFixedTime) return times;
    return times.length > 0 ? [Math.min(...times)] : this.resolve(wall + MINUTE);
  }

  private offset(time: number): number {
    const [, sign, hours = 0, minutes = 0] = /GMT(.)(\d+):(\d+)/.exec(this.zone.format(time)) ?? [];
    return (sign === "+" ? 1 : -1) * (Number(hours) * HOUR + Number(minutes) * MINUTE);
  }
}

/** Takes lower case. Returns undefined for a schedule that is no period. */
export function periodOf(schedule: string): number | undefined {
  const text = schedule.replace(/^@every /, "");
  if (text === "" || text.replace(DURATION_PART, "") !== "") return undefined;

  let total = 0;
  for (const [, count, name = ""] of text.matchAll(DURATION_PART)) {
    const unit = UNITS.find(([pattern]) => pattern.test(name));
    if (unit === undefined) return undefined;
    total += Number(count) * unit[1];
  }
  return Math.round(total);
}

function zoneOf(timeZone: string): Intl.DateTimeFormat {
  try {
    return new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
  } catch (cause) {
    throw new Unsupported(`the time zone "${timeZone}" is unknown. Check its name`, { cause });
  }
}

/** Returns "5#2" for the second Friday of the month, "5#l" for the last, and "5#" for each. */
function weekdaysOf(part: string): string[] {
  const [, days = part, week = ""] = /^(\w+)(?:#|(?=l))([1-5l])$/.exec(part) ?? [];
  const values = valuesOf(days.replace("-sun", "-7"), 0, 7, WEEKDAYS);

  if (/^\w+\//.test(part) && values.includes(7) && !values.includes(0)) {
    const remedy = "List the weekdays, as in `mon,wed,fri`";
    throw new Error(`cron implementations disagree on whether this step reaches Sunday. ${remedy}`);
  }
  return values.map((n) => `${n % 7}#${week}`);
}

function valuesOf(field: string, low: number, high: number, names: string[] = []): number[] {
  const remedy = `use ${low} to ${high}, \`*\`, lists, ranges and steps`;
  const problem = `FakeMember cannot read "${field}": ${remedy}`;
  const numeric = field.replace(/\w+/g, (word) =>
    names.includes(word) ? String(low + names.indexOf(word)) : word,
  );

  const values = [];
  for (const part of numeric.split(",")) {
    const range = part.replace(/^\*(?=\/|$)/, `${low}-${high}`).replace(/^(\d+)\//, `$1-${high}/`);
    const match = /^(\d+)(?:-(\d+)(?:\/([1-9]\d*))?)?$/.exec(range);
    const first = Number(match?.[1]);
    const last = Number(match?.[2] ?? first);
    const step = Number(match?.[3] ?? 1);
    if (Math.min(first, last) < low || Math.max(first, last) > high) throw new Error(problem);
    if (match === null || last < first || step > high - low + 1) throw new Unsupported(problem);
    for (let value = first; value <= last; value += step) values.push(value);
  }
  return values;
}
