//! A saga that survives crashes. Each trip books a flight, a hotel and a car, from one worker
//! process each. If a part is sold out, the earlier bookings are cancelled in reverse order. The
//! program kills the leading coordinator meanwhile, and the next leader resumes the saga.
//!
//! ```text
//! cargo run -p hustings-agents --bin saga
//! ```
//!
//! It prints a summary, and fails if a trip is partly booked or a side effect happened twice.
//! `../lib.rs` describes the shared code.
//!
//! Set `OTEL_EXPORTER_OTLP_ENDPOINT` to export traces. In a trip's trace, `task.award` shows each
//! booking and cancellation, and `task.report` the outcome.

use std::process::ExitCode;
use std::time::Duration;

use hustings::BoxError;
use hustings::agent::{Agent, AgentSpan, Happening, Task};
use hustings_agents::Roles;
use hustings_agents::orchestrator::TaskRun;
use hustings_agents::scenario::Summary;
use hustings_agents::worker::{Answer, Outcome};
use tracing::Instrument;

const ROLES: Roles = Roles {
    program: "saga",
    orchestrators: &["coordinator-0", "coordinator-1", "coordinator-2"],
    workers: &["flight", "hotel", "car"],
};
const SOLD_OUT: &str = "sold out";

#[tokio::main]
async fn main() -> ExitCode {
    hustings_agents::run(ROLES, run_task, book_or_cancel, verify).await
}

/// Runs on the leader. After a failover it runs again, and finished steps return their stored
/// results, so every leader takes the same path.
async fn run_task(run: TaskRun) -> Result<(), BoxError> {
    let mut booked = Vec::new();
    for company in ROLES.workers {
        if run.run_step(&format!("book {company}"), &[company]).await? != SOLD_OUT {
            booked.push(company);
            continue;
        }

        for company in booked.into_iter().rev() {
            let undo = run.compensating(&format!("book {company}"));
            undo.run_step(&format!("cancel {company}"), &[company]).await?;
        }
        return run.report("cancelled").await;
    }
    run.report("booked").await
}

/// Runs on a worker. `request` is a text such as `book car for trip-3`.
async fn book_or_cancel(agent: Agent, request: String) -> Outcome {
    let span = agent.tool("desk", &request);
    tokio::time::sleep(Duration::from_millis(2)).instrument(span.clone()).await;

    let trip = request.rsplit('-').next().and_then(|number| number.parse().ok());
    if request.starts_with("book car") && trip.is_some_and(is_car_sold_out) {
        span.tell(Happening::Failed { error: "sold_out" });
        return Ok(Answer { text: SOLD_OUT.to_owned(), has_effect: false, tokens: 0 });
    }
    Ok(Answer { text: "done".to_owned(), has_effect: true, tokens: 0 })
}

fn is_car_sold_out(trip: usize) -> bool {
    trip.is_multiple_of(3)
}

/// Checks that each trip is either fully booked or fully cancelled.
fn verify(summary: &Summary) -> Vec<String> {
    let mut violations = Vec::new();
    for trip in 0..summary.tasks {
        let mut wrong = ROLES.workers.to_vec();
        wrong.retain(|company| !has_expected_effects(summary, trip, company));
        if !wrong.is_empty() {
            violations.push(format!("trip-{trip} is half booked: {}", wrong.join(", ")));
        }
    }
    violations
}

fn has_expected_effects(summary: &Summary, trip: usize, company: &str) -> bool {
    // The task is rebuilt only to derive the idempotency keys of its steps.
    let task = Task::recall(format!("trip-{trip}"), "");
    let booked = summary.effects.contains_key(&task.key(&format!("book {company}")));
    let cancelled = summary.effects.contains_key(&task.key(&format!("cancel {company}")));

    if !is_car_sold_out(trip) {
        booked && !cancelled
    } else if company == "car" {
        !booked && !cancelled
    } else {
        booked && cancelled
    }
}
