// Finds the member that a call uses, or the explicit choice to run without one.

import { inspect } from "./builtins.js";
import { HustingsError } from "./errors.js";
import { testClocks } from "./lease.js";

export const REMEDY =
  "Start this program with `hustings run --standby ... -- COMMAND` (for development: `hustings " +
  "run --single --volatile --standby -- COMMAND`), or run `hustings run --socket PATH ...` beside " +
  "it and set HUSTINGS_SOCKET to that path. To run tests or a development server without a " +
  "member, set HUSTINGS_LEAD=never or HUSTINGS_LEAD=always";
export const PERMISSION_REMEDY = "Run as the member's user, or give the member --socket-mode";

export type Mode = "always" | "never";

/** Returns `HUSTINGS_LEAD`, or undefined if a member or a `FakeMember` decides who leads. */
export function chosenMode(socket?: string): Mode | undefined {
  const mode = process.env.HUSTINGS_LEAD;
  if (!mode || testClocks.has(findSocket(socket) ?? "")) return undefined;
  if (mode !== "always" && mode !== "never") {
    const remedy = "set it to always or never, or unset it";
    throw new HustingsError("REFUSED", `HUSTINGS_LEAD is ${inspect(mode)}: ${remedy}`);
  }

  const variable = ["HUSTINGS_SOCKET", "HUSTINGS_FENCE"].find((name) => process.env[name]);
  const member = socket === undefined ? variable : "the option socket";
  if (member !== undefined) {
    throw new HustingsError(
      "REFUSED",
      `HUSTINGS_LEAD=${mode} is for running without a member, but ${member} is set too. ` +
        "Unset HUSTINGS_LEAD, so that the member decides who leads",
    );
  }
  return mode;
}

export function socketPath(socket: string | undefined): string {
  const path = findSocket(socket);
  if (!path) throw new HustingsError("NO_SOCKET", `HUSTINGS_SOCKET is not set. ${REMEDY}`);
  return path;
}

function findSocket(socket: string | undefined): string | undefined {
  const newestFake = [...testClocks.keys()].at(-1);
  return [socket, process.env.HUSTINGS_SOCKET, newestFake].find(Boolean);
}

export function checkOptions(caller: string, options: unknown, names: string[]): void {
  if (typeof options !== "object" || options === null || options instanceof AbortSignal) {
    throw new TypeError(`the options must be { ${names.join(", ")} }, and are ${inspect(options)}`);
  }
  for (const [name, value] of Object.entries(options)) {
    if (!names.includes(name)) {
      const remedy = `It takes only ${names.join(" and ")}: set limits on the member`;
      throw new TypeError(`${caller} has no option "${name}". ${remedy}`);
    }
    const [isValid, kind] =
      name === "signal"
        ? [value instanceof AbortSignal, "an AbortSignal"]
        : [typeof value === "string" && value !== "", "a path"];
    if (!isValid && value !== undefined) {
      throw new TypeError(`the option ${name} must be ${kind}, and is ${inspect(value)}`);
    }
  }
}
