//! Where the time without a leader went.

use std::time::Duration;

use super::campaign::campaigns;
use super::history::History;
use super::incident::Incident;
use super::moment::Moment;
use super::scene::Scene;
use super::{Fact, Name};

pub(super) const FORMER_LEASE: &str = "former lease";

/// The parts of the time without a leader, in their order.
pub(in crate::trace) fn phases(
    history: &History,
    incident: &Incident,
) -> Vec<(&'static str, Duration)> {
    let scene = Scene::new(history, incident);
    let Some(era) = scene.after else { return Vec::new() };
    let campaigns = campaigns(scene.events);
    let Some(first) = campaigns.first() else { return Vec::new() };
    let own = campaigns.iter().rev().filter(|own| *own.candidate == era.leader);
    let mut own = own.filter(|own| own.at <= era.since);
    let Some(winner) = own.next() else { return Vec::new() };
    let voted_from = winner.pre_voted.unwrap_or(winner.at);
    let voting = era.since.since(voted_from);
    let disk = disk(history, winner.candidate, voted_from, era.since).min(voting);
    let established = era.established.unwrap_or(era.since);
    let phases = [
        ("detection", first.at.since(incident.from)),
        ("failed elections", winner.at.since(first.at)),
        ("pre-vote", voted_from.since(winner.at)),
        ("votes on disk", disk),
        ("votes under way", voting.saturating_sub(disk)),
        ("establishment", established.since(era.since)),
        (FORMER_LEASE, era.exclusive.map_or(Duration::ZERO, |at| at.since(established))),
    ];
    phases.into_iter().filter(|(_, took)| !took.is_zero()).collect()
}

/// The longest write that the decisive votes waited for.
fn disk(history: &History, winner: &Name, from: Moment, until: Moment) -> Duration {
    let events = history.during(from, until).iter();
    let took = events.filter(|event| event.node() == winner).filter_map(|event| {
        match &event.record.fact {
            Fact::PersistEnded { took, .. } => Some(*took),
            Fact::VoteCounted { peer_took, granted: true, .. } => *peer_took,
            _ => None,
        }
    });
    took.max().unwrap_or_default()
}
