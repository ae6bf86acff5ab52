// A clock that counts suspend. `process.hrtime` does on macOS, and does not on Linux. There,
// `os.uptime` does, but is rounded down to 10 ms.

import { os } from "./builtins.js";

const IS_LINUX = process.platform === "linux";

/** How far `now` can be behind the true time, in milliseconds. It is never ahead. */
export const CLOCK_LAG_MAX = IS_LINUX ? 10 : 0;

/** The highest difference between the two clocks so far. Rounding only ever lowers it. */
let suspended = IS_LINUX ? -Infinity : 0;

/** Returns milliseconds since an arbitrary start. */
export function now(): number {
  // In this order, a pause between the two readings lowers the difference too.
  const uptime = IS_LINUX ? os.uptime() * 1000 : -Infinity;
  const awake = Number(process.hrtime.bigint()) / 1e6;
  suspended = Math.max(suspended, uptime - awake);
  return awake + suspended;
}
