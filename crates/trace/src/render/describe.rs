//! Describes elections and downtimes in plain text.

use super::downtime::Downtime;
use super::election::{Election, Row};
use super::group::GroupChart;
use crate::explain::{Answer, Campaign, ElectionOutcome, IncidentKind, Trigger};
use crate::{Ballot, Name, OrderBy, plain};

pub(super) fn ballot(ballot: Ballot) -> &'static str {
    match ballot {
        Ballot::PreVote => "pre-vote",
        Ballot::Vote => "vote",
    }
}

pub(super) fn answer(answer: &Answer) -> String {
    match answer {
        Answer::Granted => "granted".to_owned(),
        Answer::Late => "granted late".to_owned(),
        Answer::Uncounted => "granted, not counted".to_owned(),
        Answer::Refused(_, Some(other)) => format!("voted for {other}"),
        Answer::Refused(reason, None) => plain(reason),
        Answer::Failed(error) => plain(error),
        Answer::Unanswered => "no answer in time".to_owned(),
    }
}

/// `a: pre-vote T7 ×3`.
pub(super) fn row(row: &Row<'_>) -> String {
    let Row { round, times } = *row;
    let times = if times > 1 { format!(" ×{times}") } else { String::new() };
    format!("{}: {} T{}{times}", round.candidate, ballot(round.ballot), round.term)
}

pub(super) fn headline(election: &Election) -> String {
    let Some(won) = &election.won else { return headline_without_winner(election) };
    let name = &won.leader;
    if let Some(obstacle) = &election.obstacle {
        return format!("{obstacle}; then {name} is elected");
    }

    match election.previous.as_ref().map(|era| &era.leader) {
        Some(previous) if previous == name => format!("{name} is elected again"),
        Some(previous) if is_transfer(election, name) => format!("{previous} hands over to {name}"),
        Some(previous) => format!("{name} takes over from {previous}"),
        None => format!("{name} is elected"),
    }
}

fn headline_without_winner(election: &Election) -> String {
    let Some(incident) = &election.incident else { return "No leader is elected".to_owned() };
    let open = if election.is_open() { ", ongoing" } else { "" };
    match &incident.kind {
        IncidentKind::Change { .. } => "No new leader: the outage is ongoing".to_owned(),
        IncidentKind::Apart(member) => format!("{member} loses contact with the leader{open}"),
        IncidentKind::Member(member) if election.is_clean_stop => {
            let verb = if election.is_open() { "shuts down" } else { "restarts" };
            format!("{member} {verb}")
        }
        IncidentKind::Member(member) => format!("Incident on {member}{open}"),
    }
}

/// Whether the former leader asked `winner` for its last campaign.
fn is_transfer(election: &Election, winner: &Name) -> bool {
    let last = election.campaigns.iter().rfind(|campaign| campaign.candidate == *winner);
    let trigger = last.and_then(|campaign| campaign.trigger.as_ref());
    trigger.map(Trigger::of) == Some(Trigger::Transfer)
}

pub(super) fn title(election: &Election) -> String {
    let mut title = headline(election);
    if let Some(term) = election.term() {
        title = format!("Term {term}: {title}");
    }
    if let Some(outage) = &election.outage {
        title += &format!(", {} without a leader", outage.figure);
    }
    title
}

pub(super) fn downtime_headline(downtime: &Downtime) -> String {
    match downtime.review.as_ref().and_then(|review| review.headline.clone()) {
        Some(headline) => headline,
        None if downtime.failures > 0 => "The work fails".to_owned(),
        None => "No work runs".to_owned(),
    }
}

/// `12 failures, 11 leader changes`.
pub(super) fn downtime_summary(downtime: &Downtime) -> String {
    if let Some(jobs) = &downtime.jobs {
        return format!("only {jobs}, {}", counted(downtime.failures, "failure"));
    }

    let changes = counted(downtime.leader_changes, "leader change");
    match downtime.failures {
        0 => changes,
        failures => format!("{}, {changes}", counted(failures, "failure")),
    }
}

/// Describes a downtime in one line, with the words of its row on the page.
pub(super) fn downtime(group: &GroupChart, downtime: &Downtime) -> String {
    match group.elections.iter().find(|election| election.downtime == Some(downtime.time)) {
        Some(election) if !downtime.has_own_row => headline(election),
        _ => format!("{} ({})", downtime_headline(downtime), downtime_summary(downtime)),
    }
}

fn counted(count: usize, noun: &str) -> String {
    match count {
        0 => format!("no {noun}"),
        1 => format!("1 {noun}"),
        _ => format!("{count} {noun}s"),
    }
}

pub(super) fn trigger(code: &str) -> String {
    match code {
        "startup" => "no leader since the start".to_owned(),
        "connection_lost" => "connection to the leader lost".to_owned(),
        "manual" => "on request".to_owned(),
        other => plain(other),
    }
}

fn outcome(code: &str) -> String {
    match code {
        "not_established" => "won, but did not establish its leadership".to_owned(),
        "split_vote" => "lost in a split vote".to_owned(),
        "votes_late" => "got its votes too late".to_owned(),
        "higher_term" => "saw a higher term".to_owned(),
        "pre_vote_refused" => "was refused at the pre-vote".to_owned(),
        "quorum_unreachable" => "reached no quorum".to_owned(),
        "superseded" => "followed another leader".to_owned(),
        "cancelled" => "gave up".to_owned(),
        other => plain(other),
    }
}

/// Returns the election's trigger and each candidate's result, the winner first.
pub(super) fn summary(election: &Election) -> String {
    let mut all: Vec<&Campaign> = election.campaigns.iter().collect();
    all.order_by_key(|campaign| &campaign.candidate);

    let mut results = Vec::new();
    for own in all.chunk_by(|one, other| one.candidate == other.candidate) {
        let end = end_of(own[own.len() - 1]);
        let position = if end == Some(ElectionOutcome::Won) { 0 } else { results.len() };
        results.insert(position, candidate_result(own, end.as_ref()));
    }
    let results = results.join("; ");

    match election.campaigns.iter().find_map(|campaign| campaign.trigger.as_ref()) {
        Some(code) => format!("{}: {results}", trigger(code)),
        None => results,
    }
}

/// Returns how a campaign ended. The record of its election is enough to show a win.
fn end_of(campaign: &Campaign) -> Option<ElectionOutcome> {
    match &campaign.outcome {
        Some(code) => Some(ElectionOutcome::of(code)),
        None if campaign.elected.is_some() => Some(ElectionOutcome::Won),
        None => None,
    }
}

/// `a won with 2 of 3 votes (4 tries)`. `own` has the campaigns of one candidate, at least one.
fn candidate_result(own: &[&Campaign], end: Option<&ElectionOutcome>) -> String {
    let first = own[0];
    let last = own[own.len() - 1];
    let code = end.map_or("campaigned", ElectionOutcome::code);
    let mut text = format!("{} {}", last.candidate, outcome(code));

    if let Some(ElectionOutcome::Won | ElectionOutcome::Lost) = end
        && let Some(round) = last.rounds.last()
        && let Some(granted) = round.granted
        && let Some((_, voters)) = round.quorum
    {
        text += &format!(" with {granted} of {voters} {}s", ballot(round.ballot));
    }

    // A candidate also counts the attempts that its journal leaves out.
    let counted = last.attempt.saturating_sub(first.attempt).saturating_add(1);
    let tries = counted.max(own.len() as u64);
    if tries > 1 {
        text += &format!(" ({tries} tries)");
    }
    text
}
