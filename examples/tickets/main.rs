//! A complete service: every replica accepts tickets over HTTP, and the leader answers them with
//! three model calls each. The answers are stored in SQLite, under the fencing token.
//!
//! ```text
//! examples/tickets/start                  # three replicas; Ctrl-C stops them
//! curl -X POST 127.0.0.1:8001/tickets/t1
//! curl 127.0.0.1:8002/tickets/t1          # the answers so far
//! ```
//!
//! Kill the leader during a step, and the next one repeats only that step. After SIGTERM the step
//! finishes, and nothing is repeated. A ticket whose name begins with `bad` fails three times, and
//! one with `fatal` aborts three leaders, which you have to restart.
//!
//! For traces, start with `OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4317`. With Jaeger there,
//! `hustings request t1 --jaeger http://127.0.0.1:16686` shows what happened to the ticket.

#![allow(clippy::print_stdout, reason = "it shows which replica works")]

mod telemetry;

use std::time::Duration;

use axum::{Router, extract::Path, http::StatusCode, routing::get};
use hustings::agent::{Agent, AgentSpan, Attempt, Retry, Step, Task, Usage};
use hustings::{BoxError, FencedResource, Leadership, Service, Settings, jobs::Job};
use rusqlite::{Connection, OptionalExtension, Params, types::Null};
use serde_json::{from_str, to_string};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tracing::Instrument;

const STEPS: [&str; 3] = ["research", "write", "review"];
const TABLES: &str = "CREATE TABLE IF NOT EXISTS tickets (id PRIMARY KEY, task);
    CREATE TABLE IF NOT EXISTS answers (key PRIMARY KEY, id, answer)";
const OPEN: &str = "SELECT task, (SELECT count(*) FROM answers WHERE id = tickets.id) AS done
    FROM tickets WHERE done < 3 AND task IS NOT NULL"; // NULL: the task has failed
const ANSWER: &str = "INSERT OR IGNORE INTO answers VALUES (?, ?, ?)";
const SAVE: &str = "UPDATE tickets SET task = ? WHERE id = ?";

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    let provider = telemetry::install()?;
    database()?.execute_batch(TABLES)?;
    let listener = TcpListener::bind(std::env::var("LISTEN")?).await?;
    let routes = Router::new().route("/tickets/{id}", get(show).post(submit));

    let service = Service::start(Settings::from_env()?).await?;
    let elector = service.elector().clone();
    let stopped = async move { elector.stopped().await };
    let server = axum::serve(listener, routes).with_graceful_shutdown(stopped);
    let server = tokio::spawn(server.into_future());
    service.run_jobs([Job::continuous("answer", answer_tickets)]).await?;

    // A client that holds a request open must not keep the process alive.
    let _ = timeout(Duration::from_secs(2), server).await;
    if let Some(Err(error)) = provider.map(|provider| provider.shutdown()) {
        tracing::warn!(%error, "the last spans were not exported");
    }
    Ok(())
}

/// Stores a new task. Any replica may do that, so it needs no fence.
async fn submit(Path(id): Path<String>) -> Result<StatusCode, (StatusCode, String)> {
    // `announce` creates the task, and records that in the trace which all its steps will share.
    let task = to_string(&Task::announce(&id)).map_err(internal)?;
    let sql = "INSERT OR IGNORE INTO tickets VALUES (?, ?)";
    database().and_then(|db| db.execute(sql, (id, task))).map_err(internal)?;
    Ok(StatusCode::ACCEPTED)
}

async fn show(Path(id): Path<String>) -> Result<String, (StatusCode, String)> {
    let sql = "SELECT coalesce(group_concat(answer || char(10), ''), '') FROM answers WHERE id = ?";
    database().and_then(|db| db.query_row(sql, [id], |row| row.get(0))).map_err(internal)
}

fn internal(error: impl std::error::Error) -> (StatusCode, String) {
    (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}

// How `answer`, below, uses a task:
// - `take_over` records in the trace that this leader continues the task. It runs no step.
// - `attempt_stored` makes one attempt at a step, and calls `save` before and after it.
// - `save` stores the task with its count of attempts, so that the count survives a crash.
// - `report` returns the span that ends the task, and `link` ties it to this leader's election.

/// Runs on the leader only.
async fn answer_tickets(lead: Leadership) -> Result<(), BoxError> {
    write(&lead, SAVE, (Null, Null))?; // changes no task, but enters the fence before any read

    while lead.sleep(Duration::from_millis(100)).await.is_ok() {
        for (task, done) in open_tickets()? {
            answer(&lead, &from_str(&task)?, &STEPS[done.into()..]).await?;
        }
        lead.alive(); // for a `work_timeout`, while there is no ticket
    }
    Ok(())
}

/// Runs the remaining steps of a task, until one fails.
async fn answer(lead: &Leadership, task: &Task, steps: &[&str]) -> Result<(), BoxError> {
    task.take_over(lead);

    for name in steps {
        let save = |task: Task| async move { write(lead, SAVE, (to_string(&task)?, task.id())) };
        let work = |step: Step| async move {
            write(lead, ANSWER, (step.key(), task.id(), ask_model(&step).await?))
        };
        match task.attempt_stored(lead, name, Retry::times(2), save, work).await? {
            Attempt::Done(()) => {}
            Attempt::GaveUp { .. } => {
                write(lead, SAVE, (Null, task.id()))?;
                lead.link(&task.report("failed"));
                return Ok(());
            }
            _ => return Ok(()), // it is retried after its backoff
        }
    }

    lead.link(&task.report("done"));
    Ok(())
}

/// Records a model call, for the trace and for `/metrics`.
async fn ask_model(step: &Step) -> Result<String, BoxError> {
    let chat = Agent::new("support").chat("mock", "small");
    let reply = mock_model(step).instrument(chat.clone()).await;

    let (answer, usage) = reply.inspect_err(|_| chat.failed("500"))?;
    chat.used(usage);
    Ok(answer)
}

/// Stands in for a model's client, which would send `step.headers()`.
async fn mock_model(step: &Step) -> Result<(String, Usage), BoxError> {
    println!("process {} begins {}, with fence {}", std::process::id(), step.key(), step.fence());
    if step.key().starts_with("bad") {
        return Err("the model answered 500".into());
    }
    if step.key().starts_with("fatal") {
        std::process::abort();
    }

    sleep(Duration::from_secs(3)).await;
    let usage = Usage { input_tokens: 900, output_tokens: 120, ..Usage::default() };
    Ok((format!("answered under fence {}", step.fence()), usage))
}

/// Runs one statement in a fenced transaction.
fn write(lead: &Leadership, sql: &str, row: impl Params) -> Result<(), BoxError> {
    let mut db = database()?;
    let tickets = FencedResource::sqlite("tickets");
    let transaction = tickets.fence_blocking(lead, db.transaction()?, |db, sql| {
        db.query_row(&sql, (), |row| row.get(0)).optional()
    })?;

    transaction.execute(sql, row)?;
    Ok(transaction.commit()?)
}

/// Returns each open task as JSON, with the number of its finished steps.
fn open_tickets() -> rusqlite::Result<Vec<(String, u8)>> {
    database()?.prepare(OPEN)?.query_map((), |row| row.try_into())?.collect()
}

fn database() -> rusqlite::Result<Connection> {
    Connection::open("data/tickets/tickets.db")
}
