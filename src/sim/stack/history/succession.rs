//! Checks that a leader's permissions have ended when its successor begins: E14, E15 and E16 of
//! `src/properties.md`.

use std::collections::BTreeMap;

use crate::raft::types::Time;
use crate::sim::check::{CheckResult, hold};

/// The code that has read a `valid_until`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in super::super) struct Holder {
    pub(in super::super) at: usize,
    pub(in super::super) fence: u64,
    /// The number of its request in its process; `None` for the work.
    pub(in super::super) request: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Succession {
    /// The highest fence under which anything exclusive has happened.
    newest: u64,
    /// The latest `valid_until` of each holder, in true time.
    deadlines: BTreeMap<Holder, Time>,
}

impl Succession {
    /// Records that a member is exclusive. E15: every deadline of a former leader has passed.
    pub(super) fn lead(&mut self, now: Time, at: usize, fence: u64) -> CheckResult {
        self.newest = self.newest.max(fence);
        self.deadlines.retain(|_, until| now < *until);

        let former = self.deadlines.iter().find(|(holder, _)| holder.fence < fence);
        let Some((holder, until)) = former else { return Ok(()) };
        let early = until.since(now);
        let text = format!(
            "member {at} is exclusive with fence {fence}, {early:?} before the valid_until of {holder:?}"
        );
        Err(("E15", text))
    }

    /// E14: a member admits no request once a successor has begun, or has admitted one.
    pub(super) fn admit(&mut self, now: Time, at: usize, fence: u64) -> CheckResult {
        let newest = self.newest;
        hold!(
            fence >= newest,
            "E14",
            "member {at} admits a request with fence {fence} after {newest} was exclusive"
        );
        self.lead(now, at, fence)
    }

    /// E16: no successor has begun while `lease_lost` is pending.
    pub(super) fn answer(&self, at: usize, fence: u64) -> CheckResult {
        let newest = self.newest;
        hold!(
            fence >= newest,
            "E16",
            "member {at} still waits in lease_lost of fence {fence} after {newest} was exclusive"
        );
        Ok(())
    }

    pub(super) fn add_deadline(&mut self, holder: Holder, until: Time) {
        let latest = self.deadlines.entry(holder).or_default();
        *latest = until.max(*latest);
    }

    /// Forgets the deadline of code that has ended by itself. That of code which the library has
    /// dropped stays, because its call may still be under way.
    pub(super) fn release(&mut self, holder: Holder) {
        self.deadlines.remove(&holder);
    }

    /// Forgets all deadlines: the grants behind them may no longer be those of a quorum.
    pub(super) fn change_voters(&mut self) {
        self.deadlines.clear();
    }

    pub(super) fn release_member(&mut self, at: usize) {
        self.deadlines.retain(|holder, _| holder.at != at);
    }
}
