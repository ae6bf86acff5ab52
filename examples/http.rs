//! An HTTP service in which the leader handles requests, and followers redirect to it.
//!
//! ```text
//! cargo run --example http -F service 0    # and 1, and 2, in terminals of their own
//! curl -L 127.0.0.1:7330/count
//! ```
//!
//! Ports 7330 to 7332 all answer with a line such as `1 under fence 1`. After a failover the
//! fencing token is higher. The count is kept in memory, so the new leader does not inherit it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Router, routing::get};
use hustings::event::Role;
use hustings::{BoxError, Elector, Leadership, Service};
use tokio::{net::TcpListener, sync::oneshot};

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let replica = std::env::args().nth(1).ok_or("which replica: 0, 1 or 2?")?;
    let member = Elector::builder()
        .cluster("counter")
        .node(format!("counter-{replica}"))
        .listen(format!("127.0.0.1:732{replica}"))
        .peers((0..3).map(|n| (format!("counter-{n}"), format!("127.0.0.1:732{n}"))))
        // Followers learn this URL from the leader, and redirect to it.
        .advertise(format!("http://127.0.0.1:733{replica}"))
        .data_dir(format!("data/counter-{replica}"))
        .tolerate_pauses(Duration::from_secs(2));
    let service = Service::start(member).await?;

    let listener = TcpListener::bind(format!("127.0.0.1:733{replica}")).await?;
    let counter = Arc::new(AtomicU64::new(0));
    let router = Router::new()
        .route("/count", get(move |State(elector)| count(elector, counter.clone())))
        .route("/readyz", get(readyz))
        .with_state(service.elector().clone());

    let (stop, stopped) = oneshot::channel::<()>();
    let server = axum::serve(listener, router).with_graceful_shutdown(async {
        let _ = stopped.await;
    });
    let server = tokio::spawn(server.into_future());

    // The handlers do the real work. This call keeps the replica available to lead until shutdown.
    service.run(until_lost).await?;

    // Stop the server last, so that it keeps answering during the handover.
    drop(stop);
    Ok(server.await??)
}

async fn until_lost(lead: Leadership) -> Result<(), BoxError> {
    lead.lost().await;
    Ok(())
}

/// Handles `GET /count`: counts on the leader, redirects on a follower, and returns 503 while no
/// leader works.
pub(crate) async fn count(elector: Elector, counter: Arc<AtomicU64>) -> Response {
    if let Some(lead) = elector.leadership() {
        // Abandon the request if leadership ends while it runs.
        return tokio::select! {
            text = increment(&lead, &counter) => text.into_response(),
            _ = lead.lost() => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        };
    }

    // A leader whose work is starting or stopping must not redirect to itself.
    let is_follower = elector.view().role != Role::Leader;
    match elector.leader().filter(|_| is_follower).and_then(|leader| leader.advertised) {
        Some(address) => Redirect::temporary(&format!("{address}/count")).into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, "nobody leads: ask again\n").into_response(),
    }
}

/// Stands in for the leader's work. A real write would carry the fencing token to the database.
async fn increment(lead: &Leadership, counter: &AtomicU64) -> String {
    let count = counter.fetch_add(1, Ordering::Relaxed) + 1;
    format!("{count} under fence {}\n", lead.fence())
}

/// Handles `GET /readyz`: 200 on a ready leader or follower, otherwise 503 with the reason.
async fn readyz(State(elector): State<Elector>) -> (StatusCode, String) {
    let readiness = elector.readiness();
    let status = StatusCode::from_u16(readiness.http_status());
    (status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), readiness.to_json())
}
