//! A worker: it does each step once, for whoever leads, and remembers what came of it.

use std::fmt;
use std::future::Future;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use hustings::BoxError;
use hustings::agent::{Agent, AgentSpan, FenceLayer, Sender, Superseded};
use hustings::elector::Fence;
use rusqlite::OptionalExtension;
use tracing::Instrument;

use crate::group::{self, Plan};
use crate::store::{Outdated, Store, enter, is_busy};

/// What was begun, what was answered, and what was done to the world: here a row. A payment would hand
/// the key on to whoever pays.
const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS begun (key TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS answers (
        key TEXT PRIMARY KEY, answer TEXT NOT NULL, tokens INTEGER NOT NULL, took INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS effects (key TEXT NOT NULL)";

/// What a worker says.
#[derive(Debug, Clone)]
pub struct Answer {
    /// The answer.
    pub text: String,
    /// Whether something was done to the world with it.
    pub acts: bool,
    /// The tokens that it took.
    pub tokens: u64,
}

/// An answer, or the reason why the step has failed. A failure is not remembered.
pub type Outcome = Result<Answer, &'static str>;

/// What the program makes of a question.
#[derive(Clone)]
struct Skill(Arc<Answering>);

type Answering =
    dyn Fn(Agent, String) -> Pin<Box<dyn Future<Output = Outcome> + Send>> + Send + Sync;

impl fmt::Debug for Skill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Skill")
    }
}

#[derive(Debug, Clone)]
struct Worker {
    agent: Agent,
    skill: Skill,
    store: Store,
    /// How many steps are in hand.
    busy: Arc<AtomicUsize>,
}

/// Takes orders of whoever leads, and has `answer` answer each once.
pub async fn run<A>(
    name: &str,
    folder: &Path,
    answer: impl Fn(Agent, String) -> A + Send + Sync + 'static,
) -> Result<(), BoxError>
where
    A: Future<Output = Outcome> + Send + 'static,
{
    let agent = Agent::new(name).role("worker");
    let exporter = group::exporter(&agent)?;
    let skill = Skill(Arc::new(move |agent, question| Box::pin(answer(agent, question))));
    let store = Store::open(&folder.join(format!("{name}.db")), TABLES)?;
    let newest = store
        .write(|store| {
            Ok(store
                .query_row("SELECT newest FROM raft_fence", (), |row| row.get::<_, i64>(0))
                .optional()?)
        })
        .await?;
    let worker = Worker { agent, skill, store, busy: Arc::default() };
    let door = FenceLayer::after(newest.unwrap_or(0).unsigned_abs(), "agents", "main");
    let pages = Router::new()
        .route("/step", post(step))
        .layer(door)
        // Whoever wants to know may ask.
        .route("/bid", get(bid))
        .with_state(worker);
    group::serve(pages, &Plan::read(folder)?.doors[name], exporter).await
}

/// The price of another step: who is busy is dear.
async fn bid(State(worker): State<Worker>) -> String {
    worker.busy.load(Ordering::Relaxed).to_string()
}

async fn step(
    State(worker): State<Worker>,
    Extension(fence): Extension<Fence>,
    Extension(superseded): Extension<Superseded>,
    headers: HeaderMap,
    question: String,
) -> Response {
    let Some(key) = headers.get("idempotency-key").and_then(|key| key.to_str().ok()) else {
        return (StatusCode::BAD_REQUEST, "which step is this? Say so by Idempotency-Key\n")
            .into_response();
    };
    let (span, sender) = (worker.agent.invoke(), Sender::of(&headers));
    sender.parents(&span);
    sender.authorizes(&span, "agents", "main");
    worker.busy.fetch_add(1, Ordering::Relaxed);
    let answer = worker.answer(fence, superseded, key.to_owned(), question);
    let answer = answer.instrument(span.clone()).await;
    worker.busy.fetch_sub(1, Ordering::Relaxed);
    match answer {
        Ok(Ok(answer)) => answer.into_response(),
        Ok(Err(error)) => {
            span.failed(error);
            (StatusCode::UNPROCESSABLE_ENTITY, error).into_response()
        }
        Err(error) if error.is::<Outdated>() => {
            span.failed("outdated_fence");
            (StatusCode::CONFLICT, format!("{error}\n")).into_response()
        }
        Err(error) if is_busy(&error) => {
            span.failed("store");
            let retry = [(header::RETRY_AFTER, "1")];
            (StatusCode::SERVICE_UNAVAILABLE, retry, format!("{error}\n")).into_response()
        }
        Err(error) => {
            span.failed("store");
            (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response()
        }
    }
}

impl Worker {
    /// Answers, and acts on the world, once for each key.
    async fn answer(
        &self,
        fence: Fence,
        superseded: Superseded,
        key: String,
        question: String,
    ) -> Result<Result<String, &'static str>, BoxError> {
        let asked = key.clone();
        let known = self.store.write(move |store| {
            enter(store, fence)?;
            let query = "SELECT answer FROM answers WHERE key = ?1";
            let known = store.query_row(query, [&asked], |row| row.get(0)).optional()?;
            if known.is_none() {
                store.execute("INSERT INTO begun VALUES (?1)", [&asked])?;
            }
            Ok(known)
        });
        if let Some(known) = known.await? {
            return Ok(Ok(known));
        }
        let begun = Instant::now();
        let outcome = tokio::select! {
            answer = (self.skill.0)(self.agent.clone(), question) => answer,
            // Nothing is being written, so the next leader need not wait for the answer.
            () = superseded.wait() => return Err(Outdated.into()),
        };
        let Answer { text, acts, tokens } = match outcome {
            Ok(answer) => answer,
            Err(error) => return Ok(Err(error)),
        };
        let (took, tokens) = (i64::try_from(begun.elapsed().as_nanos())?, i64::try_from(tokens)?);
        let told = text.clone();
        // The act and the memory of it are one: whoever is killed has done both, or neither.
        let done = self.store.write(move |store| {
            enter(store, fence)?;
            store.execute(
                "INSERT INTO answers VALUES (?1, ?2, ?3, ?4)",
                (&key, told, tokens, took),
            )?;
            if acts {
                store.execute("INSERT INTO effects VALUES (?1)", [key])?;
            }
            Ok(())
        });
        done.await?;
        Ok(Ok(text))
    }
}
