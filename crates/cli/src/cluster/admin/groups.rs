//! `--all-groups`: applies a membership change to each group, through that group's leader.

use std::io::{self, Write};

use hustings::internal::Order;
use hustings::node::MembershipRefused;
use hustings_trace::internal::printable;

use super::removal::change_group;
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
        Ok(status) => status.groups,
        Err(failure) => return Ok(Err(failure.to_string())),
    };

    let (mut changed, mut unchanged, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for group in &groups {
        let prefix = format!("{group}: ");
        let (list, outcome) = match change_group(client, order, Some(group), &prefix, out).await? {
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
        writeln!(out, "{prefix}{}", printable(&outcome))?;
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

fn is_already_applied(reason: &str) -> bool {
    let refusals = [MembershipRefused::AlreadyMember, MembershipRefused::NotAMember];
    refusals.iter().any(|refusal| refusal.to_string() == reason)
}
