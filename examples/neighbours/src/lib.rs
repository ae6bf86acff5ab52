//! Shared code of the `mcp` and `a2a` examples: a one-member cluster that can resign and be elected
//! again. That gives them two fencing tokens, to show that a call with the older one is refused.

use std::path::Path;
use std::time::Duration;

use hustings::agent::Agent;
use hustings::{BoxError, Elector, Leadership};
use hustings_agents::processes::{self, Addresses};

/// The name of the only member.
pub const LEADER: &str = "editor";
/// The cluster whose fencing tokens the servers accept.
pub const CLUSTER: &str = "agents";
/// The election group within that cluster.
pub const GROUP: &str = "main";

/// The limit for a whole example.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Starts the member and runs `work` with it. Then shuts it down, and flushes its telemetry.
pub async fn with_elector<W, F>(addresses: &Addresses, dir: &Path, work: W) -> Result<(), BoxError>
where
    W: FnOnce(Elector) -> F,
    F: Future<Output = Result<(), BoxError>>,
{
    let exporter = processes::exporter(&Agent::new(LEADER).role("orchestrator"))?;
    let elector = addresses.elector(LEADER, dir, exporter.as_ref()).await?;
    let outcome = tokio::time::timeout(TIMEOUT, work(elector.clone())).await;

    elector.shutdown().await;
    if let Some(exporter) = exporter {
        exporter.shutdown();
    }
    outcome?
}

/// Resigns and wins the next election. The new leadership has a higher fencing token.
pub async fn reelect(elector: &Elector, lead: Leadership) -> Result<Leadership, BoxError> {
    lead.resign();
    drop(lead);
    Ok(elector.campaign().await?)
}
