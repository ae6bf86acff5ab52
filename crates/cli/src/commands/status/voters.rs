//! The lines of `hustings status` about the voters and their links.

use hustings::status::WorkCode;
use hustings_trace::internal::judge::{Seat, Voters};
use hustings_trace::internal::printable;

use crate::cluster::health::Health;
use crate::cluster::survey::Group;
use crate::terminal::text::{grouped, listed};

/// Returns `Voters: 3, needed 2, spare 1`, a sentence if no voter or no worker is spare, and the broken links.
pub(super) fn describe(group: &Group, health: &Health) -> Vec<String> {
    // A member whose driver does not answer lists no members.
    if group.statuses.values().all(|status| status.members.is_empty()) {
        return Vec::new();
    }

    let voters = &health.judgement.voters;
    if (voters.count, voters.able) == (1, 1) {
        let sentence = "The work stops if this voter stops. It takes three to outlast that.";
        return vec![format!("Voters: 1. {sentence}")];
    }
    if group.is_single() {
        return vec!["Voters: 1. This voter cannot vote now.".to_owned()];
    }

    let mut counts = format!("Voters: {}, needed {}", voters.count, voters.needed);
    if let Some(spare) = voters.spare {
        counts += &format!(", spare {spare}");
    }
    let sentences = no_standby(group).into_iter().chain(shortage(voters));
    [counts].into_iter().chain(sentences).chain(broken_links(group, health)).collect()
}

fn shortage(voters: &Voters) -> Option<String> {
    if !voters.unknown.is_empty() {
        let unknown = listed(&voters.unknown);
        return Some(format!(
            "The count leaves out {unknown}, whose state is not known from here."
        ));
    }
    if voters.able < voters.needed {
        return Some("Too few voters answer and can vote to elect a leader.".to_owned());
    }

    let consequence = match voters.spare? {
        1.. => return None,
        _ if voters.lacks_successor => {
            "if the leader stops, no successor is connected to a majority"
        }
        _ if voters.count < 3 => "the work stops if one stops. It takes three to outlast that",
        _ => "the work stops if one more stops",
    };
    Some(format!("No voter is spare: {consequence}."))
}

/// Lists the lost connections between voters that both run, in one line for each error.
fn broken_links(group: &Group, health: &Health) -> Vec<String> {
    let mut broken = Vec::new();
    for status in group.statuses.values().filter(|it| is_running_voter(health, it.node.as_str())) {
        for peer in status.members.iter().filter(|it| is_running_voter(health, it.node.as_str())) {
            if let Some(error) = &peer.connection_error {
                broken.push((printable(error), format!("from {} to {}", status.node, peer.node)));
            }
        }
    }

    let line = |(error, links): (_, Vec<String>)| {
        let noun = if links.len() == 1 { "link" } else { "links" };
        format!("Broken {noun} {}: {error}", listed(&links))
    };
    grouped(broken).into_iter().map(line).collect()
}

fn is_running_voter(health: &Health, node: &str) -> bool {
    health.runs(node) && health.state.members[node].seat == Seat::Voter
}

/// Returns a warning if one member runs work and all others report that no work waits there.
fn no_standby(group: &Group) -> Option<String> {
    let states =
        group.statuses.values().map(|it| Some((&it.node, it.work.as_ref()?.state.known()?)));
    let states: Vec<_> = states.collect::<Option<_>>()?;
    let (idle, busy): (Vec<_>, Vec<_>) = states.into_iter().partition(|it| it.1 == WorkCode::Idle);
    let [(node, WorkCode::Running)] = busy[..] else { return None };
    let all_replied = group.statuses.len() == group.members().len();
    (all_replied && !idle.is_empty())
        .then(|| format!("No other member waits to run the work: it will stop if {node} does."))
}
