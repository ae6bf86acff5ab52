//! Ranks incidents, and tells a fault from a start or a contested election. An era is a leadership.

use std::time::Duration;

use crate::explain::timeline::{Era, History, Incident, IncidentKind, JobOutcome, Reason};
use crate::{Fact, JobAttempt, Name};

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
        match &self.kind {
            IncidentKind::Change { after: None, .. } if !history.is_stopped() => Severity::Ongoing,
            IncidentKind::Change { before, .. } => {
                self.severity_of_change(history, before.map(|at| &history.eras()[at]))
            }
            IncidentKind::Member(node) => self.severity_for_member(history, node),
            IncidentKind::Apart(_) => Severity::Fault,
        }
    }

    fn severity_of_change(&self, history: &History, before: Option<&Era>) -> Severity {
        if self.is_start(history) {
            return Severity::Start;
        }
        if before.is_some_and(|era| has_planned_end(history, era)) {
            return if self.has_cut_off_run(history) { Severity::Fault } else { Severity::Planned };
        }
        if self.is_runoff(history) { Severity::Start } else { Severity::Fault }
    }

    fn severity_for_member(&self, history: &History, node: &Name) -> Severity {
        if self.until.is_none() && !history.is_stopped() {
            return Severity::Fault;
        }

        match history.members.process_at(node, self.from) {
            // The member shut down cleanly. `next` is the process that followed.
            (Some(process), next) if process.is_stopped && process.last <= self.end() => {
                let is_faulty = process.has_failed()
                    || self.has_failed_restart(&history.members, node)
                    || next.is_some_and(|next| next.has_lost_disk);
                if is_faulty { Severity::MemberFault } else { Severity::Planned }
            }
            // Without the member's records, a fault that is over looks like a clean restart. It
            // counts only while it may be what the operator was alerted to.
            (None, None) if history.span().1.since(self.end()) > JUST_NOW => Severity::Planned,
            _ => Severity::MemberFault,
        }
    }

    /// Whether no leader had settled before it. At a cold start, a candidate for a higher term can
    /// depose the first leader at once.
    pub(crate) fn is_start(&self, history: &History) -> bool {
        let IncidentKind::Change { before, .. } = self.kind else { return false };
        let earlier = &history.eras()[..before.map_or(0, |at| at + 1)];
        earlier.iter().all(|era| !era.is_established() || is_deposed_at_start(history, era))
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
        let era = &history.eras()[at];
        if cut_off_attempts(history, era).any(|attempt| attempt.ran.is_some()) {
            return true;
        }
        if era.runs.all.is_empty() {
            return false;
        }

        let next = history.eras()[at + 1..].iter().find(|next| !next.runs.all.is_empty());
        next.is_some_and(|next| cut_off_attempts(history, next).any(|it| it.ran.is_none()))
    }
}

fn has_planned_end(history: &History, era: &Era) -> bool {
    if !era.ended_as_planned() {
        return false;
    }
    let Some(process) = history.members.process(&era.leader, era.since) else { return true };

    // A leader also steps down cleanly when a second process starts from a copy of its data
    // directory, or when it stops for an error. Both are faults.
    let is_copied = process.is_outlived && process.is_duplicate;
    let has_failed = process.has_failed() && process.last.since(era.led_until()) < NEAR;
    !is_copied && !has_failed
}

/// Whether the leader was deposed within half an election timeout. Its process's start must be
/// recorded too, or the evidence may merely begin at the end of a long leadership.
fn is_deposed_at_start(history: &History, era: &Era) -> bool {
    let process = history.members.process(&era.leader, era.since);
    era.step_down == Some(Reason::HigherTerm)
        && era.led_until().since(era.since) < history.members.timeout(era.since) / 2
        && process.is_some_and(|process| process.has_start)
}

/// Returns the attempts that the leader of `era` recorded as cut off by a planned stop, for
/// scheduled runs that have not given up.
fn cut_off_attempts<'h>(
    history: &'h History,
    era: &'h Era,
) -> impl Iterator<Item = &'h JobAttempt> {
    // Most leaderships have none, so their events are not read.
    let events: &[_] = if era.runs.has_cut_off_run {
        &history.events[history.events.partition_point(|event| event.at < era.since)..]
    } else {
        &[]
    };

    let during = events.iter().take_while(|event| event.at <= era.led_until());
    during.filter(|event| *event.node() == era.leader).filter_map(|event| {
        let Fact::JobAttempt(attempt) = &event.record.fact else { return None };
        let attempt: &JobAttempt = attempt;
        let is_cut_off = attempt.ending() == JobOutcome::PlannedStop;
        (is_cut_off && attempt.due.is_some() && !attempt.gave_up).then_some(attempt)
    })
}
