//! One replica of a service that works only while it leads. The README starts three of them. This
//! starts one alone:
//!
//! ```text
//! HUSTINGS_SINGLE=true HUSTINGS_DATA=data/single cargo run --features service --example service
//! ```
#![allow(clippy::print_stdout, reason = "printing stands in for the work")]

use std::time::Duration;

use hustings::{BoxError, Leadership, Service, Settings};

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    let service = Service::start(Settings::from_env()?).await?;
    service.run(work).await
}

/// Runs on the leader only, and is cancelled when leadership ends.
async fn work(lead: Leadership) -> Result<(), BoxError> {
    while lead.is_valid() {
        println!("{} works with fencing token {}", lead.node(), lead.fence());
        lead.sleep(Duration::from_secs(1)).await?;
    }
    Ok(())
}
