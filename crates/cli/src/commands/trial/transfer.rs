//! Asks a group's leader to give the work to the member on trial (`tried`), which is to keep it.

use std::collections::BTreeSet;

use hustings::internal::Order;
use hustings::status::Status;
use tokio::task::{JoinHandle, spawn_local};

use super::evidence;
use crate::cluster::admin::runs::Run;
use crate::cluster::admin::{AdminClient, CommandError};

#[derive(Default)]
pub(super) struct Reply {
    /// What the leader has done, or what keeps it from handing over.
    pub(super) text: String,
    /// The continuous work that was reporting progress on the leader.
    pub(super) progressing: BTreeSet<String>,
}

/// One request. It runs in the background, so that the groups which have moved are still watched.
pub(super) type Request = JoinHandle<Result<Reply, CommandError>>;

/// Suspends failback and balancing on `tried`. With `must_move`, also asks the leader to hand over.
pub(super) fn request(client: &AdminClient<'_>, tried: Status, must_move: bool) -> Request {
    let address = client.address.to_owned();
    let security = client.security.clone();
    let timeout = client.timeout;

    spawn_local(async move {
        let client = AdminClient::new(&address, &security, timeout);
        let order = Order::Trial { member: tried.node.clone() };

        // This also checks, before the work moves, that the member accepts our admin commands.
        client.send(&address, &order, Some(&tried.group)).await?;
        if !must_move {
            return Ok(Reply::default());
        }

        let address = client.leader_address(&tried).await?;
        ask_leader(&AdminClient { address: &address, ..client }, &order, &tried).await
    })
}

async fn ask_leader(
    client: &AdminClient<'_>,
    order: &Order,
    tried: &Status,
) -> Result<Reply, CommandError> {
    let group = Some(&tried.group);
    let leader = client.fetch_status(group).await?;
    let mut text = client.send(client.address, order, group).await?;

    let runs: Vec<String> = Run::in_progress(&leader).iter().map(Run::to_string).collect();
    if !runs.is_empty() {
        text += &format!("; running: {}", runs.join(", "));
    }
    Ok(Reply { text, progressing: evidence::progressing(&leader) })
}
