//! Clients may ask any replica: one that does not lead sends them to the one that does.
//!
//! ```text
//! cargo run --example http 0    # and 1, and 2, in terminals of their own
//! curl -L 127.0.0.1:7330/count
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Router, routing::get};
use hustings::{BoxError, Elector, Leadership};
use tokio::{net::TcpListener, signal, sync::oneshot};

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let replica = std::env::args().nth(1).ok_or("which replica: 0, 1 or 2?")?;
    let elector = Elector::builder()
        .cluster("counter")
        .node(format!("counter-{replica}"))
        .listen(format!("127.0.0.1:732{replica}"))
        .peers((0..3).map(|n| (format!("counter-{n}"), format!("127.0.0.1:732{n}"))))
        .advertise(format!("http://127.0.0.1:733{replica}"))
        .data_dir(format!("data/counter-{replica}"))
        .tolerate_pauses(Duration::from_secs(2))
        .start()
        .await?;

    let http = TcpListener::bind(format!("127.0.0.1:733{replica}")).await?;
    let (asked, counted) = (elector.clone(), Arc::new(AtomicU64::new(0)));
    let ready = elector.clone();
    let pages = Router::new()
        .route("/count", get(move || count(asked.clone(), counted.clone())))
        .route("/readyz", get(async move || readyz(&ready)));
    let (stop, stopped) = oneshot::channel::<()>();
    let serving = axum::serve(http, pages).with_graceful_shutdown(async {
        let _ = stopped.await;
    });
    let serving = tokio::spawn(serving.into_future());

    // The handlers do the work; this keeps the replica willing to lead, until it is told to stop.
    #[cfg(unix)]
    let mut shutdown = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut shutdown = signal::windows::ctrl_c()?;
    elector.while_leader_until(shutdown.recv(), until_lost).await?;
    drop(stop);
    Ok(serving.await??)
}

async fn until_lost(lead: Leadership) -> Result<(), BoxError> {
    lead.lost().await;
    Ok(())
}

async fn count(elector: Elector, counted: Arc<AtomicU64>) -> Response {
    if let Some(lead) = elector.leadership() {
        // A response ends with the leadership under which it began.
        return tokio::select! {
            text = act(&lead, &counted) => text.into_response(),
            _ = lead.lost() => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        };
    }
    match elector.leader().and_then(|leader| leader.advertised) {
        Some(address) => Redirect::temporary(&format!("{address}/count")).into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, "nobody leads: ask again\n").into_response(),
    }
}

/// What only the leader does. A database would get the fence with each write.
async fn act(lead: &Leadership, counted: &AtomicU64) -> String {
    let count = counted.fetch_add(1, Ordering::Relaxed) + 1;
    format!("{count} under fence {}\n", lead.fence())
}

fn readyz(elector: &Elector) -> (StatusCode, String) {
    let readiness = elector.readiness();
    let status = StatusCode::from_u16(readiness.http_status());
    (status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), readiness.to_json())
}
