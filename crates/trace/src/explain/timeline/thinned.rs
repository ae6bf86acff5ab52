//! Reads the *thinned* ranges, in which a journal has replaced repeated records with one marker at
//! the range's end. In a *steady* range nothing changed. Any other is the middle of a loop.

use crate::event::Event;
use crate::moment::Moment;
use crate::{Fact, Progress};

/// The omitted part of a loop of failures, elections or restarts in one member's journal.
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
    /// Returns the loop that `event` marks; `None` for a steady range or any other event.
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
            // The omitted events span several terms: from `incomplete_from` to the marker's own.
            has_elections: incomplete_from.is_some() && incomplete_from < event.record.term,
            has_restarts: restarts > 0,
        })
    }

    /// Whether the member's role or process may have changed in the loop, so that its last recorded
    /// state cannot be assumed to continue.
    pub(crate) fn hides_state(&self) -> bool {
        self.has_elections || self.has_restarts
    }

    pub(crate) fn overlaps(&self, from: Moment, until: Moment) -> bool {
        self.from < until && from < self.until
    }
}

/// Shortens the thinned ranges that cross an edge of the window. For a steady range it also appends
/// a sign of life at that edge to `events`, so that the member does not seem silent there. Nothing
/// changed in such a range, so a copy of the sign that follows it is accurate.
pub(crate) fn cut_ranges(events: &mut Vec<Event>, since: Option<Moment>, until: Option<Moment>) {
    for at in 0..events.len() {
        let Fact::Thinned { lasted, is_steady, .. } = events[at].record.fact else { continue };

        // The range and its part within the window, each as [start, end].
        let range = [events[at].at.before(lasted), events[at].at];
        let part =
            [range[0].max(since.unwrap_or(range[0])), range[1].min(until.unwrap_or(range[1]))];
        if part == range || part[0] >= part[1] {
            continue;
        }

        let marker = &mut events[at];
        marker.at = part[1];
        if let Fact::Thinned { lasted, .. } = &mut marker.record.fact {
            *lasted = part[1].since(part[0]);
        }

        // The copies omit the work's progress, whose times are relative to the original record.
        let who = &events[at].record.who;
        let closing = events[at..]
            .iter()
            .find(|it| it.record.who == *who && matches!(it.record.fact, Fact::Alive(_)));
        let Some(mut record) = closing.map(|event| event.record.clone()) else { continue };
        if let Fact::Alive(sign) = &mut record.fact
            && is_steady
        {
            sign.progress = Progress::default();
            let edges = part.into_iter().filter(|edge| !range.contains(edge));
            events.extend(edges.map(|at| Event { at, record: record.clone() }));
        }
    }
}
