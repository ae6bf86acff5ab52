//! `--all-groups`: applies a membership change to each group, through that group's leader.

use std::io::{self, Write};

use hustings::node::MembershipRefused;
use hustings::status::Order;
use hustings::trace::printable;
use hustings::types::GroupId;

use super::{AdminClient, CommandError};

/// Prints the reason for each group that did not change, and returns a summary: an error if any
/// group failed or none changed.
pub(super) async fn change_all(
    client: &AdminClient<'_>,
    order: &Order,
    out: &mut dyn Write,
) -> io::Result<Result<String, String>> {
    // The status of the member's default group (`None`) lists all of its groups.
    let groups = match client.fetch_status(None).await {
        Ok(status) if status.groups.is_empty() => vec![status.group],
        Ok(status) => status.groups,
        Err(failure) => return Ok(Err(failure.to_string())),
    };

    let (mut changed, mut unchanged, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for group in &groups {
        let (list, outcome) = match change_group(client, order, group, out).await? {
            Ok(_) => {
                changed.push(group.as_str());
                continue;
            }
            Err(CommandError::Refused { reason, .. }) if is_already_applied(&reason) => {
                (&mut unchanged, format!("not changed: {reason}"))
            }
            Err(failure) => (&mut failed, format!("failed: {failure}")),
        };
        list.push(group.as_str());
        writeln!(out, "{group}: {}", printable(&outcome))?;
    }

    let lists = [("changed", &changed), ("not changed", &unchanged), ("failed", &failed)];
    let lists = lists.iter().filter(|(_, groups)| !groups.is_empty());
    let summary: Vec<_> =
        lists.map(|(what, groups)| format!("{what}: {}", groups.join(", "))).collect();
    let summary = summary.join("; ");
    Ok(match (failed.is_empty(), changed.is_empty()) {
        (true, false) => Ok(summary),
        // An error, as with a single group: the member's name may be mistyped.
        (true, true) => Err(summary),
        (false, _) => {
            Err(format!("{summary}. Repeat the command to change only the remaining groups"))
        }
    })
}

/// Applies `order` to one group. A leader that is to be removed hands over first. The outer error
/// is a failed write to `out`, and the inner result is the command's.
async fn change_group(
    client: &AdminClient<'_>,
    order: &Order,
    group: &GroupId,
    out: &mut dyn Write,
) -> io::Result<Result<String, CommandError>> {
    let status = match client.fetch_status(Some(group)).await {
        Ok(status) => status,
        Err(failure) => return Ok(Err(failure)),
    };
    let leader = match client.leader_address(&status).await {
        Ok(leader) => leader,
        Err(failure) => return Ok(Err(failure)),
    };
    if !matches!(order, Order::RemoveMember { node } if status.leader.as_ref() == Some(node)) {
        return Ok(client.send(&leader, order, Some(group)).await);
    }

    // A leader without `status.work` runs release 0.1.0 (b7a8ccd), which knows only `Transfer`.
    let at_leader = AdminClient { address: &leader, ..*client };
    let hand_over = match at_leader.fetch_status(Some(group)).await {
        Ok(status) if status.work.is_some() => Order::HandOverForRemoval,
        Ok(_) => Order::Transfer { to: None },
        Err(failure) => return Ok(Err(failure)),
    };
    match client.send(&leader, &hand_over, Some(group)).await {
        Ok(done) => writeln!(out, "{group}: handed over, {}", printable(&done))?,
        Err(failure) => return Ok(Err(failure)),
    }

    // The former leader knows its successor; the member that was queried first may not yet.
    Ok(at_leader.execute(order, Some(group)).await)
}

fn is_already_applied(reason: &str) -> bool {
    let refusals = [MembershipRefused::AlreadyMember, MembershipRefused::NotAMember];
    refusals.iter().any(|refusal| refusal.to_string() == reason)
}
