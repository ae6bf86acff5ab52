//! Multi-step tasks that survive a change of leader, stored in SQLite under the fencing token.
//!
//! The leader runs each task's three steps, of 3 s each, and prints a line as each begins. If it is
//! killed, the next leader repeats only the interrupted step. After SIGTERM that step finishes, and
//! nothing is repeated. Two prefixes of a task's name inject failures:
//!
//! - `bad`: the first step fails three times, and the task ends as failed.
//! - `fatal`: the step aborts three leaders, which you have to restart, and then the task fails.
//!
//! Start three replicas in one directory, each in its own terminal. Further arguments are new tasks:
//!
//! ```text
//! cargo run --example task -F _sqlite 0
//! cargo run --example task -F _sqlite 1
//! cargo run --example task -F _sqlite 2 bad-trip trip-44
//! ```
//!
//! Spans go to `localhost:4317`, or to `OTEL_EXPORTER_OTLP_ENDPOINT`. With Jaeger there,
//! `hustings request trip-44 --jaeger http://localhost:16686` shows what happened. In your own crate
//! this needs the features `agent` and `otlp`, and `rusqlite`, `serde_json` and `tokio`.
//!
//! # How it works
//!
//! - [`submit`] stores a new task as JSON in the table `tasks`. Any replica may call it.
//! - [`work`] runs on the leader, and polls for open tasks. Each finished step has a row in
//!   `answers`, so the number of a task's rows is the index of its next step. `attempt_stored` runs
//!   that step, and calls `save` to store the attempt count for later leaders. A task without
//!   retries left is set to NULL.
//! - [`write()`] runs one statement in a fenced transaction.

#![allow(clippy::print_stdout, reason = "it shows which replica works")]

use std::time::Duration;

use hustings::agent::Attempt::{Done, GaveUp};
use hustings::agent::{Retry, Step, Task};
use hustings::elector::FencedResource;
use hustings::{BoxError, Elector, Leadership, telemetry};
use rusqlite::types::Null;
use rusqlite::{Connection, OptionalExtension, Params};
use serde_json::{from_str, to_string};
use tokio::signal;

const STEPS: [&str; 3] = ["research", "write", "review"];
const TABLES: &str = "CREATE TABLE IF NOT EXISTS tasks (id PRIMARY KEY, task);
    CREATE TABLE IF NOT EXISTS answers (key PRIMARY KEY, id, answer)";
const OPEN: &str = "SELECT task, (SELECT count(*) FROM answers WHERE id = tasks.id) AS done
    FROM tasks WHERE done < 3 AND task IS NOT NULL"; // NULL: the task has failed
const ANSWER: &str = "INSERT OR IGNORE INTO answers VALUES (?, ?, ?)";
const SAVE: &str = "UPDATE tasks SET task = ? WHERE id = ?";

fn submit(db: &Connection, id: &str) -> Result<usize, BoxError> {
    let task = to_string(&Task::announce(id))?;
    Ok(db.execute("INSERT OR IGNORE INTO tasks VALUES (?, ?)", (id, task))?)
}

async fn work(lead: &Leadership, db: &Connection) -> Result<(), BoxError> {
    write(db, lead, SAVE, (Null, Null))?; // changes no task, but enters the fence before any read
    let save = async |task: Task| write(db, lead, SAVE, (to_string(&task)?, task.id()));

    while lead.sleep(Duration::from_millis(100)).await.is_ok() {
        let open: Vec<_> = db.prepare(OPEN)?.query_map((), |row| row.try_into())?.collect();
        'tasks: for row in open {
            let (task, done): (String, u8) = row?;
            let task: Task = from_str(&task)?;
            task.take_over(lead);

            for name in &STEPS[done.into()..] {
                let step = async |step: Step| {
                    write(db, lead, ANSWER, (step.key(), task.id(), ask_model(&step).await?))
                };
                match task.attempt_stored(lead, name, Retry::times(2), save, step).await? {
                    Done(()) => continue,
                    GaveUp { .. } => {
                        write(db, lead, SAVE, (Null, task.id()))?;
                        lead.link(&task.report("failed"));
                    }
                    _ => {} // it is retried after its backoff
                }
                continue 'tasks;
            }

            lead.link(&task.report("done"));
        }
    }
    Ok(())
}

/// Runs one statement in a fenced transaction.
fn write(db: &Connection, lead: &Leadership, sql: &str, row: impl Params) -> Result<(), BoxError> {
    let tasks = FencedResource::sqlite("tasks");
    let transaction = tasks.fence_blocking(lead, db.unchecked_transaction()?, |db, sql| {
        db.query_row(&sql, (), |row| row.get(0)).optional()
    })?;

    transaction.execute(sql, row)?;
    Ok(transaction.commit()?)
}

/// Stands in for a paid call to a model. A real call would send `step.headers()`.
async fn ask_model(step: &Step) -> Result<String, BoxError> {
    println!("{} begins, with fence {}", step.key(), step.fence());

    if step.key().starts_with("bad") {
        return Err("the model refuses this request".into());
    }
    if step.key().starts_with("fatal") {
        std::process::abort();
    }

    tokio::time::sleep(Duration::from_secs(3)).await;
    Ok(format!("answered under fence {}", step.fence()))
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let mut arguments = std::env::args().skip(1);
    let replica = arguments.next().ok_or("which replica: 0, 1 or 2?")?.parse()?;
    serve(replica, &["127.0.0.1:7300", "127.0.0.1:7301", "127.0.0.1:7302"], arguments).await
}

/// Starts the member at `addresses[replica]`, submits `new_tasks`, and runs until shutdown.
pub(crate) async fn serve(
    replica: usize,
    addresses: &[&str],
    new_tasks: impl IntoIterator<Item = String>,
) -> Result<(), BoxError> {
    let exporter = telemetry::init(format!("tasks-{replica}"))?;
    let elector = Elector::builder()
        .cluster("tasks")
        .node(format!("tasks-{replica}"))
        .listen(*addresses.get(replica).ok_or("which replica: 0, 1 or 2?")?)
        .peers(addresses.iter().enumerate().map(|(n, address)| (format!("tasks-{n}"), *address)))
        .data_dir(format!("data/tasks-{replica}"))
        .tolerate_pauses(Duration::from_secs(2))
        .drain_limit(Duration::from_secs(10)) // longer than the longest step
        .start()
        .await?;

    let db = Connection::open("data/tasks.db")?;
    db.execute_batch(TABLES)?;
    for id in new_tasks {
        submit(&db, &id)?;
    }

    #[cfg(unix)]
    let mut shutdown = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut shutdown = signal::windows::ctrl_c()?;
    elector.while_leader_until(shutdown.recv(), async |lead| work(&lead, &db).await).await?;
    exporter.shutdown();
    Ok(())
}
