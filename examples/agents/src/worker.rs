//! The worker process: an HTTP server that executes steps for the leader. It refuses stale fencing
//! tokens, and stores each answer under the step's idempotency key, so no side effect is repeated.

use std::fmt;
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

use crate::processes::{self, Addresses};
use crate::store::{StaleFence, Store, enter, is_busy};

/// `begun` has a row for each attempt, and `answers` for each finished step. A row in `effects`
/// stands in for a side effect. A real one, such as a payment, would pass the key to its provider.
const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS begun (key TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS answers (
        key TEXT PRIMARY KEY, answer TEXT NOT NULL, tokens INTEGER NOT NULL, took INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS effects (key TEXT NOT NULL)";

/// The result of a successful step.
#[derive(Debug, Clone)]
pub struct Answer {
    /// The text that the leader receives.
    pub text: String,
    /// Whether the step has a side effect.
    pub has_effect: bool,
    /// The model tokens that the step used.
    pub tokens: u64,
}

/// An answer, or the reason why the step failed. A failure is not stored, so it can be retried.
pub type Outcome = Result<Answer, &'static str>;

/// The program's function that executes a step.
#[derive(Clone)]
struct Handler(Arc<HandlerFn>);

type HandlerFn =
    dyn Fn(Agent, String) -> Pin<Box<dyn Future<Output = Outcome> + Send>> + Send + Sync;

impl fmt::Debug for Handler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Handler")
    }
}

#[derive(Debug, Clone)]
struct Worker {
    agent: Agent,
    handler: Handler,
    store: Store,
    running_steps: Arc<AtomicUsize>,
}

/// Serves `POST /step` and `GET /bid` until shutdown.
pub async fn run<A>(
    name: &str,
    dir: &Path,
    handle_step: impl Fn(Agent, String) -> A + Send + Sync + 'static,
) -> Result<(), BoxError>
where
    A: Future<Output = Outcome> + Send + 'static,
{
    let agent = Agent::new(name).role("worker");
    let exporter = processes::exporter(&agent)?;
    let handler = Handler(Arc::new(move |agent, request| Box::pin(handle_step(agent, request))));
    let store = Store::open(&dir.join(format!("{name}.db")), TABLES)?;

    // Start from the stored token, so that a restarted worker still refuses former leaders.
    let newest = store
        .write(|store| {
            Ok(store
                .query_row("SELECT newest FROM raft_fence", (), |row| row.get::<_, i64>(0))
                .optional()?)
        })
        .await?;

    let worker = Worker { agent, handler, store: store.clone(), running_steps: Arc::default() };
    let newest = newest.unwrap_or(0).unsigned_abs();
    let fence_layer = FenceLayer::stored(newest, "agents", "main", move |fence| {
        let store = store.clone();
        async move { store.write_fenced(fence, |_| Ok(())).await }
    });
    let router = Router::new()
        .route("/step", post(step))
        .layer(fence_layer)
        // Added after the layer, because a bid needs no fencing token.
        .route("/bid", get(bid))
        .with_state(worker);
    processes::serve(router, &Addresses::read(dir)?.http[name], exporter).await
}

/// Handles `GET /bid`. The bid is the number of running steps, so the least busy worker wins.
async fn bid(State(worker): State<Worker>) -> String {
    worker.running_steps.load(Ordering::Relaxed).to_string()
}

/// Handles `POST /step`: 200 with the answer, 422 if the step failed, and 409 for a stale fence.
async fn step(
    State(worker): State<Worker>,
    Extension(fence): Extension<Fence>,
    Extension(superseded): Extension<Superseded>,
    headers: HeaderMap,
    request: String,
) -> Response {
    let Some(key) = headers.get("idempotency-key").and_then(|key| key.to_str().ok()) else {
        return (StatusCode::BAD_REQUEST, "which step is this? Say so by Idempotency-Key\n")
            .into_response();
    };

    // Continue the caller's trace, and link to the election that it won.
    let span = worker.agent.invoke();
    let sender = Sender::of(&headers);
    sender.parents(&span);
    sender.authorizes(&span, "agents", "main");

    worker.running_steps.fetch_add(1, Ordering::Relaxed);
    let answer = worker.answer(fence, superseded, key.to_owned(), request);
    let answer = answer.instrument(span.clone()).await;
    worker.running_steps.fetch_sub(1, Ordering::Relaxed);

    match answer {
        Ok(Ok(answer)) => answer.into_response(),
        Ok(Err(error)) => {
            span.failed(error);
            (StatusCode::UNPROCESSABLE_ENTITY, error).into_response()
        }
        Err(error) if error.is::<StaleFence>() => {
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
    /// Returns the stored answer for `key`, or else executes the step and stores its answer.
    ///
    /// The inner error is the step's own failure. The outer one comes from the fence or the store.
    async fn answer(
        &self,
        fence: Fence,
        superseded: Superseded,
        key: String,
        request: String,
    ) -> Result<Result<String, &'static str>, BoxError> {
        let lookup_key = key.clone();
        let stored = self.store.write(move |store| {
            enter(store, fence)?;
            let query = "SELECT answer FROM answers WHERE key = ?1";
            let stored = store.query_row(query, [&lookup_key], |row| row.get(0)).optional()?;
            if stored.is_none() {
                store.execute("INSERT INTO begun VALUES (?1)", [&lookup_key])?;
            }
            Ok(stored)
        });
        if let Some(stored) = stored.await? {
            return Ok(Ok(stored));
        }

        let started = Instant::now();
        let outcome = tokio::select! {
            answer = (self.handler.0)(self.agent.clone(), request) => answer,
            // Nothing is being written, so the next leader need not wait for the answer.
            () = superseded.wait() => return Err(StaleFence.into()),
        };
        let Answer { text, has_effect, tokens } = match outcome {
            Ok(answer) => answer,
            Err(error) => return Ok(Err(error)),
        };

        let took = i64::try_from(started.elapsed().as_nanos())?;
        let tokens = i64::try_from(tokens)?;
        let stored_text = text.clone();
        // One transaction stores the answer and the side effect, so a crash leaves both or neither.
        let done = self.store.write(move |store| {
            enter(store, fence)?;
            store.execute(
                "INSERT INTO answers VALUES (?1, ?2, ?3, ?4)",
                (&key, stored_text, tokens, took),
            )?;
            if has_effect {
                store.execute("INSERT INTO effects VALUES (?1)", [key])?;
            }
            Ok(())
        });
        done.await?;
        Ok(Ok(text))
    }
}
