// An agent with one tool. Version 6 of the AI SDK records its own `ai.*` spans, and version 7
// follows the GenAI conventions.
import { createOpenAI } from "@ai-sdk/openai";
import process from "node:process";
import { z } from "zod";

const isVersion6 = process.env.LIBRARY === "vercel-6";
const ai = await import(isVersion6 ? "ai-6" : "ai");
if (!isVersion6) {
  const { OpenTelemetry } = await import("@ai-sdk/otel");
  ai.registerTelemetry(new OpenTelemetry());
}

const model = createOpenAI({ baseURL: process.env.OPENAI_BASE_URL }).chat("small");
const lookUp = ai.tool({
  inputSchema: z.object({ topic: z.string() }),
  execute: async ({ topic }) => `the facts about ${topic}`,
});

export function ask(prompt, abortSignal) {
  return ai.generateText({
    model,
    prompt,
    abortSignal,
    tools: { look_up: lookUp },
    stopWhen: ({ steps }) => steps.length === 2,
    experimental_telemetry: { isEnabled: true, functionId: "support_agent" },
  });
}
