//! The loops whose middle a journal has omitted.

use super::event::Event;
use super::moment::Moment;
use crate::trace::Fact;

/// The omitted part of a loop in one member's journal.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ThinnedLoop {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    pub(crate) failures: u64,
    /// Whether leaders changed in it.
    pub(crate) has_elections: bool,
    pub(crate) has_restarts: bool,
}

impl ThinnedLoop {
    pub(crate) fn of(event: &Event) -> Option<ThinnedLoop> {
        let Fact::Thinned { lasted, failures, restarts, is_steady: false, incomplete_from, .. } =
            event.record.fact
        else {
            return None;
        };
        Some(ThinnedLoop {
            from: event.at.before(lasted),
            until: event.at,
            failures,
            has_elections: incomplete_from.is_some() && incomplete_from < event.record.term,
            has_restarts: restarts > 0,
        })
    }

    /// Whether the member's state before it says nothing about the time in it.
    pub(crate) fn hides_state(&self) -> bool {
        self.has_elections || self.has_restarts
    }

    pub(crate) fn overlaps(&self, from: Moment, until: Moment) -> bool {
        self.from < until && from < self.until
    }
}
