//! Reads the *thinned* ranges, in which a journal has replaced repeated records with one marker at
//! the range's end. In a *steady* range nothing changed. Any other is the middle of a loop.

use crate::event::Event;
use crate::moment::Moment;
use crate::{Fact, Progress, Record};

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
        let marker = &mut events[at];
        let Fact::Thinned { lasted, is_steady, .. } = &mut marker.record.fact else { continue };

        let start = marker.at.before(*lasted);
        let end = marker.at;
        let cut_start = since.map_or(start, |since| since.max(start));
        let cut_end = until.map_or(end, |until| until.min(end));
        let is_whole = cut_start == start && cut_end == end;
        if is_whole || cut_start >= cut_end {
            continue;
        }

        marker.at = cut_end;
        *lasted = cut_end.since(cut_start);

        if *is_steady && let Some(sign) = closing_sign(&events[at..]) {
            if cut_start != start {
                events.push(Event { at: cut_start, record: sign.clone() });
            }
            if cut_end != end {
                events.push(Event { at: cut_end, record: sign });
            }
        }
    }
}

/// Returns a copy of the next sign of life by the author of the first event. The copy omits the
/// work's progress, whose times are relative to the original record.
fn closing_sign(events: &[Event]) -> Option<Record> {
    let who = &events.first()?.record.who;
    let mut records = events.iter().map(|event| &event.record);
    let mut copy = records.find(|it| it.who == *who && matches!(it.fact, Fact::Alive(_)))?.clone();

    if let Fact::Alive(sign) = &mut copy.fact {
        sign.progress = Progress::default();
    }
    Some(copy)
}
