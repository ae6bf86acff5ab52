//! Reconstructs each era (one leadership) from the members' records: its leader, start and end.

mod builder;
mod builders;

use std::time::Duration;

use self::builders::EraBuilders;
use super::codes::Reason;
use super::members::Members;
use super::runs::{Run, Runs};
use crate::Name;
use crate::event::Event;
use crate::moment::Moment;

/// One leadership: a term that had a leader.
#[derive(Debug, Clone)]
pub struct Era {
    /// The term.
    pub term: u64,
    /// The leader.
    pub leader: Name,
    /// The time of its election, or of the first heartbeat that a follower recorded.
    pub since: Moment,
    /// The time at which its first log entry was committed.
    pub established: Option<Moment>,
    /// The time at which all lease grants to former leaders had expired.
    pub exclusive: Option<Moment>,
    /// The time at which the work began in this term.
    pub work_began: Option<Moment>,
    /// The time at which the work ended in this term.
    pub work_ended: Option<Moment>,
    /// The time of its step-down, or else its last evidence. `None` if nothing shows an end.
    pub until: Option<Moment>,
    /// The cause of its end, as the leader recorded it: `lease_lapsed`.
    pub end: Option<Name>,
    /// The last contact that a follower had with it, for followers that lost it.
    pub last_contact: Option<Moment>,
    /// Whether the leader's own records cover this term.
    pub is_told: bool,
    /// The reason for its handover: `drain`. `None` if none is recorded.
    pub(crate) handover: Option<Reason>,
    /// `end`, parsed.
    pub(crate) step_down: Option<Reason>,
    /// That reason as a follower received it, and whether the work had stalled.
    pub(crate) received_handover: Option<(Reason, bool)>,
    pub(crate) runs: Runs,
    /// The times without records of the leader. The unchanged term shows that it led, but nothing
    /// shows its lease or its work.
    pub(crate) holes: Vec<(Moment, Moment)>,
    /// The latest time at which its work may still have run.
    pub(crate) may_work_until: Moment,
    /// Its length, as the leader recorded it at its end.
    pub(crate) lasted: Option<Duration>,
    /// Whether its election is in the records.
    pub(crate) has_beginning: bool,
    /// Whether its election is in the leader's own records.
    pub(super) has_own_beginning: bool,
    /// When and why it revoked its work's permission to act (the guard), such as `transferring`.
    pub(crate) revoked: Option<(Moment, Reason)>,
    /// The time at which the leader noticed that its lease had lapsed.
    pub(crate) lapsed: Option<Moment>,
    /// The time and cause of dropping its work, and the drain limit.
    pub(crate) dropped: Option<(Moment, Reason, Duration)>,
    /// The target and cause of its leadership transfer.
    pub(crate) transfer: Option<(Name, Option<Reason>)>,
    /// The voters whose missing acknowledgements ended it.
    pub(crate) missing: Box<[Name]>,
    /// Whether followers found the leader's process gone.
    pub(crate) is_gone: bool,
    led_until: Moment,
}

impl Era {
    fn new(term: u64, leader: &Name, since: Moment) -> Era {
        Era {
            term,
            leader: leader.clone(),
            since,
            established: None,
            exclusive: None,
            work_began: None,
            work_ended: None,
            until: None,
            end: None,
            step_down: None,
            last_contact: None,
            is_told: false,
            handover: None,
            received_handover: None,
            runs: Runs::default(),
            holes: Vec::new(),
            may_work_until: since,
            lasted: None,
            has_beginning: false,
            has_own_beginning: false,
            revoked: None,
            lapsed: None,
            dropped: None,
            transfer: None,
            missing: Box::default(),
            is_gone: false,
            led_until: since,
        }
    }

    /// Whether the leader committed an entry. Also `true` if only followers recorded this term.
    #[must_use]
    pub fn is_established(&self) -> bool {
        self.established.is_some() || !self.is_told
    }

    /// Returns the last time at which the records prove that this leader led, and no successor did.
    #[must_use]
    pub fn led_until(&self) -> Moment {
        self.led_until
    }

    /// Returns its length, if both its ends are in the records, or the leader recorded it.
    pub(crate) fn lasted(&self) -> Option<Duration> {
        match self.until {
            Some(until) if self.has_beginning => Some(until.since(self.since)),
            _ => self.lasted,
        }
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.runs.all.last().is_some_and(Run::has_failed)
    }

    /// Whether it handed over because its work failed, but the failed run is not in the records.
    pub(crate) fn hides_failure(&self) -> bool {
        self.handover == Some(Reason::Failure) && !self.has_own_beginning && !self.has_failed()
    }

    /// Whether its end was no fault, by the leader's records or by the reason that it sent.
    pub(crate) fn ended_as_planned(&self) -> bool {
        if self.end.is_none()
            && let Some((reason, _)) = &self.received_handover
        {
            return !matches!(reason, Reason::Failure | Reason::Storage | Reason::CommitStalled);
        }

        self.handover != Some(Reason::CommitStalled)
            && self.ended_voluntarily()
            && self.dropped.is_none()
            && !self.has_failed()
    }

    /// Whether the leader stepped down cleanly, without a storage or lease fault.
    pub(crate) fn ended_voluntarily(&self) -> bool {
        use Reason::{LeaseLapsed, Removed, Resigned, Shutdown, StorageStalled, Transferred};

        let is_clean = matches!(self.step_down, Some(Transferred | Resigned | Shutdown | Removed));
        let is_revoked_for_fault = matches!(self.revoked, Some((_, StorageStalled | LeaseLapsed)));
        // The guard of `hustings run` ends the command just before the lease lapses.
        let is_dropped_for_fault =
            self.dropped.as_ref().is_some_and(|(_, cause, _)| *cause != Reason::DrainLimit);

        is_clean && !is_revoked_for_fault && !is_dropped_for_fault
    }
}

/// Returns the eras in the order of their terms.
pub(crate) fn reconstruct(events: &[Event], members: &Members) -> Vec<Era> {
    let mut builders = EraBuilders::new(members);
    for event in events.iter().filter(|event| event.has_process()) {
        builders.apply(event);
    }

    let end = events.last().map(|event| event.at).unwrap_or_default();
    builders.finish(end)
}
