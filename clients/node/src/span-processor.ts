// Adds the election to each span of the work, because a kill loses all the span's open ancestors.

import type * as OpenTelemetry from "@opentelemetry/api";

import { AsyncLocalStorage } from "./builtins.js";
import type { Grant } from "./lease.js";

const TRACEPARENT = /^00-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})$/;
/** How long spans with usage are gathered before they are exported. */
const FLUSH_DELAY_MS = 100;
/** Limits the memory of spans that are never ended. */
const OPEN_SPANS_MAX = 10_000;
const USAGE_KEY = /^(gen_ai\.usage|ai\.usage|llm\.token_count)\./;

// The work is stored twice. Some libraries replace OpenTelemetry's context with an empty one, and
// others restore nothing else in a callback.
export const currentWork = new AsyncLocalStorage<Work>();
export const WORK_KEY = Symbol("hustings.work");

/** A span of the SDK. */
interface SdkSpan extends OpenTelemetry.Span {
  attributes: OpenTelemetry.Attributes;
  links: OpenTelemetry.Link[];
}

export function spanContextOf(traceparent = ""): OpenTelemetry.SpanContext | undefined {
  const [, traceId, spanId = "", flags = ""] = TRACEPARENT.exec(traceparent) ?? [];
  if (traceId === undefined) return undefined;
  return { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true };
}

/** One call of the work: its spans, and the link and attributes that they have in Rust too. */
export class Work {
  hasEnded = false;
  readonly attributes: OpenTelemetry.Attributes;
  readonly rootAttributes: OpenTelemetry.Attributes;
  readonly links: OpenTelemetry.Link[] = [];
  readonly openSpans = new Set<OpenTelemetry.Span>();

  constructor(grant: Omit<Grant, "drainLimit" | "workTimeout">, job?: string) {
    const { cluster, group, node, fence } = grant;
    const election = { "raft.election.id": `${cluster}/${group}/${fence}` };
    this.attributes = { "raft.node.id": node, "raft.fence": fence, ...election };
    if (job !== undefined) this.attributes["raft.job.name"] = job;

    this.rootAttributes = { ...this.attributes };
    const context = spanContextOf(grant.traceparent);
    if (context !== undefined) {
      const attributes = { "raft.link.type": "authorized_by", "raft.term": fence, ...election };
      this.links.push({ context, attributes });
      this.rootAttributes["raft.link.authorized_by"] = context.traceId;
    }
  }
}

const works = new WeakMap<OpenTelemetry.Span, Work>();
const dropCauses = new WeakMap<OpenTelemetry.Span, string>();

/** Gives a span an error status, because the work in it was cancelled. */
export function markDropped(api: typeof OpenTelemetry, span: OpenTelemetry.Span, cause: string): void {
  dropCauses.set(span, cause);
  span.setAttribute("error.type", "work_dropped");
  span.setStatus({ code: api.SpanStatusCode.ERROR, message: `work dropped: ${cause}` });
}

/** A `SpanProcessor` of the SDK. */
export class ElectionProcessor {
  /** Under a plain `hustings run`, the whole process is the work. */
  command: Work | undefined;
  /** A span of the work has ended since the last flush. */
  #hasNewSpans = false;
  #isFlushDue = false;
  /** The end of the last flush that was requested, and of the last that has begun. */
  #flushed = Promise.resolve();
  #exported = Promise.resolve();
  #isShutDown = false;

  constructor(
    private readonly api: typeof OpenTelemetry,
    private readonly flush: () => Promise<void>,
    /** Whether the provider's sampler may drop spans. */
    private readonly mayDrop: boolean,
  ) {}

  onStart(span: SdkSpan, context: OpenTelemetry.Context): void {
    const parent = this.api.trace.getSpan(context);
    const propagated = context.getValue(WORK_KEY) as Work | undefined;
    const candidates = [propagated, currentWork.getStore(), parent && works.get(parent), this.command];
    const work = candidates.find((candidate) => candidate?.hasEnded === false);
    if (work === undefined) return;

    works.set(span, work);
    work.openSpans.add(span);
    if (work.openSpans.size > OPEN_SPANS_MAX) {
      const [oldest = span] = work.openSpans;
      work.openSpans.delete(oldest);
    }

    // `lead.span` has linked its span already.
    if ("raft.link.authorized_by" in span.attributes) return;
    const parentContext = parent?.spanContext();
    const isRoot = parentContext?.traceId !== span.spanContext().traceId || parentContext.isRemote;
    // The setter would drop the election from a span that is at its attribute limit.
    Object.assign(span.attributes, isRoot ? work.rootAttributes : work.attributes);
    // At the link limit, `addLink` would evict a link of the application.
    if (isRoot) span.links = [...span.links, ...work.links];
  }

  /** Restores the mark, which an instrumentation overwrites when it sees the abort. */
  onEnding(span: SdkSpan): void {
    const cause = dropCauses.get(span);
    if (cause !== undefined) markDropped(this.api, span, cause);
  }

  onEnd(span: SdkSpan): void {
    const work = works.get(span);
    // This tells `hustings costs` that its totals are lower bounds.
    if (this.mayDrop && (work !== undefined || hasUsage(span))) span.attributes["raft.sampling.partial"] = true;
    if (work === undefined) return;
    work.openSpans.delete(span);

    this.#hasNewSpans = true;
    if (hasUsage(span)) this.requestFlush();
  }

  requestFlush(): void {
    if (this.#isFlushDue || !this.#hasNewSpans) return;
    this.#isFlushDue = true;
    setTimeout(() => void this.flushWork(), FLUSH_DELAY_MS).unref();
  }

  /** One flush runs at a time: an exporter drops spans when too many of its requests are open. */
  flushWork(): Promise<void> {
    this.#flushed = this.#flushed.then(async () => {
      this.#isFlushDue = false;
      if (this.#isShutDown || !this.#hasNewSpans) return;

      this.#hasNewSpans = false;
      // The SDK reports a failed export by itself.
      this.#exported = this.flush().catch(() => undefined);
      await this.#exported;
    });
    return this.#flushed;
  }

  /** The application's own flush must also wait for the spans that ours has taken. */
  forceFlush(): Promise<void> {
    return this.#exported;
  }

  shutdown(): Promise<void> {
    this.#isShutDown = true;
    return this.#exported;
  }
}

function hasUsage(span: SdkSpan): boolean {
  return Object.keys(span.attributes).some((key) => USAGE_KEY.test(key));
}
