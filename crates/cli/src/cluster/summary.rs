//! The words for a group that `status`, `watch` and its screen share.

pub(crate) mod jobs;
pub(crate) mod partial;
pub(crate) mod problems;
pub(crate) mod requests;
pub(crate) mod work;

use hustings::status::ElectionStatus;
use hustings_trace::internal::printable;

use super::health::contact::sources;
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
    let sentence = election_summary(group, election);
    Some(format!("{}, {} ago", printable(&sentence), format_age(election.ago_ms)))
}

/// Returns the first line of an election's description. That line is about the former leader and
/// the voters' replies, and a single member has neither.
pub(crate) fn election_summary(group: &Group, election: &ElectionStatus) -> String {
    if group.is_single() {
        return format!("election T{}", election.term);
    }

    rounded(election.told.lines().next().unwrap_or_default())
}

/// Rounds each duration such as `2483.063ms` in a member's text. Columns stay aligned.
pub(crate) fn rounded(text: &str) -> String {
    let is_boundary = |c: char| !c.is_alphanumeric() && !"._-".contains(c);
    let (mut result, mut rest) = (String::new(), text);
    for part in text.split_inclusive(is_boundary) {
        let word = part.trim_end_matches(is_boundary);
        let number = word.strip_suffix("ms").filter(|number| number.contains('.'));
        let short = match number.and_then(|number| number.parse::<f64>().ok()) {
            Some(ms @ 0.0..9.95) => format!("{ms:.1}ms"),
            Some(ms @ 9.95..999.5) => format!("{ms:.0}ms"),
            Some(ms @ 999.5..) => format!("{:.1}s", ms / 1_000.0),
            _ => word.to_owned(),
        };

        let width = if rest[word.len()..].starts_with("  ") { word.chars().count() } else { 0 };
        result += &format!("{short:width$}{}", &part[word.len()..]);
        rest = &rest[part.len()..];
    }
    result
}
