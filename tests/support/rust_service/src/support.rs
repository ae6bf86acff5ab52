//! The Rust service of `tests/chaos/ledger`. It calls an LLM agent in each form of the leader's
//! work, and for each HTTP request. The test checks that each model call is attributed to the right
//! leader and job, also under a root span of its own or in a spawned task.

use std::process;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use hustings::jobs::Job;
use hustings::{BoxError, Elector, Leadership, Service, Settings};
use serde_json::json;
use tokio::runtime::Handle;
use tracing::{Instrument, info_span};

use crate::agent::ask;
use crate::{spawn_server, variable};

const PAUSE: Duration = Duration::from_millis(500);

pub async fn run(port: u16) -> Result<(), BoxError> {
    let service = Service::start(Settings::from_env()?).await?;
    let routes = Router::new().route("/", get(answer)).with_state(service.elector().clone());
    spawn_server(routes, port).await?;

    if variable("WORK")? == "loop" {
        service.run(work).await
    } else {
        service.run_jobs(jobs()).await
    }
}

/// A request is no part of the work, even if its handler looks at the leadership.
async fn answer(State(elector): State<Elector>) -> Result<(), (StatusCode, String)> {
    let span = info_span!("GET /", is_leader = elector.leadership().is_some());
    let result = ask(prompt(None, None)).instrument(span).await;
    result.map_err(|error| (StatusCode::BAD_GATEWAY, error.to_string()))
}

async fn work(lead: Leadership) -> Result<(), BoxError> {
    tokio::try_join!(
        repeat(lead.clone(), None, ask),
        repeat(lead.clone(), None, ask_under_root),
        repeat(lead, None, ask_in_task),
    )?;
    Ok(())
}

fn jobs() -> [Job; 5] {
    [
        Job::continuous("consume", |lead| repeat(lead, Some("consume"), ask)),
        Job::continuous("items", |lead| repeat(lead, Some("items"), ask_under_root)),
        Job::continuous("tasks", |lead| repeat(lead, Some("tasks"), ask_in_task)),
        Job::scheduled("report", "1s", |lead, _| ask(prompt(Some(&lead), Some("report")))),
        Job::blocking("render", "1s", |lead, _| {
            Handle::current().block_on(ask(prompt(Some(&lead), Some("render"))))
        }),
    ]
}

async fn repeat<F>(
    lead: Leadership,
    job: Option<&'static str>,
    handle_item: fn(String) -> F,
) -> Result<(), BoxError>
where
    F: Future<Output = Result<(), BoxError>>,
{
    while lead.sleep(PAUSE).await.is_ok() {
        handle_item(prompt(Some(&lead), job)).await?;
    }
    Ok(())
}

async fn ask_under_root(prompt: String) -> Result<(), BoxError> {
    ask(prompt).instrument(info_span!(parent: None, "item")).await
}

async fn ask_in_task(prompt: String) -> Result<(), BoxError> {
    tokio::spawn(ask(prompt).in_current_span()).await?
}

/// Names the caller for the model's ledger.
fn prompt(lead: Option<&Leadership>, job: Option<&str>) -> String {
    static RUNS: AtomicU64 = AtomicU64::new(0);

    let pid = process::id();
    let run = format!("{pid}-{}", RUNS.fetch_add(1, Ordering::Relaxed));
    let term = lead.map(|lead| lead.fence().get());
    json!({ "run": run, "pid": pid, "term": term, "job": job }).to_string()
}
