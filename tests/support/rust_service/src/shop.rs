//! Two scheduled jobs that write to PostgreSQL by the rules of `docs/guide/5-fencing.md`.

use std::io::{self, Write};
use std::net::TcpStream;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, process};

use axum::Router;
use axum::routing::get;
use hustings::jobs::{Job, Run};
use hustings::{BoxError, FencedResource, Leadership, Service, Settings};
use serde_json::json;
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, Connection, PgConnection, PgPool, PgTransaction, Row, query, raw_sql};
use tokio::runtime::Handle;

use crate::{spawn_server, variable};

const PERIOD: &str = "2s";
const JOB_TIMEOUT: Duration = Duration::from_secs(4);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const FIND: &str = "SELECT FROM effects WHERE job = $1 AND due = $2";
const INSERT: &str = "INSERT INTO effects (job, due, fence, release) VALUES ($1, $2, $3, $4)";

pub async fn run(port: u16) -> Result<(), BoxError> {
    // Without its database, a replica exits before its member has started.
    let options = PgPoolOptions::new().acquire_timeout(CONNECT_TIMEOUT);
    let pool = options.connect(&variable("DATABASE_URL")?).await?;

    // The member votes during the migration.
    let service = Service::start(Settings::from_env()?).await?;
    raw_sql(AssertSqlSafe(fs::read_to_string("app.sql")?)).execute(&pool).await?;

    let page = json!({ "release": variable("RELEASE")? }).to_string();
    spawn_server(Router::new().route("/", get(page)), port).await?;
    service.run_jobs([bill(pool), chat()].map(|job| job.timeout(JOB_TIMEOUT))).await
}

/// An async job. Its timeout cancels a query, but not the call of the upstream.
fn bill(pool: PgPool) -> Job {
    Job::scheduled("bill", PERIOD, move |lead, run| {
        let pool = pool.clone();
        async move { run_once(&mut *pool.acquire().await?, "bill", lead, run).await }
    })
}

/// A blocking job. Its connection has no timeout, so a database stall leaves it stuck.
fn chat() -> Job {
    Job::blocking("chat", PERIOD, |lead, run| {
        Handle::current().block_on(async {
            let mut db = PgConnection::connect(&variable("DATABASE_URL")?).await?;
            run_once(&mut db, "chat", lead, run).await
        })
    })
}

async fn run_once(
    db: &mut PgConnection,
    job: &'static str,
    lead: Leadership,
    run: Run,
) -> Result<(), BoxError> {
    let due = i64::try_from(run.due.duration_since(UNIX_EPOCH)?.as_secs())?;

    FencedResource::postgres(job).fence(&lead, db.begin().await?, fetch).await?.commit().await?;
    if query(FIND).bind(job).bind(due).fetch_optional(&mut *db).await?.is_some() {
        return Ok(());
    }

    call_upstream(&format!("/{job}/{due}/{}/{}", lead.node(), process::id()))?;
    let written = write_effect(db, job, due, &lead).await;
    println!("ended {job} {due} in {}", process::id());
    written
}

/// Blocks the thread without a timeout. `reqwest::blocking` would panic in the async job.
fn call_upstream(path: &str) -> Result<(), BoxError> {
    let url = variable("UPSTREAM_URL")?;
    let mut stream = TcpStream::connect(url.trim_start_matches("http://"))?;
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n")?;
    io::copy(&mut stream, &mut io::sink())?;
    Ok(())
}

async fn write_effect(
    db: &mut PgConnection,
    job: &'static str,
    due: i64,
    lead: &Leadership,
) -> Result<(), BoxError> {
    let token = lead.fence().as_i64();
    let insert = query(INSERT).bind(job).bind(due).bind(token).bind(variable("RELEASE")?);

    let mut tx = FencedResource::postgres(job).fence(lead, db.begin().await?, fetch).await?;
    insert.execute(&mut *tx).await?;
    Ok(tx.commit().await?)
}

async fn fetch(tx: &mut PgTransaction<'_>, sql: String) -> sqlx::Result<Option<String>> {
    let rows = raw_sql(AssertSqlSafe(sql)).fetch_all(&mut **tx).await?;
    rows.first().map(|row| row.try_get(0)).transpose()
}
