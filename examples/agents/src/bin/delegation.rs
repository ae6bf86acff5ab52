//! Five agents over HTTP: three orchestrators, of which one leads, and two workers. The leader asks
//! for bids, gives each step to the cheapest worker, and notes it. It is killed in the middle of
//! that, and so are workers. Whoever leads next goes on, in the same trace, and nothing is done twice.
//! The model refuses to write every tenth trip: that task fails after two retries, and the rest go on.
//!
//! ```text
//! cargo run -p hustings-agents --bin delegation
//! cargo run -p hustings-agents --bin delegation -- --tasks 1000 --kills 50
//! ```
//!
//! With `OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4317` the processes export what they do. The
//! ledger is a SQLite file that they share, in place of a database server.

use std::process::ExitCode;
use std::time::Duration;

use hustings::BoxError;
use hustings::agent::{Agent, AgentSpan, Price, Prices, Usage};
use hustings_agents::Cast;
use hustings_agents::orchestrator::Case;
use hustings_agents::show::Account;
use hustings_agents::worker::{Answer, Outcome};
use tracing::Instrument;

const CAST: Cast = Cast {
    program: "delegation",
    orchestrators: &["orchestrator-0", "orchestrator-1", "orchestrator-2"],
    workers: &["researcher", "writer"],
};
/// What a task takes, in this order.
const STEPS: [&str; 2] = ["research", "write"];
/// How long the stand-in for a model thinks.
const THINKS: Duration = Duration::from_millis(3);

#[tokio::main]
async fn main() -> ExitCode {
    hustings_agents::run(CAST, carry, think, judge).await
}

async fn carry(case: Case) -> Result<(), BoxError> {
    for step in STEPS {
        case.have_done(step, CAST.workers).await?;
    }
    case.report("done").await
}

/// In place of a model, since none can be reached from here: it thinks for a while, always says the
/// same, and always takes the same tokens.
async fn think(agent: Agent, question: String) -> Outcome {
    // 1,910 tokens for a task of two steps.
    let (input_tokens, output_tokens) =
        if question.starts_with(STEPS[0]) { (1200, 160) } else { (480, 70) };
    let usage = Usage { input_tokens, output_tokens, ..Usage::default() };
    let chat = agent.chat("hustings.example", "small");
    tokio::time::sleep(THINKS).instrument(chat.clone()).await;
    if question.starts_with(STEPS[1]) && question.ends_with('9') {
        chat.failed("content_filter");
        return Err("content_filter");
    }
    chat.used(usage);
    let price = Price { input: 0.25, output: 2.0, cached_input: None };
    if let Some(cost) =
        Prices::new("EUR", [("small", price)]).ok().and_then(|prices| prices.cost("small", usage))
    {
        chat.cost(&cost);
    }
    let text = format!("what {question} takes");
    Ok(Answer { text, acts: true, tokens: input_tokens + output_tokens })
}

/// Every tenth task has failed, and each step that the model does not refuse has had its effect.
fn judge(account: &Account) -> Vec<String> {
    let (refused, failed) = (account.tasks / 10, account.failed);
    let missing = (account.tasks * STEPS.len() - refused).saturating_sub(account.acts.len());
    let missing = (missing > 0).then(|| format!("{missing} side effects are missing"));
    let failed = (failed != refused).then(|| format!("{failed} tasks failed instead of {refused}"));
    missing.into_iter().chain(failed).collect()
}
