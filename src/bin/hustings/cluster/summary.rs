//! The words for a group that `status`, `watch` and its screen share.

pub(crate) mod jobs;
pub(crate) mod partial;
pub(crate) mod work;

use hustings::status::ElectionStatus;
use hustings::trace::printable;

use super::health::partial::sources;
use super::health::several_leaders;
use super::survey::{Group, format_age};

/// Says in one line who leads, and how the work and the jobs are doing.
pub(crate) fn headline(group: &Group) -> String {
    if let Some(several) = several_leaders(group) {
        return several;
    }
    let Some((leader, term)) = group.leader() else { return "no leader".to_owned() };
    let mut line = format!("{leader} leads term {term}");
    match group.statuses.get(leader) {
        Some(status) => {
            if let Some(ms) = status.leader_ms {
                line += &format!(" for {}", format_age(ms));
            }
            line += &format!(", {}", work::headline(group, status));
        }
        None if group.partial.is_some() => {
            line += &format!(", as seen by {}", sources(group));
        }
        None => line += " according to other members, but does not answer",
    }

    let advertised = group.reporter().and_then(|status| status.advertised.as_deref());
    line += &advertised.map(|text| format!(", at {}", printable(text))).unwrap_or_default();
    line + &group.reporter().map(jobs::headline).unwrap_or_default()
}

/// Summarizes the leader's own election, or else the newest one. A single member's election says
/// nothing that the headline does not.
pub(crate) fn last_election(group: &Group) -> Option<String> {
    let status = group.reporter().filter(|_| !group.is_single())?;
    let own = status.elections.iter().rev().find(|election| election.candidate == status.node);
    let election = own.or(status.elections.last())?;
    let sentence = printable(election.told.lines().next()?);
    Some(format!("{sentence}, {} ago", format_age(election.ago_ms)))
}

/// Returns the first line of an election's description. That line is about the former leader and
/// the voters' replies, and a single member has neither.
pub(crate) fn election_summary(group: &Group, election: &ElectionStatus) -> String {
    match group.is_single() {
        true => format!("election T{}", election.term),
        false => election.told.lines().next().unwrap_or_default().to_owned(),
    }
}
