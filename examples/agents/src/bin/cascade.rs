//! A cascading slowdown, and how traces reveal its origin. One agent, the researcher, slows down.
//! Its callers fill up with waiting requests, until even requests that do not need it are late. Two
//! copies of the system run under the same load, one with a circuit breaker before the researcher.
//! This example uses only agent tracing, and holds no election.
//!
//! ```text
//! cargo run -p hustings-agents --bin cascade
//! ```
//!
//! ```text
//! clients ─ concierge ┬ planner ─ researcher ─ archivist     /ask/trip
//!                     └ guide                                /ask/tip
//! ```
//!
//! After about 8 s, a table compares the two copies. Its last row names the origin found in the
//! traces: the agent whose own time, without waits for others, grew first.
//!
//! `--keep FOLDER` saves the traces, for `hustings graph FOLDER/without.jsonl`. With Prometheus at
//! `OTEL_EXPORTER_OTLP_METRICS_ENDPOINT`, the alert AgentSlow names the researcher while it is
//! slow.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::{Path as UrlPath, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::routing::post;
use hustings::BoxError;
use hustings::agent::{Agent, AgentSpan, Happening, Sender, inject};
use hustings_agents::breaker::Breaker;
use hustings_agents::client::{HttpClient, Response};
use hustings_agents::collector::Collector;
use hustings_agents::processes::{self, Addresses, Processes};
use hustings_trace::agents::{Act, Cascades, Kind};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::Instrument;

const AGENTS: &[&str] = &["concierge", "planner", "researcher", "archivist", "guide"];
const SLOW_AGENT: &str = "researcher";
/// The environment variable that turns the circuit breaker on.
const BREAKER_VARIABLE: &str = "CASCADE_BREAKER";

/// An agent's own processing time for a request.
const NORMAL_DELAY_MS: u64 = 5;
/// The researcher's processing time during the slowdown.
const SLOW_DELAY_MS: u64 = 300;
/// The number of requests that an agent handles concurrently.
const SLOTS: usize = 4;
/// The timeout of a call from one agent to another.
const CALL_TIMEOUT: Duration = Duration::from_millis(500);
/// A slower response counts as late for a client, and as a failure for the breaker.
const LATENCY_TARGET: Duration = Duration::from_millis(200);
/// The time for which the breaker stays open.
const BREAKER_COOLDOWN: Duration = Duration::from_millis(500);

/// The time between client requests, which alternate between trips and tips.
const REQUEST_INTERVAL: Duration = Duration::from_millis(25);
const REQUESTS: usize = 320;
/// The start and end of the slowdown, measured from the first request.
const SLOW_FROM: Duration = Duration::from_secs(3);
const SLOW_UNTIL: Duration = Duration::from_secs(7);

const FULL_ANSWER: &str = "whole";
/// The planner's fallback when the researcher is unavailable.
const PARTIAL_ANSWER: &str = "in part";

#[tokio::main]
async fn main() -> ExitCode {
    // The scenario starts this executable again for each agent, with the arguments `NAME DIR`.
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match &arguments[..] {
        [name, dir] if AGENTS.contains(&&**name) => {
            serve(name, Path::new(dir)).await.map(|()| true)
        }
        [] => compare(None).await,
        [option, dir] if option == "--keep" => compare(Some(dir.into())).await,
        _ => Err("usage: cascade [--keep FOLDER]".into()),
    };

    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            let _ = writeln!(io::stderr(), "cascade: {error}");
            ExitCode::from(2)
        }
    }
}

// The agent processes.

/// The state of one agent's HTTP server.
#[derive(Debug, Clone)]
struct Server {
    name: Arc<str>,
    agent: Agent,
    delay_ms: Arc<AtomicU64>,
    slots: Arc<Semaphore>,
    breaker: Option<Arc<Breaker>>,
    addresses: Addresses,
    client: HttpClient,
}

async fn serve(name: &str, dir: &Path) -> Result<(), BoxError> {
    let agent = Agent::new(name);
    let addresses = Addresses::read(dir)?;
    let exporter = processes::exporter(&agent)?;

    // Only the researcher's direct caller, the planner, gets the breaker.
    let is_guarded = downstream(name, "trip") == Some(SLOW_AGENT)
        && std::env::var_os(BREAKER_VARIABLE).is_some();
    let server = Server {
        name: name.into(),
        agent,
        delay_ms: Arc::new(AtomicU64::new(NORMAL_DELAY_MS)),
        slots: Arc::new(Semaphore::new(SLOTS)),
        breaker: is_guarded.then(|| Arc::new(Breaker::new(3, BREAKER_COOLDOWN))),
        addresses: addresses.clone(),
        client: HttpClient::default(),
    };

    let router = Router::new()
        .route("/ask/{topic}", post(handle_request))
        .route("/think/{milliseconds}", post(handle_set_delay))
        .with_state(server);
    processes::serve(router, &addresses.http[name], exporter).await
}

/// Returns the agent that `agent` calls for `topic`, as in the diagram above.
fn downstream(agent: &str, topic: &str) -> Option<&'static str> {
    match (agent, topic) {
        ("concierge", "trip") => Some("planner"),
        ("concierge", _) => Some("guide"),
        ("planner", _) => Some("researcher"),
        ("researcher", _) => Some("archivist"),
        _ => None,
    }
}

/// Sets this agent's processing time.
async fn handle_set_delay(State(server): State<Server>, UrlPath(milliseconds): UrlPath<u64>) {
    server.delay_ms.store(milliseconds, Ordering::Relaxed);
}

async fn handle_request(
    State(server): State<Server>,
    UrlPath(topic): UrlPath<String>,
    headers: HeaderMap,
) -> (StatusCode, String) {
    let work = server.agent.invoke();
    Sender::of(&headers).parents(&work);

    // Spawned, so that the work continues and keeps its slot after the caller has timed out.
    let answer = tokio::spawn(async move {
        let answer = server.answer(&topic).instrument(work.clone()).await;
        answer.inspect_err(|error| work.failed(error))
    });
    match answer.await {
        Ok(Ok(answer)) => (StatusCode::OK, answer),
        Ok(Err(error)) => (StatusCode::SERVICE_UNAVAILABLE, error.to_owned()),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    }
}

impl Server {
    async fn answer(&self, topic: &str) -> Result<String, &'static str> {
        let slot = self.slots.acquire().instrument(self.agent.wait("slot")).await;
        let _slot = slot.map_err(|_| "closed")?;
        // Stands in for a model call.
        sleep(Duration::from_millis(self.delay_ms.load(Ordering::Relaxed))).await;

        match downstream(&self.name, topic) {
            None => Ok(FULL_ANSWER.to_owned()),
            // A trip can be planned without research, if need be.
            Some(SLOW_AGENT) => {
                let answer = self.call_through_breaker(topic).await;
                Ok(answer.unwrap_or_else(|_| PARTIAL_ANSWER.to_owned()))
            }
            Some(callee) => self.call(callee, topic).await,
        }
    }

    /// Calls the researcher, unless the breaker is open.
    async fn call_through_breaker(&self, topic: &str) -> Result<String, &'static str> {
        let Some(breaker) = &self.breaker else { return self.call(SLOW_AGENT, topic).await };
        let started = Instant::now();
        let before = breaker.code();
        let permit = breaker.permit(started).ok_or("open")?;

        let answer = self.call(SLOW_AGENT, topic).await;
        if answer.is_ok() && started.elapsed() < LATENCY_TARGET {
            permit.succeeded();
        } else {
            permit.failed(Instant::now());
        }

        // Record a change of the breaker's state in the trace.
        if before != breaker.code() {
            let change = Happening::StateChanged { from: before, to: breaker.code() };
            tracing::Span::current().tell(change);
        }
        answer
    }

    /// Calls another agent in a client span, and propagates the trace context.
    async fn call(&self, callee: &'static str, topic: &str) -> Result<String, &'static str> {
        let call = Agent::new(callee).call();
        let mut headers = HeaderMap::new();
        inject(&call, &mut headers);

        let address = &self.addresses.http[callee];
        let path = format!("/ask/{topic}");
        let response = self.client.request(Method::POST, address, &path, headers, String::new());
        let answer = match timeout(CALL_TIMEOUT, response.instrument(call.clone())).await {
            Ok(Ok(Response { status: StatusCode::OK, body, .. })) => {
                Ok(String::from_utf8_lossy(&body).into_owned())
            }
            Ok(Ok(_)) => Err("unavailable"),
            Ok(Err(_)) => Err("connection"),
            Err(_) => Err("timeout"),
        };

        if let Err(error) = &answer {
            call.failed(error);
        }
        answer
    }
}

// The parent process.

/// The clients' requests, counted by outcome. `partial` is a subset of `on_time`.
#[derive(Debug, Default)]
struct Tally {
    on_time: usize,
    partial: usize,
    late: usize,
    failed: usize,
}

/// The results of one copy of the system.
struct Outcome {
    tally: Tally,
    /// The agents' activities, read from their spans.
    acts: Vec<Act>,
    cascades: Cascades,
}

/// Runs both copies. Returns whether both traces name the researcher, and the breaker helped.
async fn compare(keep: Option<PathBuf>) -> Result<bool, BoxError> {
    let keep = keep.as_deref();
    let (without, with) =
        tokio::try_join!(run_scenario("without", keep), run_scenario("with", keep))?;
    print_comparison(&without, &with)?;

    let finds_origin = |outcome: &Outcome| {
        outcome.cascades.first_slowdown().is_some_and(|(agent, ..)| *agent == SLOW_AGENT)
    };
    let bad = |outcome: &Outcome| outcome.tally.late + outcome.tally.failed;
    Ok(finds_origin(&without) && finds_origin(&with) && bad(&with) < bad(&without))
}

/// Runs one copy of the system. `name` is `with` or `without`, and selects the breaker.
async fn run_scenario(name: &str, keep: Option<&Path>) -> Result<Outcome, BoxError> {
    let dir = tempfile::tempdir()?;
    let collector = Collector::start().await?;
    let addresses = Addresses::new(&[], AGENTS);
    addresses.write(dir.path())?;

    let mut processes = Processes::new(dir.path())?;
    collector.attach(&mut processes);
    if name == "with" {
        processes.set_env(BREAKER_VARIABLE, "yes");
    }
    for name in AGENTS {
        processes.start(name)?;
    }

    // Setting the delay also waits until each agent is up.
    let client = HttpClient::default();
    for agent in AGENTS {
        set_delay(&client, &addresses, agent, NORMAL_DELAY_MS).await?;
    }

    let (tally, slowdown) =
        tokio::join!(generate_load(&client, &addresses), slow_down(&client, &addresses));
    slowdown?;
    processes.stop().await?;

    if let Some(dir) = keep {
        std::fs::create_dir_all(dir)?;
        collector.save(&dir.join(format!("{name}.jsonl")))?;
    }
    let acts = collector.acts()?;
    Ok(Outcome { tally, cascades: Cascades::of(&acts), acts })
}

/// Sets an agent's processing time, retrying until the agent listens.
async fn set_delay(
    client: &HttpClient,
    addresses: &Addresses,
    agent: &str,
    ms: u64,
) -> Result<(), BoxError> {
    let started = Instant::now();
    let path = format!("/think/{ms}");
    while started.elapsed() < Duration::from_mins(1) {
        let address = &addresses.http[agent];
        let response =
            client.request(Method::POST, address, &path, HeaderMap::new(), String::new()).await;
        if response.is_ok_and(|answer| answer.status == StatusCode::OK) {
            return Ok(());
        }
        sleep(Duration::from_millis(5)).await;
    }
    Err(format!("{agent} does not listen").into())
}

async fn slow_down(client: &HttpClient, addresses: &Addresses) -> Result<(), BoxError> {
    sleep(SLOW_FROM).await;
    set_delay(client, addresses, SLOW_AGENT, SLOW_DELAY_MS).await?;
    sleep(SLOW_UNTIL - SLOW_FROM).await;
    set_delay(client, addresses, SLOW_AGENT, NORMAL_DELAY_MS).await
}

/// Sends requests at a fixed rate, without waiting for earlier responses.
async fn generate_load(client: &HttpClient, addresses: &Addresses) -> Tally {
    let mut requests = JoinSet::new();
    let mut ticks = tokio::time::interval(REQUEST_INTERVAL);
    for index in 0..REQUESTS {
        ticks.tick().await;
        let client = client.clone();
        let address = addresses.http["concierge"].clone();
        let path = if index % 2 == 0 { "/ask/trip" } else { "/ask/tip" };
        requests.spawn(async move {
            let started = Instant::now();
            let response =
                client.request(Method::POST, &address, path, HeaderMap::new(), String::new());
            (timeout(2 * CALL_TIMEOUT, response).await, started.elapsed())
        });
    }

    let mut tally = Tally::default();
    for (answer, took) in requests.join_all().await {
        match answer {
            Ok(Ok(Response { status: StatusCode::OK, .. })) if took > LATENCY_TARGET => {
                tally.late += 1
            }
            Ok(Ok(Response { status: StatusCode::OK, body, .. })) => {
                tally.on_time += 1;
                tally.partial += usize::from(body == PARTIAL_ANSWER);
            }
            _ => tally.failed += 1,
        }
    }
    tally
}

fn print_comparison(without: &Outcome, with: &Outcome) -> io::Result<()> {
    let mut out = io::stdout().lock();
    let lasted = (SLOW_UNTIL - SLOW_FROM).as_secs();
    writeln!(
        out,
        "{REQUESTS} requests in {} s; for {lasted} s the {SLOW_AGENT} thinks for {SLOW_DELAY_MS} ms, and not {NORMAL_DELAY_MS}\n",
        (REQUEST_INTERVAL * u32::try_from(REQUESTS).unwrap_or(u32::MAX)).as_secs()
    )?;

    writeln!(out, "{:<32}{:<34}with a breaker", "", "without a breaker")?;
    let mut row = |label: &str, cell: &dyn Fn(&Outcome) -> String| {
        writeln!(out, "{label:<32}{:<34}{}", cell(without), cell(with))
    };
    row("on time", &|outcome| outcome.tally.on_time.to_string())?;
    row("  of these in part", &|outcome| outcome.tally.partial.to_string())?;
    row("late", &|outcome| outcome.tally.late.to_string())?;
    row("failed", &|outcome| outcome.tally.failed.to_string())?;

    for agent in ["researcher", "planner", "concierge"] {
        row(&format!("late or failed at {agent}"), &|outcome| {
            let is_own =
                |act: &&Act| act.kind == Kind::Worked && act.about.as_deref() == Some(agent);
            let own = outcome.acts.iter().filter(is_own);
            let bad = own.clone().filter(|act| act.error.is_some() || act.took() > LATENCY_TARGET);
            format!("{} of {}", bad.count(), own.count())
        })?;
    }

    row("origin, by the traces", &|outcome| match outcome.cascades.first_slowdown() {
        Some((agent, usual, slow)) => {
            format!("{agent}: {} -> {} ms itself", usual.as_millis(), slow.as_millis())
        }
        None => "nobody's own time grew".to_owned(),
    })
}
