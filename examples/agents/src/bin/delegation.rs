//! Task delegation that survives crashes. Three orchestrator processes elect a leader, which
//! assigns each step of a task to the less busy of two workers. The program kills leaders and
//! workers meanwhile. The next leader resumes each task in the same trace.
//!
//! ```text
//! cargo run -p hustings-agents --bin delegation
//! cargo run -p hustings-agents --bin delegation -- --tasks 1000 --kills 50
//! ```
//!
//! The printed summary should show no lost task and no repeated side effect. Every tenth task fails
//! on purpose: the mock model refuses its `write` step, and both retries.
//!
//! Set `OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4317` to export traces. The orchestrators
//! share a SQLite file in place of a database server; `../lib.rs` describes the shared code.

use std::process::ExitCode;
use std::time::Duration;

use hustings::BoxError;
use hustings::agent::{Agent, AgentSpan, Price, Prices, Usage};
use hustings_agents::Roles;
use hustings_agents::orchestrator::TaskRun;
use hustings_agents::scenario::Summary;
use hustings_agents::worker::{Answer, Outcome};
use tracing::Instrument;

const ROLES: Roles = Roles {
    program: "delegation",
    orchestrators: &["orchestrator-0", "orchestrator-1", "orchestrator-2"],
    workers: &["researcher", "writer"],
};
/// The steps of every task, in order.
const STEPS: [&str; 2] = ["research", "write"];
/// The duration of a call to the mock model.
const MODEL_LATENCY: Duration = Duration::from_millis(3);

#[tokio::main]
async fn main() -> ExitCode {
    hustings_agents::run(ROLES, run_task, call_model, verify).await
}

/// Runs on the leader. After a failover it runs again, and finished steps return at once.
async fn run_task(run: TaskRun) -> Result<(), BoxError> {
    for step in STEPS {
        run.run_step(step, ROLES.workers).await?;
    }
    run.report("done").await
}

/// Runs on a worker: a mock model call with fixed latency and token counts. `request` is a text
/// such as `write for trip-19`.
async fn call_model(agent: Agent, request: String) -> Outcome {
    // 1,910 tokens for a task of two steps.
    let (input_tokens, output_tokens) =
        if request.starts_with(STEPS[0]) { (1200, 160) } else { (480, 70) };
    let usage = Usage { input_tokens, output_tokens, ..Usage::default() };

    let chat = agent.chat("hustings.example", "small");
    tokio::time::sleep(MODEL_LATENCY).instrument(chat.clone()).await;
    if request.starts_with(STEPS[1]) && request.ends_with('9') {
        chat.failed("content_filter");
        return Err("content_filter");
    }

    chat.used(usage);
    let price = Price { input: 0.25, output: 2.0, cached_input: None };
    if let Ok(prices) = Prices::new("EUR", [("small", price)])
        && let Some(cost) = prices.cost("small", usage)
    {
        chat.cost(&cost);
    }

    let text = format!("what {request} takes");
    Ok(Answer { text, has_effect: true, tokens: input_tokens + output_tokens })
}

/// Checks that a tenth of the tasks failed, and that every step that was not refused took effect.
fn verify(summary: &Summary) -> Vec<String> {
    let refused = summary.tasks / 10;
    let failed = summary.failed;
    let missing = (summary.tasks * STEPS.len() - refused).saturating_sub(summary.effects.len());

    let mut violations = Vec::new();
    if missing > 0 {
        violations.push(format!("{missing} side effects are missing"));
    }
    if failed != refused {
        violations.push(format!("{failed} tasks failed instead of {refused}"));
    }
    violations
}
