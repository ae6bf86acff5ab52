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

    // The first and the last time in each process's journal.
    let mut journals = BTreeMap::new();
    for event in events.iter().filter(|event| event.record.source.span.is_none()) {
        let (first, last) = journals.entry(author(event)).or_insert((event.at, event.at));
        *first = event.at.min(*first);
        *last = event.at.max(*last);
    }

    events.retain(|event| {
        if event.record.source.span.is_none() || adds_to_journal(&event.record.fact) {
            return true;
        }
        let Some((first, last)) = journals.get(&author(event)) else { return true };
        event.at < first.before(NEAR) || last.after(NEAR) < event.at
    });
}

/// Returns the node and its incarnation.
fn author(event: &Event) -> (Name, u64) {
    (event.node().clone(), event.record.who.incarnation)
}

/// Whether a span's fact says something that a journal does not.
fn adds_to_journal(fact: &Fact) -> bool {
    matches!(
        fact,
        Fact::HeartbeatGap { .. } | Fact::CollectiveState { .. } | Fact::Leaderless { .. }
    )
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
