//! Ranks incidents, and tells a fault from a start or a contested election.

use std::time::Duration;

use crate::trace::explain::timeline::codes::Reason;
use crate::trace::explain::timeline::eras::Era;
use crate::trace::explain::timeline::history::History;
use crate::trace::explain::timeline::incident::{Incident, IncidentKind};
use crate::trace::explain::timeline::moment::Moment;

/// Within this time of the newest incident, a more significant one is preferred.
pub(crate) const RECENT: Duration = Duration::from_secs(600);

/// The time within which two incidents count as related.
pub(crate) const NEAR: Duration = Duration::from_secs(60);

impl Incident {
    /// Ranks significance, from 0 for a cold start and 1 for a planned change to 4 for an outage.
    pub(crate) fn weight(&self, history: &History) -> u8 {
        let is_planned = |era: &Era| {
            // A leader also steps down cleanly when a copy of its data directory has started.
            let process = history.members.process(&era.leader, era.since);
            era.ended_as_planned() && !process.is_some_and(|it| it.is_outlived && it.is_duplicate)
        };
        match &self.kind {
            IncidentKind::Change { after: None, .. } if !history.is_stopped() => 4,
            IncidentKind::Change { .. } if self.is_start(history) => 0,
            IncidentKind::Change { before: Some(at), .. } if is_planned(&history.eras()[*at]) => 1,
            IncidentKind::Change { .. } if self.is_runoff(history) => 1,
            IncidentKind::Change { .. } | IncidentKind::Apart(_) => 3,
            IncidentKind::Member(node) => match history.members.process_at(node, self.from) {
                _ if self.until.is_none() && !history.is_stopped() => 3,
                (Some(process), next) if process.is_stopped && process.last <= self.end() => {
                    1 + u8::from(next.is_some_and(|next| next.has_lost_disk))
                }
                _ => 2,
            },
        }
    }

    /// Whether no leader had settled before it. At a cold start, a candidate for a higher term can
    /// depose the first leader at once.
    pub(crate) fn is_start(&self, history: &History) -> bool {
        let IncidentKind::Change { before, .. } = self.kind else { return false };
        let is_contested = |era: &Era| {
            let process = history.members.process(&era.leader, era.since);
            era.step_down == Some(Reason::HigherTerm)
                && era.led_until().since(era.since) < history.members.timeout(era.since) / 2
                && process.is_some_and(|process| process.has_start)
        };
        let earlier = &history.eras()[..before.map_or(0, |at| at + 1)];
        earlier.iter().all(|era| !era.is_established() || is_contested(era))
    }

    /// Whether this only completes the previous election: a rival's higher term deposed the winner
    /// at once, and the next leader followed just as quickly.
    pub(crate) fn is_runoff(&self, history: &History) -> bool {
        let IncidentKind::Change { before: Some(before), .. } = self.kind else { return false };
        let era = &history.eras()[before];
        era.has_beginning
            && era.step_down == Some(Reason::HigherTerm)
            && self.end().since(era.since) < history.members.timeout(era.since) / 2
    }
}

/// Returns the default incident: an ongoing outage, or else the most significant recent one.
pub(crate) fn newest(history: &History) -> Option<usize> {
    let newest = history.incidents().last()?.from;
    let all = history.incidents().iter().enumerate();
    let is_outage =
        |incident: &Incident| matches!(incident.kind, IncidentKind::Change { after: None, .. });
    let recent =
        all.filter(|(_, incident)| newest.since(incident.from) <= RECENT || is_outage(incident));
    // Prefer a leader change to the member faults that closely follow it.
    let rank = |(_, incident): &(usize, &Incident)| {
        (incident.weight(history), incident.from.after(NEAR * u32::from(incident.is_change())))
    };
    recent.max_by_key(rank).map(|(at, _)| at)
}

pub(crate) fn nearest(history: &History, at: Moment) -> Option<(usize, Duration)> {
    let distance = |incident: &Incident| incident.from.since(at).max(at.since(incident.end()));
    let incidents = history.incidents();
    let next = incidents.partition_point(|incident| incident.from <= at);
    let near = incidents.iter().enumerate().take(next + 1).skip(next.saturating_sub(64));
    // A member that is down for good does not hide what happens meanwhile.
    let rank = |(place, incident): &(usize, &Incident)| {
        (distance(incident), !incident.is_change(), std::cmp::Reverse(*place))
    };
    near.min_by_key(rank).map(|(place, incident)| (place, distance(incident)))
}
