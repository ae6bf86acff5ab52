// Spans that know nothing of hustings get the election of the work in which they start.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import process from "node:process";
import { test } from "node:test";

import { context, ROOT_CONTEXT, SpanStatusCode, trace } from "@opentelemetry/api";
import {
  BatchSpanProcessor,
  NodeTracerProvider,
  ParentBasedSampler,
  TraceIdRatioBasedSampler,
} from "@opentelemetry/sdk-trace-node";
import { Job, linkSpans, whileLeader } from "hustings";
import { FakeMember } from "hustings/testing";

new NodeTracerProvider().register();

function emit(provider = trace, attributes = {}) {
  const span = provider.getTracer("library").startSpan("call", { attributes });
  span.end();
  return span;
}

async function start(t, work) {
  const warn = t.mock.method(globalThis.console, "warn", () => undefined);
  const member = await FakeMember.start();
  const closing = new AbortController();
  const result = whileLeader(work, { socket: member.socket, signal: closing.signal });
  async function stop() {
    closing.abort();
    await result;
  }
  t.after(() => Promise.all([stop(), member.close()]));

  await member.grant();
  return { member, result, stop, warn };
}

const FORMS = {
  loop: (work) => work,
  continuous: (work) => [new Job("report", work)],
  scheduled: (work) => [new Job("report", work, { schedule: "1m" })],
};

for (const [form, declare] of Object.entries(FORMS)) {
  test(`only the spans of running work are linked: ${form}`, async (t) => {
    let items, open, leftover;
    async function work(lead) {
      items = [emit(), await Promise.resolve().then(emit), context.with(ROOT_CONTEXT, emit)];
      leftover = AsyncResource.bind(emit);
      open = trace.getTracer("library").startSpan("open");
      await lead.sleep(Infinity);
      open.setStatus({ code: SpanStatusCode.ERROR, message: "aborted" }).end();
    }

    const { member, stop } = await trace.getTracer("server").startActiveSpan("startup", () => start(t, declare(work)));
    await member.advance(60_000);
    assert.deepEqual(emit().attributes, {});
    await member.revoke();
    await stop();
    assert.deepEqual(leftover().attributes, {});

    const [first, second] = items.map((span) => span.spanContext().traceId);
    assert.equal(first === second, form === "scheduled");
    for (const { attributes, status } of items) {
      assert.match(attributes["raft.election.id"], /\/1$/);
      assert.equal(attributes["raft.job.name"], form === "loop" ? undefined : "report");
      assert.equal(status.code, SpanStatusCode.UNSET);
    }
    assert.equal(open.attributes["error.type"], "work_dropped");
    assert.equal(open.status.message, "work dropped: lease_lost");
  });
}

test("another provider exports usage promptly", { timeout: 30_000 }, async (t) => {
  const exporter = {};
  const exported = new Promise((resolve) => {
    exporter.export = (spans, done) => {
      done({ code: 0 });
      resolve(spans);
    };
  });
  const batches = new BatchSpanProcessor(exporter, { scheduledDelayMillis: 3_600_000 });
  const provider = new NodeTracerProvider({ spanProcessors: [batches] });
  linkSpans(provider);

  await start(t, () => emit(provider, { "ai.usage.inputTokens": 9 }));
  const [chat] = await exported;
  assert.equal(chat.attributes["raft.fence"], 1);
});

test("a late global provider is linked with a warning", async (t) => {
  trace.disable();
  const { result, warn } = await start(t, async (lead) => {
    new NodeTracerProvider().register();
    await lead.sleep(0);
    return emit();
  });
  assert.equal((await result).attributes["raft.fence"], 1);
  assert.match(warn.mock.calls[0].arguments[0], /registered after the work had started/);
});

test("a provider that cannot be linked warns once", (t) => {
  const warn = t.mock.method(globalThis.console, "warn", () => undefined);
  linkSpans({});
  linkSpans({});
  assert.equal(warn.mock.callCount(), 1);
});

test("in the command of a plain run, only root spans get the link", (t) => {
  const { env } = process;
  t.after(() => (process.env = env));
  process.env = {
    HUSTINGS_FENCE: "7",
    HUSTINGS_CLUSTER: "shop",
    HUSTINGS_NODE: "a",
    RAFT_FENCE_GROUP: "mail",
    TRACEPARENT: `00-${"a".repeat(32)}-${"b".repeat(16)}-01`,
    OTEL_EXPORTER_OTLP_ENDPOINT: "unused",
  };
  const provider = new NodeTracerProvider();
  linkSpans(provider);
  linkSpans(provider);

  const root = emit(provider);
  const child = context.with(trace.setSpan(ROOT_CONTEXT, root), () => emit(provider));
  assert.deepEqual(root.links.map((link) => link.context.spanId), ["b".repeat(16)]);
  assert.deepEqual([child.links, child.attributes["raft.election.id"]], [[], "shop/mail/7"]);
});

for (const [ratio, mark] of [[undefined], [1], [0.5, true]]) {
  test(`work and model calls are marked if the sampler may drop spans: ${ratio}`, async (t) => {
    const sampler = ratio && new ParentBasedSampler({ root: new TraceIdRatioBasedSampler(ratio) });
    const idGenerator = { generateTraceId: () => "1".padStart(32, "0"), generateSpanId: () => "1".repeat(16) };
    const provider = new NodeTracerProvider({ idGenerator, ...(sampler && { sampler }) });
    linkSpans(provider);

    const { result } = await start(t, () => emit(provider));
    const spans = [await result, emit(provider, { "gen_ai.usage.input_tokens": 5 }), emit(provider)];

    const marks = spans.map((span) => span.attributes["raft.sampling.partial"]);
    assert.deepEqual(marks, [mark, mark, undefined]);
  });
}

for (const isCollectorDown of [false, true]) {
  test(`a call that ends exports its spans within a bound; collector down: ${isCollectorDown}`, async (t) => {
    const pending = [];
    const exporter = {
      export(spans, done) {
        pending.push(() => done({ code: 0 }));
        if (!isCollectorDown) pending[0]();
      },
    };
    const batches = new BatchSpanProcessor(exporter, { scheduledDelayMillis: 3_600_000 });
    const provider = new NodeTracerProvider({ spanProcessors: [batches] });
    linkSpans(provider);

    const { stop, warn } = await start(t, (lead) => lead.sleep(Infinity).then(() => emit(provider)));
    await stop();

    assert.equal(pending.length, 1);
    assert.equal(warn.mock.calls.some((call) => call.arguments[0].includes("not exported")), isCollectorDown);
    pending[0]();
  });
}
