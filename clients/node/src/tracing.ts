// Spans with the link and the attributes that the Rust library's spans have.

import type * as OpenTelemetry from "@opentelemetry/api";

import type { Grant } from "./lease.js";

const TRACEPARENT = /^00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})$/;

let loaded: typeof OpenTelemetry | null | undefined;

export async function inLinkedSpan<T>(
  name: string,
  grant: Grant,
  body: () => T | PromiseLike<T>,
): Promise<T> {
  if (loaded === undefined) loaded = load();
  const api = loaded;
  if (api === null) return body();
  const tracer = api.trace.getTracer("hustings");
  return tracer.startActiveSpan(name, optionsOf(api, grant), async (span) => {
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

function optionsOf(api: typeof OpenTelemetry, grant: Grant): OpenTelemetry.SpanOptions {
  const { cluster, group, node, fence } = grant;
  const election = { "raft.election.id": `${cluster}/${group}/${fence}` };
  const attributes = { "raft.node.id": node, "raft.fence": fence, ...election };
  const relation = { "raft.link.type": "authorized_by", "raft.term": fence, ...election };
  const [, traceId = "", spanId = "", flags = ""] = TRACEPARENT.exec(grant.traceparent ?? "") ?? [];
  const context = { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true };
  if (!api.isSpanContextValid(context)) return { attributes };
  return {
    attributes: { ...attributes, "raft.link.authorized_by": traceId },
    links: [{ context, attributes: relation }],
  };
}
