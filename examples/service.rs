//! Three replicas of a service: each serves HTTP, and one at a time works. The README shows this
//! program.
//!
//! ```text
//! cargo run --example service 0    # and 1, and 2, in terminals of their own
//! ```

use std::time::Duration;

use axum::{Router, routing::get};
use hustings::{BoxError, Elector, Leadership};
use tokio::{net::TcpListener, signal};

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let replica = std::env::args().nth(1).ok_or("which replica: 0, 1 or 2?")?;
    let elector = Elector::builder()
        .cluster("planner")
        .node(format!("planner-{replica}"))
        .listen(format!("127.0.0.1:730{replica}"))
        .peers((0..3).map(|n| (format!("planner-{n}"), format!("127.0.0.1:730{n}"))))
        .data_dir(format!("data/planner-{replica}"))
        .tolerate_pauses(Duration::from_secs(2))
        .start()
        .await?;

    // Every replica serves HTTP, and one at a time works.
    let http = TcpListener::bind(format!("127.0.0.1:731{replica}")).await?;
    let member = elector.clone();
    let pages = Router::new().route("/status", get(async move || member.readiness().to_json()));
    tokio::spawn(async { axum::serve(http, pages).await });
    #[cfg(unix)]
    let mut shutdown = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut shutdown = signal::windows::ctrl_c()?;
    Ok(elector.while_leader_until(shutdown.recv(), work).await?)
}

async fn work(lead: Leadership) -> Result<(), BoxError> {
    while lead.is_valid() {
        tracing::info!("act, and send the fencing token {} with every write", lead.fence());
        lead.sleep(Duration::from_secs(1)).await?;
    }
    Ok(())
}
