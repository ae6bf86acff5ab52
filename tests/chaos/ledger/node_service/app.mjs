// A service that runs its agent as the leader's work, and for each HTTP request.
import { context, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-http";
import { resourceFromAttributes } from "@opentelemetry/resources";
import { BatchSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { Job, whileLeader } from "hustings";
import { randomUUID } from "node:crypto";
import { createServer } from "node:http";
import process from "node:process";

const provider = new TracerProvider({
  resource: resourceFromAttributes({ "service.name": process.env.OTEL_SERVICE_NAME }),
  spanProcessors: [new BatchSpanProcessor({ exporter: new OTLPTraceExporter() })],
});
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
trace.setGlobalTracerProvider(provider);

// The AI SDK has its own copy of OpenTelemetry's API, whose tracers miss a later provider.
const { ask } = await import("./agent.mjs");

/** Names the caller for the model's ledger. */
function prompt(term = null, job = null) {
  return JSON.stringify({ run: randomUUID(), pid: process.pid, term, job });
}

async function repeat(lead, job) {
  while (await lead.sleep(500)) {
    await ask(prompt(lead.fence, job), lead.signal);
  }
}

const jobs = [
  new Job("consume", (lead) => repeat(lead, "consume")),
  new Job("report", (lead) => ask(prompt(lead.fence, "report"), lead.signal), { schedule: "1s" }),
];

const server = createServer((_, response) =>
  trace.getTracer("service").startActiveSpan("GET /", async (span) => {
    await ask(prompt());
    span.end();
    response.writeHead(204).end();
  }),
).listen(process.env.PORT, "127.0.0.1");

const shutdown = new AbortController();
process.on("SIGTERM", () => shutdown.abort());
await whileLeader(process.env.WORK === "loop" ? repeat : jobs, { signal: shutdown.signal });
server.close();
await provider.shutdown();
