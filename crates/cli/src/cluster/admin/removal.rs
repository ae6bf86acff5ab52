//! Sends a membership change to a group's leader. A leader that is to be removed hands over first.

use std::io::{self, Write};
use std::time::Duration;

use hustings::internal::Order;
use hustings::node::MembershipRefused;
use hustings::types::GroupId;
use hustings_trace::internal::printable;
use tokio::time::{Instant, sleep};

use super::{AdminClient, CommandError};

/// How long a successor may take to establish itself and to hear from the other voters.
const SETTLE_MAX: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Applies `order` to one group, and prints a handover after `prefix`. The outer error is a failed
/// write to `out`, and the inner result is the command's.
pub(super) async fn change_group(
    client: &AdminClient<'_>,
    order: &Order,
    group: Option<&GroupId>,
    prefix: &str,
    out: &mut dyn Write,
) -> io::Result<Result<String, CommandError>> {
    let status = match client.fetch_status(group).await {
        Ok(status) => status,
        Err(failure) => return Ok(Err(failure)),
    };
    let leader = match client.leader_address(&status).await {
        Ok(leader) => leader,
        Err(failure) => return Ok(Err(failure)),
    };

    // Send even the leader's own removal, so that a volatile cluster refuses it before work moves.
    let group = Some(&status.group);
    let reply = client.send(&leader, order, group).await;
    let removes_leader =
        matches!(order, Order::RemoveMember { node } if status.leader.as_ref() == Some(node));
    let needs_handover = is_refused(&reply, &[MembershipRefused::IsLeader])
        || removes_leader && is_refused(&reply, &[MembershipRefused::NotExclusive]);
    if !needs_handover {
        return Ok(reply);
    }

    let at_leader = AdminClient { address: &leader, ..*client };
    match at_leader.send(&leader, &Order::HandOverForRemoval, group).await {
        Ok(done) => writeln!(out, "{prefix}handed over, {}", printable(&done))?,
        Err(failure) => return Ok(Err(failure)),
    }
    out.flush()?;

    // The former leader knows its successor; the member that was queried first may not yet.
    let deadline = Instant::now() + SETTLE_MAX;
    loop {
        let reply = at_leader.execute(order, group).await;
        if !is_refused_as_early(&reply) || Instant::now() >= deadline {
            return Ok(reply);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Whether a leader has refused for a reason that may end moments after its election.
fn is_refused_as_early(reply: &Result<String, CommandError>) -> bool {
    use MembershipRefused::{NotExclusive, NotLeader, WouldLoseQuorum};

    is_refused(reply, &[NotLeader, NotExclusive, WouldLoseQuorum])
}

fn is_refused(reply: &Result<String, CommandError>, refusals: &[MembershipRefused]) -> bool {
    let Err(CommandError::Refused { reason, .. }) = reply else { return false };
    refusals.iter().any(|refusal| refusal.to_string() == *reason)
}
