//! Trips of three parts, each with a company of its own: a flight, a hotel, a car. Where a part is not
//! to be had, those that were booked are cancelled, in reverse order. Whoever coordinates is killed on
//! the way forward and on the way back; the next leader goes on from there. In the end each trip is
//! booked as a whole, or not at all, and nothing was booked or cancelled twice.
//!
//! ```text
//! cargo run -p hustings-agents --bin saga
//! ```
//!
//! In the trace of a trip, `task.award` shows each booking and each cancellation, and `task.report`
//! how it ended.

use std::process::ExitCode;
use std::time::Duration;

use hustings::BoxError;
use hustings::agent::{Agent, AgentSpan, Happening};
use hustings_agents::Cast;
use hustings_agents::orchestrator::Case;
use hustings_agents::show::Account;
use hustings_agents::worker::{Answer, Outcome};
use tracing::Instrument;

const CAST: Cast = Cast {
    program: "saga",
    orchestrators: &["coordinator-0", "coordinator-1", "coordinator-2"],
    workers: &["flight", "hotel", "car"],
};
const SOLD_OUT: &str = "sold out";

#[tokio::main]
async fn main() -> ExitCode {
    hustings_agents::run(CAST, carry, serve, judge).await
}

/// The same for every leader: what was done before is answered at once, whoever asked for it.
async fn carry(case: Case) -> Result<(), BoxError> {
    let mut booked = Vec::new();
    for company in CAST.workers {
        if case.have_done(&format!("book {company}"), &[company]).await? != SOLD_OUT {
            booked.push(company);
            continue;
        }
        for company in booked.into_iter().rev() {
            let undo = case.compensating(&format!("book {company}"));
            undo.have_done(&format!("cancel {company}"), &[company]).await?;
        }
        return case.report("cancelled").await;
    }
    case.report("booked").await
}

/// A company books and cancels. There is no car for every third trip.
async fn serve(agent: Agent, question: String) -> Outcome {
    let desk = agent.tool("desk", &question);
    tokio::time::sleep(Duration::from_millis(2)).instrument(desk.clone()).await;
    if question.starts_with("book car") && is_without_car(question.rsplit('-').next()) {
        desk.tell(Happening::Failed { error: "sold_out" });
        return Ok(Answer { text: SOLD_OUT.to_owned(), acts: false, tokens: 0 });
    }
    Ok(Answer { text: "done".to_owned(), acts: true, tokens: 0 })
}

fn is_without_car(trip: Option<&str>) -> bool {
    trip.and_then(|trip| trip.parse::<usize>().ok()).is_some_and(|trip| trip % 3 == 0)
}

/// Each trip is booked as a whole, or all of it is cancelled.
fn judge(account: &Account) -> Vec<String> {
    let mut wrong = Vec::new();
    for trip in 0..account.tasks {
        let did = |step: &str, company: &str| {
            let key = hustings::agent::Task::recall(format!("trip-{trip}"), "");
            account.acts.contains_key(&key.key(&format!("{step} {company}")))
        };
        let is_cancelled = is_without_car(Some(&trip.to_string()));
        let expected = |company: &&str| match (*company, is_cancelled) {
            ("car", true) => !did("book", "car") && !did("cancel", "car"),
            (company, _) => did("book", company) && did("cancel", company) == is_cancelled,
        };
        let odd: Vec<&str> =
            CAST.workers.iter().copied().filter(|company| !expected(company)).collect();
        if !odd.is_empty() {
            wrong.push(format!("trip-{trip} is half booked: {}", odd.join(", ")));
        }
    }
    wrong
}
