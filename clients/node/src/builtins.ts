// Node's own modules. This package is CommonJS, and in an ESM bundle `require` cannot load them.

/* eslint-disable @typescript-eslint/no-require-imports -- they must not run if `load` works */

// Node 20.16 added it.
const load = (process as Partial<NodeJS.Process>).getBuiltinModule;

export const { AsyncLocalStorage } =
  load?.("node:async_hooks") ?? (require("node:async_hooks") as typeof import("node:async_hooks"));
export const events =
  load?.("node:events") ?? (require("node:events") as typeof import("node:events"));
export const net =
  load?.("node:net") ?? (require("node:net") as typeof import("node:net"));
export const os =
  load?.("node:os") ?? (require("node:os") as typeof import("node:os"));
export const paths =
  load?.("node:path") ?? (require("node:path") as typeof import("node:path"));
export const { StringDecoder } =
  load?.("node:string_decoder") ?? (require("node:string_decoder") as typeof import("node:string_decoder"));
export const { setTimeout: delay } =
  load?.("node:timers/promises") ?? (require("node:timers/promises") as typeof import("node:timers/promises"));
export const { inspect, types } =
  load?.("node:util") ?? (require("node:util") as typeof import("node:util"));
