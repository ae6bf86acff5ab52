//! Eight shards, each with its own leader among the same members. This starts one member alone:
//!
//! ```text
//! HUSTINGS_SINGLE=true HUSTINGS_DATA=data/shards cargo run --features service --example shards
//! ```
//!
//! `Service` runs only one group, so this program sets up its own log, journal and signals. It
//! needs the feature `service`, and the crates `tokio-util`, `tracing` and `tracing-subscriber`. To
//! export traces too, replace the subscriber with `telemetry::init`, and keep its result until
//! `main` ends.

use std::time::Duration;

use hustings::jobs::{Job, Jobs};
use hustings::{BoxError, Leadership, Settings};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let stop = stop_at_signal()?;

    let shards = (0..8).map(|shard| format!("shard-{shard}"));
    let member = Settings::from_env()?.with_default_journal().builder()?;
    let electors = member.start_groups(shards).await?;

    let mut tasks = JoinSet::new();
    for (shard, elector) in electors.into_iter().enumerate() {
        // A job starts again after a panic, which would otherwise stop the group on this member.
        let jobs = Jobs::new([Job::continuous("tenants", move |lead| serve(shard, lead))])?;
        let stop = stop.clone().cancelled_owned();
        tasks.spawn(async move { elector.while_leader_until(stop, |lead| jobs.run(lead)).await });
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

/// Returns a token that is cancelled at SIGTERM, which a deploy sends, or at Ctrl-C.
#[cfg(unix)]
fn stop_at_signal() -> std::io::Result<CancellationToken> {
    use tokio::signal::unix::{SignalKind, signal};

    let stop = CancellationToken::new();
    for kind in [SignalKind::terminate(), SignalKind::interrupt()] {
        let mut signals = signal(kind)?;
        let stop = stop.clone();
        tokio::spawn(async move {
            signals.recv().await;
            stop.cancel();
        });
    }
    Ok(stop)
}

/// Returns a token that is cancelled at Ctrl-C.
#[cfg(windows)]
fn stop_at_signal() -> std::io::Result<CancellationToken> {
    let stop = CancellationToken::new();
    let mut signals = tokio::signal::windows::ctrl_c()?;
    let cancelled = stop.clone();
    tokio::spawn(async move {
        signals.recv().await;
        cancelled.cancel();
    });
    Ok(stop)
}

async fn serve(shard: usize, lead: Leadership) -> Result<(), BoxError> {
    loop {
        tracing::info!("serving the tenants whose id modulo 8 is {shard}");
        lead.sleep(Duration::from_secs(1)).await?;
    }
}
