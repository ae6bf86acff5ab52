//! Finds incidents: leader changes, and members that lost contact, stalled or restarted.

mod member_faults;

use std::time::Duration;

use super::codes::Reason;
use super::leaderships::Leaderships;
use super::members::{CLOCK_ERROR, Members};
use crate::moment::Moment;
use crate::{Fact, Name, OrderBy};

/// A leader change or a member fault in a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incident {
    /// The kind of incident.
    pub kind: IncidentKind,
    /// The start time. For a leader change, the last evidence that the former leader led.
    pub from: Moment,
    /// The end time; `None` if it is ongoing at the end of the trace.
    pub until: Option<Moment>,
}

/// The kind of an [`Incident`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IncidentKind {
    /// A leader was lost or stepped down. The fields are indexes into [`History::eras`](crate::explain::History::eras).
    Change {
        /// The era that ended; `None` for the first leader.
        before: Option<usize>,
        /// The era that followed, if one did.
        after: Option<usize>,
    },
    /// A member lost contact with a leader that the others still followed.
    Apart(Name),
    /// A member was down, stalled or had a disk fault, and the leader stayed.
    Member(Name),
}

impl Incident {
    pub(crate) fn is_change(&self) -> bool {
        matches!(self.kind, IncidentKind::Change { .. })
    }

    /// Returns the member that it is about; `None` for a leader change.
    pub(crate) fn member(&self) -> Option<&Name> {
        match &self.kind {
            IncidentKind::Apart(member) | IncidentKind::Member(member) => Some(member),
            IncidentKind::Change { .. } => None,
        }
    }

    pub(crate) fn end(&self) -> Moment {
        self.until.unwrap_or(Moment(u64::MAX))
    }

    /// Whether a process of `node` started and crashed during it.
    pub(crate) fn has_failed_restart(&self, members: &Members, node: &Name) -> bool {
        members.former(node, self.end()).is_some_and(|it| it.first > self.from && !it.is_stopped)
    }

    /// Whether it is a leader change of which a journal has omitted records. It may stand for many.
    pub(crate) fn is_thinned(&self, members: &Members) -> bool {
        let margin = members.interval().unwrap_or_default();
        self.is_change()
            && members.hides_elections(self.from.before(margin), self.end().after(margin))
    }
}

/// Returns all incidents, and the voters that are still absent at the end, each since when.
pub(crate) fn find(known: Leaderships<'_>) -> (Vec<Incident>, Vec<(Name, Moment)>) {
    let mut found = changes(known);
    let mut of_members = member_faults::find(known);
    let ongoing = of_members.iter().filter(|it| it.until.is_none());
    let absent = ongoing.filter_map(|it| Some((it.member()?.clone(), it.from))).collect();

    let interval = known.members.interval().unwrap_or_default();
    of_members.retain(|it| {
        !is_part_of_change(it, &found, known.members, interval) && !ends_handover(known, it)
    });
    found.extend(of_members);
    found.order_by_key(|incident| incident.from);
    (found, absent)
}

/// Whether a member's incident began with one of the leader `changes`, or led to it. Its start may
/// be dated too early by the `interval` between signs of life.
fn is_part_of_change(
    incident: &Incident,
    changes: &[Incident],
    members: &Members,
    interval: Duration,
) -> bool {
    let over = changes.partition_point(|change| change.end().after(CLOCK_ERROR) < incident.from);
    let Some(change) = changes.get(over) else { return false };

    let timeout = members.timeout(incident.from);
    change.from <= incident.from.after(interval + 2 * timeout)
        && change.from <= incident.end().after(timeout)
}

/// Whether it is the exit of a leader that handed over in order to shut down. Its successor may
/// lead by then. Without the leader's own records, only an exit soon after the handover counts.
fn ends_handover(known: Leaderships<'_>, incident: &Incident) -> bool {
    let [.., former, _] = known.eras_until(incident.from) else { return false };

    let process = known.members.process(&former.leader, incident.from);
    let process = process.filter(|it| it.first <= former.led_until() && it.is_stopped);
    let is_recorded = former.handover == Some(Reason::Shutdown)
        && process.is_some_and(|it| it.last <= incident.from.after(CLOCK_ERROR))
        && !incident.has_failed_restart(known.members, &former.leader);
    let is_announced = former.end.is_none()
        && matches!(former.received_handover, Some((Reason::Shutdown, _)))
        && incident.from.since(former.led_until()) <= 2 * known.members.timeout(incident.from);

    incident.member() == Some(&former.leader) && (is_recorded || is_announced)
}

/// Returns the leader changes. Leaders that were never established are ignored.
fn changes(known: Leaderships<'_>) -> Vec<Incident> {
    let mut found = Vec::new();
    // The last established era, and the start of the time without a leader after it.
    let mut before = None;
    let first = known.events.iter().find(|event| shows_no_leader(&event.record.fact));
    let mut leaderless_since = first.map(|event| event.at);

    for (at, era) in known.eras.iter().enumerate().filter(|(_, era)| era.is_established()) {
        // A slice of the evidence may begin under a leader. No change leads up to that one.
        if let Some(from) = leaderless_since
            && (before.is_some() || from <= era.since)
        {
            found.push(Incident {
                kind: IncidentKind::Change { before, after: Some(at) },
                from: from.min(era.since),
                until: Some(era.established.unwrap_or(era.since)),
            });
        }
        before = Some(at);
        leaderless_since = era.until.is_some().then(|| era.led_until());
    }

    if let Some(from) = leaderless_since {
        let kind = IncidentKind::Change { before, after: None };
        found.push(Incident { kind, from, until: None });
    }
    found
}

/// Whether the fact shows that its member had no leader just then.
fn shows_no_leader(fact: &Fact) -> bool {
    match fact {
        Fact::Alive(sign) => sign.leader.is_none(),
        Fact::Started { .. } | Fact::ElectionStarted { .. } | Fact::Elected { .. } => true,
        _ => false,
    }
}
