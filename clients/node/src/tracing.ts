// Spans with the link and the attributes that the Rust library's spans have.

import type * as OpenTelemetry from "@opentelemetry/api";

import { type Attempt, type Grant, rfc3339 } from "./lease.js";

const TRACEPARENT = /^00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})$/;

let loaded: typeof OpenTelemetry | null | undefined;

/** Calls `body` under the member's span of the attempt, or a local one if it exports none. */
export function inAttemptSpan({ start, grant }: Attempt, body: () => unknown): unknown {
  if (loaded === undefined) loaded = load();
  const api = loaded;
  if (api === null) return body();

  const remote = spanContextOf(start.traceparent);
  if (api.isSpanContextValid(remote)) {
    return api.context.with(api.trace.setSpanContext(api.context.active(), remote), body);
  }

  const attributes = {
    "raft.job.name": start.job,
    "raft.job.attempt": start.attempt,
    ...(start.due === undefined ? {} : { "raft.job.due": rfc3339(start.due) }),
  };
  // Under the span that was active when the client started, all runs would be one trace.
  const root = api.trace.deleteSpan(api.context.active());
  return api.context.with(root, () => inLinkedSpan("raft.job", grant, body, attributes));
}

export async function inLinkedSpan<T>(
  name: string,
  grant: Grant,
  body: () => T | PromiseLike<T>,
  extra: OpenTelemetry.Attributes = {},
): Promise<T> {
  if (loaded === undefined) loaded = load();
  const api = loaded;
  if (api === null) return body();
  const tracer = api.trace.getTracer("hustings");
  return tracer.startActiveSpan(name, optionsOf(api, grant, extra), async (span) => {
    try {
      return await body();
    } catch (error) {
      if (error instanceof Error) span.recordException(error);
      const message = error instanceof Error ? `${error.name}: ${error.message}` : undefined;
      span.setStatus({ code: api.SpanStatusCode.ERROR, message });
      throw error;
    } finally {
      span.end();
    }
  });
}

function load(): typeof OpenTelemetry | null {
  try {
    // eslint-disable-next-line @typescript-eslint/no-require-imports -- the package is optional
    return require("@opentelemetry/api") as typeof OpenTelemetry;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "MODULE_NOT_FOUND") return null;
    throw error;
  }
}

function optionsOf(
  api: typeof OpenTelemetry,
  grant: Grant,
  extra: OpenTelemetry.Attributes,
): OpenTelemetry.SpanOptions {
  const { cluster, group, node, fence } = grant;
  const election = { "raft.election.id": `${cluster}/${group}/${fence}` };
  const attributes = { "raft.node.id": node, "raft.fence": fence, ...election, ...extra };
  const relation = { "raft.link.type": "authorized_by", "raft.term": fence, ...election };
  const context = spanContextOf(grant.traceparent);
  if (!api.isSpanContextValid(context)) return { attributes };
  return {
    attributes: { ...attributes, "raft.link.authorized_by": context.traceId },
    links: [{ context, attributes: relation }],
  };
}

function spanContextOf(traceparent = ""): OpenTelemetry.SpanContext {
  const [, traceId = "", spanId = "", flags = ""] = TRACEPARENT.exec(traceparent) ?? [];
  return { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true };
}
