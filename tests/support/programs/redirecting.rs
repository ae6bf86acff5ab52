//! A test service that uses `Requests` in the simplest way: followers redirect, and a guard is held for
//! a whole streamed answer. It also runs a nightly job.
//!
//! The argument is the replica: 0, 1 or 2. `GET /answer/40` answers with server-sent events: 40 words
//! in 8 s, and then `done`. The job `digest` takes `DIGEST_SECONDS`. The database is the file that
//! `DATABASE` names, so a test needs no server.

use std::convert::Infallible;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Router, routing::get};
use hustings::jobs::{Admission, Job, RequestGuard, Requests};
use hustings::{BoxError, Elector, Leadership, Service, Settings};
use tokio::net::TcpListener;
use tokio::sync::mpsc::{self, Sender};
use tokio::time::timeout;
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tracing::Instrument;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    let replica = std::env::args().nth(1).ok_or("which replica: 0, 1 or 2?")?;
    let database = std::env::var_os("DATABASE").unwrap_or("data/digests.txt".into());
    let seconds = std::env::var("DIGEST_SECONDS").map_or(Ok(4), |text| text.parse());
    let length = SECOND * seconds.map_err(|_| "DIGEST_SECONDS must be a whole number")?;

    let listener = TcpListener::bind(format!("127.0.0.1:733{replica}")).await?;
    // This also installs the subscriber that logs, and that exports the handlers' spans.
    let service = Service::start(settings(&replica)?).await?;
    let elector = service.elector().clone();
    let database = Database(database.into());
    let checked = database.clone();
    let requests = Requests::with_check(&elector, move || checked.clone().check());

    // The server stops after the member, so that it keeps answering during the handover.
    let server = axum::serve(listener, routes(&elector, &requests));
    let server = server.with_graceful_shutdown(async move { elector.stopped().await });
    let server = tokio::spawn(server.into_future());

    service.run_jobs([requests.job(), digest_job(database, length)]).await?;

    // The last events may be unsent. A client that does not read must not keep the process alive.
    if let Ok(served) = timeout(5 * SECOND, server).await {
        served??;
    }
    Ok(())
}

/// Places the replica on this host. The other settings come from the variables `HUSTINGS_*`.
fn settings(replica: &str) -> Result<Settings, BoxError> {
    let peers = (0..3).map(|n| (format!("assistant-{n}"), format!("127.0.0.1:732{n}")));
    let mut settings = Settings::from_env()?;
    settings.cluster = Some("assistant".into());
    settings.id = Some(format!("assistant-{replica}"));
    settings.listen = Some(format!("127.0.0.1:732{replica}"));
    settings.peers = peers.collect();
    settings.data = Some(format!("data/assistant-{replica}").into());
    // Followers learn this URL from the leader, and redirect to it.
    settings.advertise = Some(format!("http://127.0.0.1:733{replica}"));
    Ok(settings)
}

pub(crate) fn routes(elector: &Elector, requests: &Requests) -> Router {
    Router::new()
        .route("/answer/{words}", get(answer).with_state(requests.clone()))
        .route("/readyz", get(readyz).with_state(elector.clone()))
}

fn digest_job(database: Database, length: Duration) -> Job {
    let run = move |lead, _| digest(lead, database.clone(), length);
    Job::scheduled("digest", "30 2 * * *", run)
        .timeout(length + 60 * SECOND)
        .retry_for(3600 * SECOND)
}

/// Stands in for a long run of an agent, which stores its result.
async fn digest(lead: Leadership, database: Database, length: Duration) -> Result<(), BoxError> {
    lead.sleep(length).await?;
    database.append(format!("a digest under fence {}\n", lead.fence())).await
}

/// Handles `GET /answer/{words}`: streams that many words if this replica leads.
async fn answer(State(requests): State<Requests>, Path(words): Path<u32>, uri: Uri) -> Response {
    let guard = match requests.admit() {
        Admission::Here(guard) => guard,
        Admission::Elsewhere(leader) => {
            let path = uri.path_and_query().map_or("/", |path| path.as_str());
            return Redirect::temporary(&format!("{leader}{path}")).into_response();
        }
        Admission::Unavailable => {
            return (StatusCode::SERVICE_UNAVAILABLE, "no leader is ready: ask again\n")
                .into_response();
        }
    };

    let span = tracing::info_span!("GET /answer/{words}", otel.kind = "server");
    guard.link(&span);

    // A task of its own notices a lost lease even while the client does not read.
    let (events, body) = mpsc::channel(16);
    tokio::spawn(stream(guard, words, events).instrument(span));
    Sse::new(ReceiverStream::new(body).map(Ok::<_, Infallible>)).into_response()
}

/// Sends the answer until it is complete, its client has left, or the lease is lost.
async fn stream(guard: RequestGuard, words: u32, events: Sender<Event>) {
    tokio::select! {
        biased;
        cause = guard.lease_lost() => {
            tracing::error!(%cause, "the answer was cut off");
            // Do not wait for a slow client. It sees that `done` is missing.
            let _ = events.try_send(Event::default().event("error").data(cause.to_string()));
        }
        _ = generate(&guard, words, &events) => {}
    }
}

/// Stands in for a model that writes five words a second. Fails if the client has left.
async fn generate(lead: &Leadership, words: u32, events: &Sender<Event>) -> Result<(), BoxError> {
    for word in 1..=words {
        tokio::time::sleep(Duration::from_millis(200)).await;
        events.send(Event::default().data(format!("word {word}"))).await?;
    }

    // To store the answer, check `lead.holds_lease()` here, and send the fence with the write.
    let summary = format!("{words} words under fence {}", lead.fence());
    Ok(events.send(Event::default().event("done").data(summary)).await?)
}

/// Handles `GET /readyz`: 200 on a ready leader or follower, otherwise 503 with the reason.
async fn readyz(State(elector): State<Elector>) -> (StatusCode, String) {
    let readiness = elector.readiness();
    let status = StatusCode::from_u16(readiness.http_status());
    (status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), readiness.to_json())
}

/// Stands in for a database, with a file. A real one would refuse a write with an outdated fence.
#[derive(Clone)]
struct Database(PathBuf);

impl Database {
    async fn check(self) -> Result<(), BoxError> {
        self.append(String::new()).await
    }

    async fn append(&self, text: String) -> Result<(), BoxError> {
        let path = self.0.clone();
        let write = move || {
            File::options().create(true).append(true).open(path)?.write_all(text.as_bytes())
        };
        let written = tokio::task::spawn_blocking(write).await?;
        Ok(written.map_err(|error| format!("cannot write to {}: {error}", self.0.display()))?)
    }
}
