//! One agent slows down, and others suffer, against the direction of the calls: those that wait for it,
//! those that wait for them, and in the end customers who never needed it. Two groups of the same agents
//! get the same load at the same time. In one of them a circuit breaker stands in front of the slow one.
//!
//! ```text
//! cargo run -p hustings-agents --bin cascade
//! ```
//!
//! ```text
//! customers ─ concierge ┬ planner ─ researcher ─ archivist     a trip
//!                       └ guide                                a tip
//! ```
//!
//! In the end the program reads the exported traces, and names who slowed down: the agent whose own time
//! grew first. `--keep FOLDER` keeps the traces, for `hustings graph FOLDER/without.jsonl`. With a
//! Prometheus at `OTEL_EXPORTER_OTLP_METRICS_ENDPOINT`, the alert AgentSlow names it while it lasts.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::{Path as At, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::routing::post;
use hustings::BoxError;
use hustings::agent::{Agent, AgentSpan, Happening, Sender, inject};
use hustings::trace::agents::{Act, Cascades, Kind};
use hustings_agents::breaker::Breaker;
use hustings_agents::collector::Collector;
use hustings_agents::group::{self, Group, Plan};
use hustings_agents::post::{Answer, Post};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::Instrument;

const AGENTS: &[&str] = &["concierge", "planner", "researcher", "archivist", "guide"];
const SLOW: &str = "researcher";
/// Set where a breaker stands in front of it.
const BREAKER: &str = "CASCADE_BREAKER";

/// How long an agent thinks, in milliseconds; and the slow one, while it is slow.
const USUAL: u64 = 5;
const TOO_LONG: u64 = 300;
/// How many requests an agent works on at a time.
const SLOTS: usize = 4;
/// How long an agent waits for another.
const PATIENCE: Duration = Duration::from_millis(500);
/// What is later is of no use to a customer, nor to the breaker.
const LATE: Duration = Duration::from_millis(200);
/// How long the breaker stays open.
const REST: Duration = Duration::from_millis(500);

/// Between two requests, of which every second is for a trip.
const PACE: Duration = Duration::from_millis(25);
const REQUESTS: usize = 320;
/// When the slow one slows down, and recovers.
const SLOW_FROM: Duration = Duration::from_secs(3);
const SLOW_UNTIL: Duration = Duration::from_secs(7);

const WHOLE: &str = "whole";
/// Without what the researcher would have said.
const IN_PART: &str = "in part";

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let done = match &arguments[..] {
        [name, folder] if AGENTS.contains(&&**name) => {
            serve(name, Path::new(folder)).await.map(|()| true)
        }
        [] => show(None).await,
        [option, folder] if option == "--keep" => show(Some(folder.into())).await,
        _ => Err("usage: cascade [--keep FOLDER]".into()),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            let _ = writeln!(io::stderr(), "cascade: {error}");
            ExitCode::from(2)
        }
    }
}

// An agent.

#[derive(Debug, Clone)]
struct Desk {
    name: Arc<str>,
    agent: Agent,
    thinks: Arc<AtomicU64>,
    slots: Arc<Semaphore>,
    breaker: Option<Arc<Breaker>>,
    plan: Plan,
    post: Post,
}

async fn serve(name: &str, folder: &Path) -> Result<(), BoxError> {
    let (agent, plan) = (Agent::new(name), Plan::read(folder)?);
    let exporter = group::exporter(&agent)?;
    let is_guarded = asks(name, "trip") == Some(SLOW) && std::env::var_os(BREAKER).is_some();
    let desk = Desk {
        name: name.into(),
        agent,
        thinks: Arc::new(AtomicU64::new(USUAL)),
        slots: Arc::new(Semaphore::new(SLOTS)),
        breaker: is_guarded.then(|| Arc::new(Breaker::new(3, REST))),
        plan: plan.clone(),
        post: Post::default(),
    };
    let pages = Router::new()
        .route("/ask/{wish}", post(ask))
        .route("/think/{milliseconds}", post(think))
        .with_state(desk);
    group::serve(pages, &plan.doors[name], exporter).await
}

/// Whom an agent asks.
fn asks(agent: &str, wish: &str) -> Option<&'static str> {
    match (agent, wish) {
        ("concierge", "trip") => Some("planner"),
        ("concierge", _) => Some("guide"),
        ("planner", _) => Some("researcher"),
        ("researcher", _) => Some("archivist"),
        _ => None,
    }
}

/// From now on the agent thinks for so long.
async fn think(State(desk): State<Desk>, At(milliseconds): At<u64>) {
    desk.thinks.store(milliseconds, Ordering::Relaxed);
}

async fn ask(
    State(desk): State<Desk>,
    At(wish): At<String>,
    headers: HeaderMap,
) -> (StatusCode, String) {
    let work = desk.agent.invoke();
    Sender::of(&headers).parents(&work);
    // It does not notice whether anybody still waits for the answer.
    let answer = tokio::spawn(async move {
        let answer = desk.answer(&wish).instrument(work.clone()).await;
        answer.inspect_err(|error| work.failed(error))
    });
    match answer.await {
        Ok(Ok(answer)) => (StatusCode::OK, answer),
        Ok(Err(error)) => (StatusCode::SERVICE_UNAVAILABLE, error.to_owned()),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    }
}

impl Desk {
    async fn answer(&self, wish: &str) -> Result<String, &'static str> {
        let slot = self.slots.acquire().instrument(self.agent.wait("slot")).await;
        let _slot = slot.map_err(|_| "closed")?;
        // In place of a model.
        sleep(Duration::from_millis(self.thinks.load(Ordering::Relaxed))).await;
        match asks(&self.name, wish) {
            None => Ok(WHOLE.to_owned()),
            // A trip can be planned without research, if need be.
            Some(SLOW) => Ok(self.guarded(wish).await.unwrap_or_else(|_| IN_PART.to_owned())),
            Some(other) => self.call(other, wish).await,
        }
    }

    /// Asks the one that may be slow, if the breaker lets it.
    async fn guarded(&self, wish: &str) -> Result<String, &'static str> {
        let Some(breaker) = &self.breaker else { return self.call(SLOW, wish).await };
        let (begun, before) = (Instant::now(), breaker.code());
        let permit = breaker.permit(begun).ok_or("open")?;
        let answer = self.call(SLOW, wish).await;
        match answer.is_ok() && begun.elapsed() < LATE {
            true => permit.succeeded(),
            false => permit.failed(Instant::now()),
        }
        if before != breaker.code() {
            let change = Happening::StateChanged { from: before, to: breaker.code() };
            tracing::Span::current().tell(change);
        }
        answer
    }

    async fn call(&self, other: &'static str, wish: &str) -> Result<String, &'static str> {
        let (call, mut headers) = (Agent::new(other).call(), HeaderMap::new());
        inject(&call, &mut headers);
        let (address, path) = (&self.plan.doors[other], format!("/ask/{wish}"));
        let asked = self.post.ask(Method::POST, address, &path, headers, String::new());
        let answer = match timeout(PATIENCE, asked.instrument(call.clone())).await {
            Ok(Ok(Answer { status: StatusCode::OK, body, .. })) => {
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

// The show.

/// What became of the customers' requests.
#[derive(Debug, Default)]
struct Tally {
    on_time: usize,
    in_part: usize,
    late: usize,
    failed: usize,
}

/// One of the two groups, in the end.
struct Outcome {
    tally: Tally,
    acts: Vec<Act>,
    cascades: Cascades,
}

async fn show(keep: Option<PathBuf>) -> Result<bool, BoxError> {
    let keep = keep.as_deref();
    let (without, with) = tokio::try_join!(play("without", keep), play("with", keep))?;
    tell(&without, &with)?;
    let is_named = |outcome: &Outcome| {
        outcome.cascades.first_slowdown().is_some_and(|(agent, ..)| *agent == SLOW)
    };
    let bad = |outcome: &Outcome| outcome.tally.late + outcome.tally.failed;
    Ok(is_named(&without) && is_named(&with) && bad(&with) < bad(&without))
}

async fn play(name: &str, keep: Option<&Path>) -> Result<Outcome, BoxError> {
    let (folder, collector) = (tempfile::tempdir()?, Collector::start().await?);
    let plan = Plan::new(&[], AGENTS);
    plan.write(folder.path())?;
    let mut group = Group::new(folder.path())?;
    collector.trace(&mut group);
    if name == "with" {
        group.set(BREAKER, "yes");
    }
    for name in AGENTS {
        group.start(name)?;
    }
    let post = Post::default();
    for agent in AGENTS {
        have_think(&post, &plan, agent, USUAL).await?;
    }
    let (tally, changed) = tokio::join!(ask_for_all(&post, &plan), slow_down(&post, &plan));
    changed?;
    group.stop().await?;
    if let Some(folder) = keep {
        std::fs::create_dir_all(folder)?;
        collector.keep(&folder.join(format!("{name}.jsonl")))?;
    }
    let acts = collector.acts()?;
    Ok(Outcome { tally, cascades: Cascades::of(&acts), acts })
}

/// Tells an agent how long it thinks, as soon as it listens.
async fn have_think(post: &Post, plan: &Plan, agent: &str, ms: u64) -> Result<(), BoxError> {
    let (begun, path) = (Instant::now(), format!("/think/{ms}"));
    while begun.elapsed() < Duration::from_secs(60) {
        let door = &plan.doors[agent];
        let told = post.ask(Method::POST, door, &path, HeaderMap::new(), String::new()).await;
        if told.is_ok_and(|answer| answer.status == StatusCode::OK) {
            return Ok(());
        }
        sleep(Duration::from_millis(5)).await;
    }
    Err(format!("{agent} does not listen").into())
}

async fn slow_down(post: &Post, plan: &Plan) -> Result<(), BoxError> {
    sleep(SLOW_FROM).await;
    have_think(post, plan, SLOW, TOO_LONG).await?;
    sleep(SLOW_UNTIL - SLOW_FROM).await;
    have_think(post, plan, SLOW, USUAL).await
}

/// Customers come at the same pace, whatever becomes of those before them.
async fn ask_for_all(post: &Post, plan: &Plan) -> Tally {
    let (mut customers, mut pace) = (JoinSet::new(), tokio::time::interval(PACE));
    for at in 0..REQUESTS {
        pace.tick().await;
        let (post, door) = (post.clone(), plan.doors["concierge"].clone());
        let path = if at % 2 == 0 { "/ask/trip" } else { "/ask/tip" };
        customers.spawn(async move {
            let begun = Instant::now();
            let asked = post.ask(Method::POST, &door, path, HeaderMap::new(), String::new());
            (timeout(2 * PATIENCE, asked).await, begun.elapsed())
        });
    }
    let mut tally = Tally::default();
    for (answer, took) in customers.join_all().await {
        match answer {
            Ok(Ok(Answer { status: StatusCode::OK, .. })) if took > LATE => tally.late += 1,
            Ok(Ok(Answer { status: StatusCode::OK, body, .. })) => {
                tally.on_time += 1;
                tally.in_part += usize::from(body == IN_PART);
            }
            _ => tally.failed += 1,
        }
    }
    tally
}

fn tell(without: &Outcome, with: &Outcome) -> io::Result<()> {
    let mut out = io::stdout().lock();
    let lasted = (SLOW_UNTIL - SLOW_FROM).as_secs();
    writeln!(
        out,
        "{REQUESTS} requests in {} s; for {lasted} s the {SLOW} thinks for {TOO_LONG} ms, and not {USUAL}\n",
        (PACE * u32::try_from(REQUESTS).unwrap_or(u32::MAX)).as_secs()
    )?;
    let mut row = |what: &str, of: &dyn Fn(&Outcome) -> String| {
        writeln!(out, "{what:<32}{:<34}{}", of(without), of(with))
    };
    row("", &|outcome| {
        let is_with = std::ptr::eq(outcome, with);
        if is_with { "with a breaker" } else { "without a breaker" }.to_owned()
    })?;
    row("on time", &|outcome| outcome.tally.on_time.to_string())?;
    row("  of these in part", &|outcome| outcome.tally.in_part.to_string())?;
    row("late", &|outcome| outcome.tally.late.to_string())?;
    row("failed", &|outcome| outcome.tally.failed.to_string())?;
    for agent in ["researcher", "planner", "concierge"] {
        row(&format!("late or failed at {agent}"), &|outcome| {
            let is_own =
                |act: &&Act| act.kind == Kind::Worked && act.about.as_deref() == Some(agent);
            let own = outcome.acts.iter().filter(is_own);
            let bad = own.clone().filter(|act| act.error.is_some() || act.took() > LATE);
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
