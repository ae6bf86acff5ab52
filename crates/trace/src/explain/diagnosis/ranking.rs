//! Ranks incidents, and tells a fault from a start or a contested election. An era is a leadership.

use std::time::Duration;

use crate::Fact;
use crate::explain::timeline::{Era, History, Incident, IncidentKind, JobOutcome, Reason};

/// Whoever asks this soon after a fault was probably alerted to it.
pub(crate) const JUST_NOW: Duration = Duration::from_mins(15);
/// The time within which two incidents count as related.
pub(crate) const NEAR: Duration = Duration::from_mins(1);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// A first election, or one that only completes the election before it.
    #[default]
    Start,
    Planned,
    /// A fault of a follower that is over.
    MemberFault,
    /// A lost leader, lost work, a run that was cut off, or a member that is still missing.
    Fault,
    /// An outage that is not over.
    Ongoing,
}

impl Incident {
    /// Rates a leader change by how the former leadership ended, and a member's incident by whether
    /// it is over and was a clean restart.
    pub(crate) fn severity(&self, history: &History) -> Severity {
        let is_planned = |era: &Era| {
            // A leader also steps down cleanly when a second process starts from a copy of its data
            // directory. That is a fault.
            let process = history.members.process(&era.leader, era.since);
            era.ended_as_planned()
                && !process.is_some_and(|it| {
                    (it.is_outlived && it.is_duplicate)
                        || (it.has_failed() && it.last.since(era.led_until()) < NEAR)
                })
        };

        match &self.kind {
            IncidentKind::Change { after: None, .. } if !history.is_stopped() => Severity::Ongoing,
            IncidentKind::Change { .. } if self.is_start(history) => Severity::Start,
            IncidentKind::Change { before: Some(at), .. } if is_planned(&history.eras()[*at]) => {
                if self.has_cut_off_run(history) {
                    Severity::Fault
                } else {
                    Severity::Planned
                }
            }
            IncidentKind::Change { .. } if self.is_runoff(history) => Severity::Start,
            IncidentKind::Change { .. } | IncidentKind::Apart(_) => Severity::Fault,
            IncidentKind::Member(node) => match history.members.process_at(node, self.from) {
                _ if self.until.is_none() && !history.is_stopped() => Severity::Fault,
                // The member shut down cleanly. `next` is the process that followed.
                (Some(process), next) if process.is_stopped && process.last <= self.end() => {
                    let is_faulty = process.has_failed()
                        || self.has_failed_restart(&history.members, node)
                        || next.is_some_and(|next| next.has_lost_disk);
                    if is_faulty { Severity::MemberFault } else { Severity::Planned }
                }
                // Without the member's records, a fault that is over looks like a clean restart.
                // It counts only while it may be what the operator was alerted to.
                (None, None) if history.span().1.since(self.end()) > JUST_NOW => Severity::Planned,
                _ => Severity::MemberFault,
            },
        }
    }

    /// Whether no leader had settled before it. At a cold start, a candidate for a higher term can
    /// depose the first leader at once.
    pub(crate) fn is_start(&self, history: &History) -> bool {
        let IncidentKind::Change { before, .. } = self.kind else { return false };
        // Deposed within half an election timeout. The process's start must be recorded too, or the
        // evidence may merely begin at the end of a long leadership.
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
        // `era.since` is the time of the election only if that is recorded.
        era.has_beginning
            && era.step_down == Some(Reason::HigherTerm)
            && self.end().since(era.since) < history.members.timeout(era.since) / 2
    }

    /// Whether this leader change interrupted a scheduled run that has to begin again. A run
    /// that gave up instead is lost, and that is a fault of its own.
    ///
    /// The leader records the attempt with its duration. If it cannot commit that any more, the
    /// next leader that runs the jobs finds the attempt, and records it without one.
    pub(super) fn has_cut_off_run(&self, history: &History) -> bool {
        let IncidentKind::Change { before: Some(at), .. } = self.kind else { return false };
        let has_recorded = |era: &Era, is_own: bool| {
            let first = history.events.partition_point(|event| event.at < era.since);
            let events = history.events[first..].iter().take_while(|it| it.at <= era.led_until());
            let mut own = events.filter(|event| *event.node() == era.leader);
            era.runs.has_cut_off_run
                && own.any(|event| {
                    let Fact::JobAttempt(attempt) = &event.record.fact else { return false };
                    attempt.ending() == JobOutcome::PlannedStop
                        && attempt.due.is_some()
                        && attempt.ran.is_some() == is_own
                        && !attempt.gave_up
                })
        };

        let era = &history.eras()[at];
        let has_work = |era: &&Era| !era.runs.all.is_empty();
        let next =
            Some(era).filter(has_work).and_then(|_| history.eras()[at + 1..].iter().find(has_work));
        has_recorded(era, true) || next.is_some_and(|next| has_recorded(next, false))
    }
}
