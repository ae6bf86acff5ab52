// Node's own modules. This package is CommonJS, and in an ESM bundle `require` cannot load them.

export const { AsyncLocalStorage } = process.getBuiltinModule("node:async_hooks");
export const events = process.getBuiltinModule("node:events");
export const net = process.getBuiltinModule("node:net");
export const os = process.getBuiltinModule("node:os");
export const paths = process.getBuiltinModule("node:path");
export const { StringDecoder } = process.getBuiltinModule("node:string_decoder");
export const { setImmediate: nextTurn, setTimeout: delay } = process.getBuiltinModule("node:timers/promises");
export const { inspect, types } = process.getBuiltinModule("node:util");
