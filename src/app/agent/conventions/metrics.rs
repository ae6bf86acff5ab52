//! The names, units and histogram buckets of the metrics of AI agents and their tasks.

use super::{Metric, Origin};
use crate::telemetry::registry::Instrument;

/// The definitions of all metrics that agents and tasks export.
pub const METRICS: &[Metric] = &[
    INFERENCE,
    INPUT_TOKENS,
    OUTPUT_TOKENS,
    CACHE_READ_TOKENS,
    CACHE_WRITE_TOKENS,
    REASONING_TOKENS,
    TOOL,
    CALL,
    INVOCATION,
    SELF_TIME,
    ORIGINATED,
    OPEN,
    SCHEDULING,
    ASSIGNMENTS,
    RESUMPTIONS,
    TASK_TIME,
    TASK,
];

/// The conventions' buckets for model, tool and agent calls, in seconds.
const REQUEST_BUCKETS: &[f64] =
    &[0.01, 0.02, 0.04, 0.08, 0.16, 0.32, 0.64, 1.28, 2.56, 5.12, 10.24, 20.48, 40.96, 81.92];
/// The buckets for agents and workflows, in seconds: up to 24 hours, as the conventions ask.
const WORK_BUCKETS: &[f64] = &[
    0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8, 25.6, 51.2, 102.4, 204.8, 409.6, 900.0, 1800.0,
    3600.0, 7200.0, 14400.0, 28800.0, 86400.0,
];
const WAIT_BUCKETS: &[f64] = &[
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0,
    300.0, 1800.0, 7200.0,
];

const MODEL_ATTRIBUTES: &[&str] =
    &["gen_ai.operation.name", "gen_ai.provider.name", "gen_ai.request.model", "error.type"];
const TOKEN_ATTRIBUTES: &[&str] = &[
    "gen_ai.operation.name",
    "gen_ai.provider.name",
    "gen_ai.request.model",
    "gen_ai.token.modality",
];

pub(crate) const INFERENCE: Metric = Metric {
    name: "gen_ai.client.inference.duration",
    origin: Origin::GenAi,
    instrument: Instrument::Histogram,
    unit: "s",
    buckets: REQUEST_BUCKETS,
    attributes: MODEL_ATTRIBUTES,
    says: "duration of a model call",
};
pub(crate) const INPUT_TOKENS: Metric = Metric {
    name: "gen_ai.client.inference.usage.input_tokens",
    origin: Origin::GenAi,
    instrument: Instrument::Counter,
    unit: "{token}",
    buckets: &[],
    attributes: TOKEN_ATTRIBUTES,
    says: "input tokens",
};
pub(crate) const OUTPUT_TOKENS: Metric = Metric {
    name: "gen_ai.client.inference.usage.output_tokens",
    says: "output tokens",
    ..INPUT_TOKENS
};
pub(crate) const CACHE_READ_TOKENS: Metric = Metric {
    name: "gen_ai.client.inference.usage.cache_read.input_tokens",
    says: "input tokens read from a cache",
    ..INPUT_TOKENS
};
pub(crate) const CACHE_WRITE_TOKENS: Metric = Metric {
    name: "gen_ai.client.inference.usage.cache_write.input_tokens",
    says: "input tokens written to a cache",
    ..INPUT_TOKENS
};
pub(crate) const REASONING_TOKENS: Metric = Metric {
    name: "gen_ai.client.inference.usage.reasoning.output_tokens",
    attributes: &["gen_ai.operation.name", "gen_ai.provider.name", "gen_ai.request.model"],
    says: "output tokens used for reasoning",
    ..INPUT_TOKENS
};
pub(crate) const TOOL: Metric = Metric {
    name: "gen_ai.execute_tool.duration",
    attributes: &["gen_ai.tool.name", "gen_ai.agent.name", "error.type"],
    says: "duration of a tool call",
    ..INFERENCE
};
pub(crate) const CALL: Metric = Metric {
    name: "gen_ai.client.invoke_agent.duration",
    attributes: &["gen_ai.operation.name", "gen_ai.agent.name", "error.type"],
    says: "duration of a call to another agent, measured by the caller",
    ..INFERENCE
};
pub(crate) const INVOCATION: Metric = Metric {
    name: "gen_ai.invoke_agent.duration",
    buckets: WORK_BUCKETS,
    attributes: &["gen_ai.operation.name", "gen_ai.agent.name", "error.type"],
    says: "duration of an agent's work on a request, or of a workflow",
    ..INFERENCE
};
pub(crate) const SELF_TIME: Metric = Metric {
    name: "agent.self_time",
    origin: Origin::Own,
    buckets: WAIT_BUCKETS,
    attributes: &["gen_ai.agent.name"],
    says: "an agent's time per request, excluding calls to other agents and `wait` spans",
    ..INFERENCE
};
pub(crate) const ORIGINATED: Metric = Metric {
    name: "agent.errors.originated",
    instrument: Instrument::Counter,
    unit: "{error}",
    attributes: &["gen_ai.agent.name"],
    says: "requests that an agent failed although none of its calls to other agents had failed",
    ..OPEN
};
pub(crate) const OPEN: Metric = Metric {
    name: "agent.tasks.open",
    origin: Origin::Own,
    instrument: Instrument::UpDownCounter,
    unit: "{task}",
    buckets: &[],
    attributes: &[],
    says: "unfinished tasks, as reported by the leader",
};
pub(crate) const SCHEDULING: Metric = Metric {
    name: "agent.task.scheduling.duration",
    attributes: &[],
    says: "time until a leader assigns a step, from the task's announcement or the previous leader's last action",
    ..SELF_TIME
};
pub(crate) const ASSIGNMENTS: Metric = Metric {
    name: "agent.task.assignments",
    instrument: Instrument::Counter,
    unit: "{assignment}",
    attributes: &["agent.task.worker"],
    says: "steps assigned to workers, including repeats",
    ..OPEN
};
pub(crate) const RESUMPTIONS: Metric = Metric {
    name: "agent.task.resumptions",
    instrument: Instrument::Counter,
    says: "tasks resumed by another leader",
    ..OPEN
};
pub(crate) const TASK_TIME: Metric = Metric {
    name: "agent.task.time",
    instrument: Instrument::Counter,
    unit: "s",
    attributes: &["agent.task.phase"],
    says: "total time of all tasks, by phase",
    ..OPEN
};
pub(crate) const TASK: Metric = Metric {
    name: "agent.task.duration",
    attributes: &["agent.task.outcome"],
    says: "duration of a task, from its announcement to its report",
    ..SCHEDULING
};
