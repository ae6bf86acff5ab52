//! Splits a leader change into phases, from detecting the loss until the new leader is exclusive.

use std::time::Duration;

use super::campaign::campaigns;
use super::codes::Trigger;
use super::history::History;
use super::incident::{Incident, IncidentKind};
use super::intervals::{Interval, IntervalKind};
use crate::event::Event;
use crate::moment::Moment;
use crate::{Ballot, Fact, Name};

/// The time until the first election began, except for any wait for `tolerate_pauses`.
pub(crate) const DETECTION: &str = "detection";
pub(crate) const TOLERATE_PAUSES: &str = "tolerate_pauses";
pub(crate) const VOTES_ON_DISK: &str = "votes on disk";
/// The time from the new leader's election until a majority had confirmed it.
pub(crate) const ESTABLISHMENT: &str = "establishment";
pub(crate) const FORMER_LEASE: &str = "former lease";

/// Two records of one instant may differ by less than this, after rounding and clock correction.
const TIME_ERROR: Duration = Duration::from_millis(1);
/// A shorter phase is negligible.
const PHASE_MIN: Duration = Duration::from_micros(5);

/// Returns each phase's name and length, in order, without negligible ones. Unobserved time is a
/// phase of its own, and is deducted from those up to the establishment. Empty unless `incident`
/// ends with a new leader whose campaign is recorded.
pub(crate) fn phases(history: &History, incident: &Incident) -> Vec<(&'static str, Duration)> {
    let IncidentKind::Change { after: Some(after), .. } = incident.kind else { return Vec::new() };
    let era = &history.eras()[after];
    let established = era.established.unwrap_or(era.since);
    let campaigns = campaigns(history.during(incident.from, era.since));
    let Some(winner) = campaigns.iter().rfind(|own| own.candidate == era.leader) else {
        return Vec::new();
    };

    // The boundaries: anyone's first campaign, the winner's last, and its request for votes.
    let first = campaigns[0].at.max(incident.from);
    let campaigned = winner.at.max(first);
    let vote = winner.rounds.iter().find(|round| round.ballot == Ballot::Vote);
    let voted = vote.map_or(campaigned, |round| round.at.max(campaigned));

    let intervals = history.intervals();
    let earlier = intervals.partition_point(|one| one.until <= incident.from);
    let time = Observation { intervals: &intervals[earlier..] };

    // The member that first ends its wait for `tolerate_pauses` sets the pace.
    let tolerated = history.during(incident.from, first).iter().find_map(|loss| {
        let since = tolerated_since(history, loss)?;
        Some(time.observed(since.max(incident.from), loss.at))
    });
    let tolerated = tolerated.unwrap_or_default();

    let voting = time.observed(voted, era.since);
    let disk = disk_wait(history, &era.leader, voted, era.since).min(voting);
    let phases = [
        ("unobserved", time.unobserved(incident.from, established)),
        (DETECTION, time.observed(incident.from, first).saturating_sub(tolerated)),
        (TOLERATE_PAUSES, tolerated),
        ("failed elections", time.observed(first, campaigned)),
        ("pre-vote", time.observed(campaigned, voted)),
        (VOTES_ON_DISK, disk),
        ("votes under way", voting - disk),
        (ESTABLISHMENT, time.observed(era.since, established)),
        (FORMER_LEASE, era.exclusive.map_or(Duration::ZERO, |at| at.since(established))),
    ];
    phases.into_iter().filter(|(_, took)| *took >= PHASE_MIN).collect()
}

/// Measures how much of a time in a leader change the members observed.
struct Observation<'h> {
    /// The intervals from the start of the change on.
    intervals: &'h [Interval],
}

impl Observation<'_> {
    fn observed(&self, from: Moment, until: Moment) -> Duration {
        until.since(from) - self.unobserved(from, until)
    }

    fn unobserved(&self, from: Moment, until: Moment) -> Duration {
        self.intervals
            .iter()
            .take_while(|one| one.from < until)
            .filter(|one| one.kind == IntervalKind::Unobserved)
            .map(|one| one.until.min(until).since(one.from.max(from)))
            .sum()
    }
}

/// Returns when a member found the crash that it acts on in `loss`. `None` unless its records show
/// that it waited in between, which it does only for `tolerate_pauses`.
pub(crate) fn tolerated_since(history: &History, loss: &Event) -> Option<Moment> {
    let Fact::LeaderLost { contact_age, cause, .. } = &loss.record.fact else { return None };
    if Trigger::of(cause) != Trigger::ConnectionLost {
        return None;
    }

    // A heartbeat disproves earlier evidence, and a stall of the member itself is no such wait.
    let since_contact = history.during(loss.at.before(*contact_age).before(TIME_ERROR), loss.at);
    let own = since_contact.iter().rev().filter(|event| event.record.who == loss.record.who);
    let mut running = own.take_while(|event| !matches!(event.record.fact, Fact::Paused { .. }));
    let found = running.find(|event| event.record.fact.is_crash_evidence())?;
    (loss.at.since(found.at) >= TIME_ERROR).then_some(found.at)
}

/// The longest time that the winner, or a voter that granted its vote, waited for its disk. The
/// voter's processing time in its reply (`peer_took`) counts as such a wait.
fn disk_wait(history: &History, winner: &Name, from: Moment, until: Moment) -> Duration {
    let events = history.during(from, until);
    let mut writers = vec![winner];
    let mut longest = Duration::ZERO;
    for event in events.iter().filter(|event| event.node() == winner) {
        if let Fact::VoteCounted { ballot: Ballot::Vote, voter, peer_took, granted: true, .. } =
            &event.record.fact
        {
            writers.push(voter);
            longest = longest.max(peer_took.unwrap_or_default());
        }
    }

    // A slow voter is asked more than once, and its reply times only the last request.
    for writer in writers {
        let own = events.iter().filter(|event| event.node() == writer);
        let writes = own.filter_map(|event| match event.record.fact {
            Fact::PersistEnded { took, .. } => Some(took),
            _ => None,
        });
        longest = longest.max(writes.sum());
    }
    longest
}
