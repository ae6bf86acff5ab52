// Sets up the tracing of the work. It does nothing without the package `@opentelemetry/api`.

import type * as OpenTelemetry from "@opentelemetry/api";

import { describe, withoutValues } from "./errors.js";
import { Attempt, type Lease, rfc3339 } from "./lease.js";
import { currentWork, ElectionProcessor, markDropped, spanContextOf, Work, WORK_KEY } from "./span-processor.js";

/** The descriptions of the samplers that keep every trace which starts in this process. */
const KEEPS_ALL = /^(ParentBased\{root=)?(AlwaysOnSampler|TraceIdRatioBased\{1\})/;

/** How long a call that ends waits for the export of its spans. */
const FLUSH_WAIT_MS = 2000;

type Api = typeof OpenTelemetry;

/** A tracer provider. The SDK has no public way to add a processor to one. */
interface Provider {
  getTracer?: (name: string) => object;
  getDelegate?: () => Provider;
  getDelegateTracer?: (name: string) => unknown;
  _activeSpanProcessor?: Dispatcher;
}

interface Dispatcher {
  _spanProcessors?: unknown[];
  forceFlush: () => Promise<void>;
}

let loaded: Api | null | undefined;
const processors = new Set<ElectionProcessor>();
const works = new WeakMap<Lease, Work>();
const warned = new Set<string>();

/**
 * Adds the election to the spans that an OpenTelemetry tracer provider starts in the work.
 *
 * The client does this for the global provider by itself. Call it for any other provider, and in
 * the command of a plain `hustings run`, where the whole process is the work. A second call has no
 * effect. If the provider cannot be linked, a warning is logged.
 *
 * @param provider A tracer provider of the SDK. The default is the global provider.
 */
export function linkSpans(provider?: object): void {
  const api = openTelemetry();
  if (api === null) return;

  const chosen = provider ?? globalProvider(api);
  if (chosen === undefined) {
    warnOnce("linkSpans found no global tracer provider. Call it after you have registered one");
    return;
  }

  const processor = install(api, chosen);
  if (processor === undefined) return;
  processor.command = commandWork();
  if (processor.command) process.once("beforeExit", () => void flushSpans());
}

/** Exports the spans of the work, since the process may exit next. */
export async function flushSpans(): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const expired = new Promise<false>((resolve) => (timer = setTimeout(resolve, FLUSH_WAIT_MS, false)));
  const flushed = Promise.all([...processors].map((processor) => processor.flushWork()));

  if (!(await Promise.race([flushed, expired]))) {
    console.warn(`hustings: the last spans were not exported within ${FLUSH_WAIT_MS} ms. Check the collector`);
  }
  clearTimeout(timer);
}

/** Calls the work, and links the spans that start in it until it has ended. */
export async function traced<T>(lease: Lease, body: () => T | PromiseLike<T>): Promise<T> {
  const api = openTelemetry();
  if (api === null) return body();

  const work = workOf(lease);
  lease.beforeLoss = (cause) => {
    for (const span of work.openSpans) markDropped(api, span, cause);
  };
  linkGlobalProvider(api, lease);

  // Under the span that was active when the client started, all work would be one trace.
  const root = api.trace.deleteSpan(api.context.active()).setValue(WORK_KEY, work);
  const call = lease instanceof Attempt ? () => inAttemptSpan(api, lease, body) : body;
  try {
    return await currentWork.run(work, () => api.context.with(root, call));
  } finally {
    work.hasEnded = true;
    lease.beforeLoss = undefined;
    for (const processor of processors) processor.requestFlush();
  }
}

/** Calls `body` under the member's span of the attempt, or a local one if it exports none. */
function inAttemptSpan<T>(api: Api, attempt: Attempt, body: () => T | PromiseLike<T>): T | PromiseLike<T> {
  const { start } = attempt;
  const root = api.context.active();
  // A continuous job can last for months, which is too long for one trace.
  const call = start.due === undefined ? () => api.context.with(root, body) : body;

  const remote = spanContextOf(start.traceparent);
  if (remote !== undefined) return api.context.with(api.trace.setSpanContext(root, remote), call);

  const due = start.due === undefined ? {} : { "raft.job.due": rfc3339(start.due) };
  return inLinkedSpan("raft.job", attempt, call, { "raft.job.attempt": start.attempt, ...due });
}

export async function inLinkedSpan<T>(
  name: string,
  lease: Lease,
  body: () => T | PromiseLike<T>,
  extra: Record<string, string | number | undefined> = {},
): Promise<T> {
  const api = openTelemetry();
  if (api === null) return body();

  // The caller may be a listener that has not inherited the work.
  const work = workOf(lease);
  const context = api.context.active().setValue(WORK_KEY, work);
  const options = { attributes: { ...work.rootAttributes, ...extra }, links: [...work.links] };
  return api.trace.getTracer("hustings").startActiveSpan(name, options, context, async (span) => {
    try {
      return await currentWork.run(work, body);
    } catch (error) {
      if (error instanceof Error) span.recordException(withoutValues(error) as Error);
      const message = error instanceof Error ? describe(error) : undefined;
      span.setStatus({ code: api.SpanStatusCode.ERROR, message });
      throw error;
    } finally {
      span.end();
    }
  });
}

function workOf(lease: Lease): Work {
  const job = lease instanceof Attempt ? lease.start.job : undefined;
  const work = works.get(lease) ?? new Work(lease.grant, job);
  works.set(lease, work);
  return work;
}

/** Reads the leadership that a plain `hustings run` passes to its command. */
function commandWork(): Work | undefined {
  const { env } = process;
  const { HUSTINGS_CLUSTER: cluster, HUSTINGS_NODE: node, RAFT_FENCE_GROUP: group = "main" } = env;
  const fence = parseInt(env.HUSTINGS_FENCE ?? "", 10);
  if (cluster === undefined || node === undefined || !Number.isSafeInteger(fence)) return undefined;

  const job = env.HUSTINGS_DUE === undefined ? undefined : "command";
  // Otherwise TRACEPARENT names a scheduled attempt or an empty trace, and not the election.
  const isExported = [env.OTEL_EXPORTER_OTLP_ENDPOINT, env.OTEL_EXPORTER_OTLP_TRACES_ENDPOINT].some(Boolean);
  const traceparent = isExported && job === undefined ? env.TRACEPARENT : undefined;
  return new Work({ cluster, group, node, fence, traceparent }, job);
}

function linkGlobalProvider(api: Api, lease: Lease): void {
  const provider = globalProvider(api);
  if (provider !== undefined) {
    install(api, provider);
    return;
  }

  if (processors.size === 0 && isSdkLoaded()) {
    warnOnce(
      "the OpenTelemetry SDK is loaded, but no global tracer provider is registered. If you record " +
        "spans, register it before the work starts, or call linkSpans(provider)",
    );
  }

  // OpenTelemetry announces no new provider, so this polls for one.
  lease.onActivity = () => {
    const late = globalProvider(api);
    if (late === undefined || processorOf(late) !== undefined || install(api, late) === undefined) return;
    warnOnce(
      "the global tracer provider was registered after the work had started, and is linked only " +
        "from now on. Register it earlier, or call linkSpans() right after you register it",
    );
  };
  if (lease instanceof Attempt) lease.parent.onActivity = lease.onActivity;
}

function globalProvider(api: Api): Provider | undefined {
  const provider = api.trace.getTracerProvider() as Provider;
  const isEmptyProxy = provider.getDelegateTracer && provider.getDelegateTracer("hustings") === undefined;
  return isEmptyProxy ? undefined : provider;
}

/** Returns the provider's processor, which it adds on the first call. */
function install(api: Api, provider: Provider): ElectionProcessor | undefined {
  const dispatcher = dispatcherOf(provider);
  if (!Array.isArray(dispatcher?._spanProcessors)) {
    warnOnce(
      "the tracer provider takes no span processor. Pass the SDK's provider to linkSpans, or wrap " +
        "your calls in lead.span(name, body)",
    );
    return undefined;
  }

  let processor = processorOf(provider);
  if (processor === undefined) {
    processor = new ElectionProcessor(api, async () => dispatcher.forceFlush(), mayDrop(provider));
    // The array may be the application's own.
    dispatcher._spanProcessors = [processor, ...dispatcher._spanProcessors];
    processors.add(processor);
  }
  return processor;
}

function mayDrop(provider: Provider): boolean {
  const tracer: { _sampler?: { toString(): string } } | undefined = provider.getTracer?.("hustings");
  return tracer?._sampler !== undefined && !KEEPS_ALL.test(tracer._sampler.toString());
}

function processorOf(provider: Provider): ElectionProcessor | undefined {
  return dispatcherOf(provider)?._spanProcessors?.find((processor) => processor instanceof ElectionProcessor);
}

function dispatcherOf(provider: Provider): Dispatcher | undefined {
  const delegate = provider.getDelegate?.() ?? provider;
  return delegate._activeSpanProcessor;
}

function isSdkLoaded(): boolean {
  // A bundle may have neither `require` nor its cache.
  const modules = typeof require === "function" ? Object.keys({ ...require.cache }) : [];
  return modules.some((path) => path.includes("/@opentelemetry/sdk-trace"));
}

function openTelemetry(): Api | null {
  if (loaded === undefined) loaded = load();
  if (loaded === null && Symbol.for("opentelemetry.js.api.1") in globalThis) {
    warnOnce("this package cannot load @opentelemetry/api. Install it beside hustings");
  }
  return loaded;
}

function load(): Api | null {
  try {
    // eslint-disable-next-line @typescript-eslint/no-require-imports -- the package is optional
    return require("@opentelemetry/api") as Api;
  } catch {
    // A bundler's stand-in for `require` throws errors of its own, and they must not fail the work.
    return null;
  }
}

function warnOnce(reason: string): void {
  if (warned.has(reason)) return;
  warned.add(reason);
  console.warn(`hustings: spans may lack their election: ${reason}`);
}
