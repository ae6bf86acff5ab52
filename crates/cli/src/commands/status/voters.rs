//! The lines of `hustings status` about the voters and their links.

use hustings_trace::internal::printable;

use crate::cluster::health::partial::Contact;
use crate::cluster::health::voters::{
    contact, counts_for_quorum, lacks_successor, link_error, spare, voters,
};
use crate::cluster::survey::Group;
use crate::terminal::text::{grouped, listed};

/// Returns `Voters: 3, needed 2, spare 1`, a sentence if no voter or no worker is spare, and the broken links.
pub(super) fn describe(group: &Group) -> Vec<String> {
    let voters = voters(group);
    if voters.is_empty() {
        return Vec::new();
    }

    let running = Vec::from_iter(voters.iter().copied().filter(|it| counts_for_quorum(group, it)));
    if voters.len() == 1 && running.len() == 1 {
        let sentence = "The work stops if this voter stops. It takes three to outlast that.";
        return vec![format!("Voters: 1. {sentence}")];
    }
    if group.is_single() {
        return vec!["Voters: 1. This voter cannot vote now.".to_owned()];
    }

    let needed = voters.len() / 2 + 1;
    let lacks_successor = lacks_successor(group);
    let spare = if lacks_successor { 0 } else { spare(group, &running, needed) };
    let mut counts = format!("Voters: {}, needed {needed}", voters.len());
    if group.leader().is_some() {
        counts += &format!(", spare {spare}");
    }

    let unknown = voters.iter().filter(|node| contact(group, node) == Contact::Unknown);
    let unknown = listed(&Vec::from_iter(unknown.map(|node| node.as_str())));
    let sentence = if !unknown.is_empty() {
        Some(format!("The count leaves out {unknown}, whose state is not known from here."))
    } else if running.len() < needed {
        Some("Too few voters answer and can vote to elect a leader.".to_owned())
    } else if spare > 0 || group.leader().is_none() {
        None
    } else if lacks_successor {
        let text =
            "No voter is spare: if the leader stops, no successor is connected to a majority.";
        Some(text.to_owned())
    } else if voters.len() < 3 {
        let text =
            "No voter is spare: the work stops if one stops. It takes three to outlast that.";
        Some(text.to_owned())
    } else {
        Some("No voter is spare: the work stops if one more stops.".to_owned())
    };
    let sentences = no_standby(group).into_iter().chain(sentence);
    [counts].into_iter().chain(sentences).chain(broken_links(group)).collect()
}

/// Lists the lost connections between voters that both run, in one line for each error.
fn broken_links(group: &Group) -> Vec<String> {
    let mut running = voters(group);
    running.retain(|node| contact(group, node) == Contact::Recent);

    let links = running.iter().flat_map(|from| running.iter().map(move |to| (from, to)));
    let broken = links.filter_map(|(from, to)| {
        Some((printable(link_error(group, from, to)?), format!("from {from} to {to}")))
    });
    let line = |(error, links): (_, Vec<String>)| {
        let noun = if links.len() == 1 { "link" } else { "links" };
        format!("Broken {noun} {}: {error}", listed(&links))
    };
    grouped(broken).into_iter().map(line).collect()
}

/// Returns a warning if one member runs work and all others report that no work waits there.
fn no_standby(group: &Group) -> Option<String> {
    let states =
        group.statuses.values().map(|it| Some((&it.node, it.work.as_ref()?.state.as_str())));
    let states: Vec<_> = states.collect::<Option<_>>()?;
    let (idle, busy): (Vec<_>, Vec<_>) = states.into_iter().partition(|it| it.1 == "idle");
    let [(node, "running")] = busy[..] else { return None };
    let all_replied = group.statuses.len() == group.members().len();
    (all_replied && !idle.is_empty())
        .then(|| format!("No other member waits to run the work: it will stop if {node} does."))
}
