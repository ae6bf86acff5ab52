//! Puts the records of all members on one clock and in one order.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::clocks::Stamp;
use crate::event::Event;
use crate::moment::Moment;
use crate::{Clocks, Fact, Name, Record, legacy};

/// Returns the corrected time of a record, if it has a time.
pub(super) fn corrected(record: &Record, clocks: &Clocks) -> Option<Moment> {
    Some(Moment(clocks.correct(&record.who, Stamp::of(record)?)))
}

pub(super) fn correct_times(events: &mut [Event], clocks: &Clocks) {
    if clocks.correction_max() > 0 {
        for event in events {
            event.at = corrected(&event.record, clocks).unwrap_or(event.at);
        }
    }
}

/// Sorts events whose times are corrected, and removes duplicates.
pub(super) fn arrange(events: &mut Vec<Event>) {
    remove_duplicate_spans(events);
    events.sort_unstable_by_key(|event| event.at);
    order_by_sequence(events);

    events.sort_unstable_by(|a, b| {
        order(a).cmp(&order(b)).then_with(|| tie_break(a).cmp(&tie_break(b)))
    });
    events.dedup_by(|a, b| order(a) == order(b) && a.record.fact == b.record.fact);
}

fn order(event: &Event) -> (Moment, &Name, u64, Option<u64>) {
    let who = &event.record.who;
    (event.at, &who.node, who.incarnation, event.record.sequence)
}

/// Orders simultaneous records without a sequence: request, response, end of the round.
fn tie_break(event: &Event) -> (u8, Option<(u128, u64)>, u64) {
    let stage = match event.record.fact {
        Fact::ElectionStarted { .. } => 0,
        Fact::RoundStarted { .. } => 1,
        Fact::VoteRequested { .. } => 2,
        Fact::RoundEnded { .. } => 4,
        Fact::Established { .. } => 5,
        Fact::ElectionEnded { .. } => 6,
        _ => 3,
    };
    (stage, event.record.source.span, event.record.source.line)
}

/// Drops the records from spans for times that the same process's journal covers. Heartbeat gaps,
/// statuses and times without a leader are kept.
fn remove_duplicate_spans(events: &mut Vec<Event>) {
    const NEAR: Duration = Duration::from_secs(1);
    let mut journals: BTreeMap<(Name, u64), (Moment, Moment)> = BTreeMap::new();
    let key = |event: &Event| (event.node().clone(), event.record.who.incarnation);
    for event in events.iter().filter(|event| event.record.source.span.is_none()) {
        let (first, last) = journals.entry(key(event)).or_insert((event.at, event.at));
        (*first, *last) = (event.at.min(*first), event.at.max(*last));
    }
    events.retain(|event| {
        let is_in_journal = |(first, last): &(Moment, Moment)| {
            first.before(NEAR) <= event.at && event.at <= last.after(NEAR)
        };
        event.record.source.span.is_none()
            || !journals.get(&key(event)).is_some_and(is_in_journal)
            || matches!(
                event.record.fact,
                Fact::HeartbeatGap { .. } | Fact::CollectiveState { .. } | Fact::Leaderless { .. }
            )
    });
}

/// Makes times follow each process's sequence numbers, even after an undetected jump of its wall
/// clock.
fn order_by_sequence(events: &mut [Event]) {
    let mut processes: BTreeMap<_, Vec<(u64, usize)>> = BTreeMap::new();
    let mut starts = BTreeMap::new();
    for (place, event) in events.iter().enumerate() {
        let (who, Some(sequence)) = (&event.record.who, event.record.sequence) else { continue };
        let key = (&who.node, who.incarnation, who.start);
        if legacy::starts_process_without_id(&event.record) {
            starts.insert(key, event.at);
        }
        processes.entry((key, starts.get(&key).copied())).or_default().push((sequence, place));
    }

    // Each process has a list of (sequence number, position in `events`). Along it, no event may be
    // earlier than the one before.
    let processes: Vec<_> = processes.into_values().collect();
    for mut places in processes {
        let mut latest = Moment(0);
        places.sort_unstable();
        for (_, place) in places {
            latest = latest.max(events[place].at);
            events[place].at = latest;
        }
    }
}
