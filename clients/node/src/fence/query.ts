// The forms of pg's `query`: it returns a promise, calls a callback, or feeds a *submittable* such as
// a cursor or a stream.

export type Callback = (...parameters: unknown[]) => unknown;
export type Query = [config: string | Config, ...rest: unknown[]];

interface Config extends Partial<Record<(typeof HANDLERS)[number], Callback>> {
  text?: string;
  callback?: unknown;
  submit?: unknown;
  queryMode?: string;
}

/** The methods through which pg gives a submittable its rows and its outcome. */
const HANDLERS = ["handleDataRow", "handlePortalSuspended", "handleCommandComplete", "handleReadyForQuery", "handleError"] as const;

export function textOf([config]: Query): string {
  return (typeof config === "string" ? config : config.text) ?? "";
}

/** Returns the query with `wrap` around each function that pg calls with its results. */
export function wrapCallbacks(query: Query, wrap: (callback: Callback) => Callback): Query {
  const [config, ...rest] = query;
  if (isSubmittable(config)) {
    for (const name of HANDLERS) config[name] &&= wrap(config[name].bind(config));
    return query;
  }

  // The last argument overrides the other places of a callback.
  const callback = callbackOf(query);
  if (callback === undefined) return query;
  return [config, typeof rest[0] === "function" ? undefined : rest[0], wrap(callback)];
}

/** Returns the query in the extended protocol, in which the server refuses several statements. */
export function asOneStatement([config, ...rest]: Query): Query {
  if (typeof config === "string") return [{ text: config, queryMode: "extended" }, ...rest];

  const target = isSubmittable(config) ? config : (Object.create(config) as Config);
  target.queryMode = "extended";
  return [target, ...rest];
}

/** Returns what pg would, for a query that is sent later or never. `sent` resolves to what pg has returned. */
export function answerLater(query: Query, sent: Promise<unknown>): unknown {
  const [config] = query;
  if (isSubmittable(config)) {
    sent.catch((error: unknown) => config.handleError?.(error));
    return config;
  }

  const callback = callbackOf(query);
  if (callback === undefined) return sent;
  sent.catch((error: unknown) => {
    process.nextTick(callback, error);
  });
  return undefined;
}

function isSubmittable(config: string | Config): config is Config & { submit: Callback } {
  return typeof config !== "string" && typeof config.submit === "function";
}

function callbackOf([config, ...rest]: Query): Callback | undefined {
  const places = [typeof config === "string" ? undefined : config.callback, ...rest];
  return places.findLast((it) => typeof it === "function") as Callback | undefined;
}
