//! The Rust process of `tests/fence/cases/writer.py`, which describes the protocol.

use std::sync::Arc;
use std::time::Duration;

use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, Elector, FenceError, FencedResource, Leadership, NodeId};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Connection, PgConnection, raw_sql};
use tokio::sync::{SetOnce, mpsc};
use tokio::task::JoinHandle;

static GO: SetOnce<()> = SetOnce::const_new();

/// The two functions `fetch` are those of `docs/fences.md`.
mod with_sqlx {
    use sqlx::{AssertSqlSafe, PgTransaction, Row};

    pub async fn fetch(tx: &mut PgTransaction<'_>, sql: String) -> sqlx::Result<Option<String>> {
        let rows = sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(&mut **tx).await?;
        rows.first().map(|row| row.try_get(0)).transpose()
    }
}

mod with_tokio_postgres {
    use tokio_postgres::{Error, Transaction};

    pub async fn fetch(tx: &mut Transaction<'_>, sql: String) -> Result<Option<String>, Error> {
        let rows = tx.query_typed(&sql, &[]).await?;
        rows.first().map(|row| row.try_get(0)).transpose()
    }
}

/// A call of `while_leader` stands for an attempt: it has its own handle under the same token.
struct Attempt {
    lead: Leadership,
    task: JoinHandle<()>,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Arc<[String]> = std::env::args().skip(1).collect();
    let token: u64 = arguments[2].parse()?;
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();

    // A single member keeps its lease through a freeze.
    let builder = Elector::builder().cluster("planner").node("a").members(["a"]).expect_members(1);
    let builder = if arguments[3].is_empty() { builder.volatile() } else { builder.data_dir("a") };
    let transport = MemoryNetwork::new(1).transport(&NodeId::new("a")?);
    let elector = builder.transport(transport).fence_floor(token - 1).start().await?;
    let mut leadership = Some(elector.campaign().await?);
    assert_eq!(leadership.as_ref().map(|lead| lead.fence().get()), Some(token));

    let mut attempts: Vec<Attempt> = Vec::new();
    for line in std::io::stdin().lines() {
        let request: Value = serde_json::from_str(&line?)?;
        if request["op"] == "retry" {
            if let Some(last) = attempts.last() {
                last.task.abort();
                last.lead.lease_lost().await;
            }
            attempts.push(begin_attempt(elector.clone()).await?);
            answer(&request, "done");
        } else if request["op"] == "go" {
            GO.set(())?;
            answer(&request, "done");
        } else if request["fails_attempt"] == true {
            let work = |lead| async { write(&arguments, &{ lead }, &request).await };
            elector.while_leader(work).await.expect_err("the write fails");
            drop(leadership.take());
            attempts.drain(..).for_each(|attempt| attempt.task.abort());
            answer(&request, &recorded_failure(&elector).await);
        } else {
            let number: usize = serde_json::from_value(request["attempt"].clone())?;
            tokio::spawn(serve(arguments.clone(), attempts[number].lead.clone(), request));
        }
    }
    Ok(())
}

async fn begin_attempt(elector: Elector) -> Result<Attempt, BoxError> {
    let (sender, mut leads) = mpsc::unbounded_channel();
    let work = move |lead| {
        let _ = sender.send(lead);
        std::future::pending()
    };

    let task = tokio::spawn(async move { drop(elector.while_leader(work).await) });
    Ok(Attempt { lead: leads.recv().await.ok_or("the member has stopped")?, task })
}

async fn recorded_failure(elector: &Elector) -> String {
    loop {
        if let Some(failure) = elector.status().await.work.and_then(|work| work.last_failure) {
            return failure.message;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn write(arguments: &[String], lead: &Leadership, request: &Value) -> Result<(), BoxError> {
    let url = request["url"].as_str().unwrap_or(&arguments[1]);
    match arguments[0].as_str() {
        "sqlx" => write_with_sqlx(url, lead, request).await,
        _ => write_with_tokio_postgres(url, lead, request).await,
    }
}

async fn serve(arguments: Arc<[String]>, lead: Leadership, request: Value) {
    let result = write(&arguments, &lead, &request).await;
    let Err(error) = result else { return answer(&request, "done") };
    eprintln!("{error}");
    match error.downcast_ref() {
        Some(FenceError::Refused { .. } | FenceError::Ended(_)) => answer(&request, "refused"),
        _ => answer(&request, &format!("{error:?}")),
    }
}

async fn write_with_sqlx(url: &str, lead: &Leadership, request: &Value) -> Result<(), BoxError> {
    let mut db = PgConnection::connect(url).await?;
    for _ in 0..times(request) {
        let mut tx = db.begin().await?;
        if let Some(sql) = request["before"].as_str() {
            raw_sql(AssertSqlSafe(sql)).execute(&mut *tx).await?;
        }
        if let Some(resource) = resource_of(request) {
            tx = resource.fence(lead, tx, with_sqlx::fetch).await?;
        }

        for step in begin_steps(request) {
            if let Some(sql) = wait_or_sql(step).await {
                raw_sql(AssertSqlSafe(sql)).execute(&mut *tx).await?;
            }
        }
        tx.commit().await?;
    }
    Ok(())
}

async fn write_with_tokio_postgres(
    url: &str,
    lead: &Leadership,
    request: &Value,
) -> Result<(), BoxError> {
    let (mut db, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);

    for _ in 0..times(request) {
        let mut tx = db.transaction().await?;
        if let Some(sql) = request["before"].as_str() {
            tx.batch_execute(sql).await?;
        }
        if let Some(resource) = resource_of(request) {
            tx = resource.fence(lead, tx, with_tokio_postgres::fetch).await?;
        }

        for step in begin_steps(request) {
            if let Some(sql) = wait_or_sql(step).await {
                tx.batch_execute(sql).await?;
            }
        }
        tx.commit().await?;
    }
    Ok(())
}

fn resource_of(request: &Value) -> Option<FencedResource> {
    let mut resource = FencedResource::postgres("").named(request["resource"].as_str()?);
    if request["shared"] == true {
        resource = resource.shared();
    }
    if let Some(seconds) = request["wait_max"].as_f64() {
        resource = resource.wait_max(Duration::from_secs_f64(seconds));
    }
    Some(resource)
}

fn times(request: &Value) -> u64 {
    request["times"].as_u64().unwrap_or(1)
}

fn begin_steps(request: &Value) -> &[Value] {
    if request["times"].is_null() {
        answer(request, "inside");
    }
    request["steps"].as_array().map_or(&[], Vec::as_slice)
}

async fn wait_or_sql(step: &Value) -> Option<&str> {
    match step.as_str() {
        Some("hold") => *GO.wait().await,
        Some(sql) => return Some(sql),
        None => tokio::time::sleep(Duration::from_secs_f64(step.as_f64()?)).await,
    }
    None
}

fn answer(request: &Value, state: &str) {
    println!("{}", json!([request["id"], state]));
}
