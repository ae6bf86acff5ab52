//! A service that reports readiness to systemd and feeds its watchdog. Its unit file is
//! `examples/systemd/planner@.service`.
//!
//! ```text
//! cargo run --example systemd -F service 0    # and 1, and 2, in terminals of their own
//! ```
//!
//! The leader logs its fencing token once a second. Under systemd, the unit becomes active when its
//! member is ready, and is restarted if the member hangs.

use std::time::Duration;

use hustings::elector::Cause;
use hustings::event::StopCause;
use hustings::{BoxError, Elector, Leadership, Service};
#[cfg(unix)]
use sd_notify::{NotifyState, notify, watchdog_enabled};

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let replica = std::env::args().nth(1).ok_or("which replica: 0, 1 or 2?")?;
    let member = Elector::builder()
        .cluster("planner")
        .node(format!("planner-{replica}"))
        .listen(format!("127.0.0.1:734{replica}"))
        .peers((0..3).map(|n| (format!("planner-{n}"), format!("127.0.0.1:734{n}"))))
        .data_dir(std::env::var("STATE_DIRECTORY").unwrap_or(format!("data/unit-{replica}")))
        .tolerate_pauses(Duration::from_secs(2));
    let service = Service::start(member).await?;
    let elector = service.elector().clone();

    #[cfg(unix)]
    {
        tokio::spawn(report_ready(elector.clone()));
        tokio::spawn(feed_watchdog(elector.clone()));
    }
    let result = service.run(work).await;

    // The unit does not restart after this code, which `hustings run` uses too.
    if matches!(elector.view().cause, Cause::Stopped(StopCause::DuplicateNode)) {
        tracing::error!("another process runs on a copy of this member's data directory");
        std::process::exit(3);
    }
    result
}

/// Sends `READY=1` once the member is ready. Outside systemd, `notify` does nothing.
#[cfg(unix)]
async fn report_ready(elector: Elector) -> std::io::Result<()> {
    let mut health = elector.watch_health();
    while health.unready().is_some() {
        health.changed().await;
    }
    notify(&[NotifyState::Ready])
}

/// Sends `WATCHDOG=1` while the member is alive, also while it waits for its peers: under
/// `Type=exec`, the watchdog runs from the start.
#[cfg(unix)]
async fn feed_watchdog(elector: Elector) -> std::io::Result<()> {
    // systemd kills and restarts a service that sends no notification for `limit`.
    let Some(limit) = watchdog_enabled() else { return Ok(()) };
    let mut ticks = tokio::time::interval(limit / 3);
    loop {
        ticks.tick().await;
        if elector.health().is_alive() {
            notify(&[NotifyState::Watchdog])?;
        }
    }
}

/// Runs on the leader only, and is cancelled when leadership ends.
async fn work(lead: Leadership) -> Result<(), BoxError> {
    while lead.is_valid() {
        tracing::info!("act, and send the fencing token {} with every write", lead.fence());
        lead.sleep(Duration::from_secs(1)).await?;
    }
    Ok(())
}
