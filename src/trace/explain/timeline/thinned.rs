//! The loops whose middle a journal has omitted.

use super::event::Event;
use super::moment::Moment;
use crate::trace::{Fact, Progress};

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

/// Cuts the thinned ranges that cross an edge of a window. Nothing changed in a steady range, so the
/// sign of life that closes it also stands for those at the edge.
pub(crate) fn cut_ranges(events: &mut Vec<Event>, since: Option<Moment>, until: Option<Moment>) {
    for at in 0..events.len() {
        let Fact::Thinned { lasted, is_steady, .. } = events[at].record.fact else { continue };
        let whole = [events[at].at.before(lasted), events[at].at];
        let part =
            [whole[0].max(since.unwrap_or(whole[0])), whole[1].min(until.unwrap_or(whole[1]))];
        if part == whole || part[0] >= part[1] {
            continue;
        }

        let marker = &mut events[at];
        marker.at = part[1];
        if let Fact::Thinned { lasted, .. } = &mut marker.record.fact {
            *lasted = part[1].since(part[0]);
        }

        let who = &events[at].record.who;
        let closing = events[at..]
            .iter()
            .find(|it| it.record.who == *who && matches!(it.record.fact, Fact::Alive(_)));
        let Some(mut record) = closing.map(|event| event.record.clone()) else { continue };
        if let Fact::Alive(sign) = &mut record.fact
            && is_steady
        {
            sign.progress = Progress::default();
            let edges = part.into_iter().filter(|edge| !whole.contains(edge));
            events.extend(edges.map(|at| Event { at, record: record.clone() }));
        }
    }
}
