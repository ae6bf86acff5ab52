//! Clock offsets between nodes, estimated from their requests and replies.

use hustings_trace::Record;
use hustings_trace::internal::Clocks;

use crate::support::samples::{JOURNALS, SPANS, read};

fn clocks(records: &[Record]) -> Clocks {
    let mut clocks = Clocks::new();
    records.iter().for_each(|record| clocks.add(record));
    clocks
}

fn median_wall_time(records: &[Record]) -> u64 {
    let mut walls: Vec<u64> = records.iter().filter_map(|record| record.wall).collect();
    walls.sort_unstable();
    walls[walls.len() / 2]
}

/// In the sample spans, b's clock is 2 s ahead.
#[test]
fn a_clock_that_is_ahead_is_found_in_every_format() {
    for format in SPANS {
        let (records, _) = read(&[format]);
        let offsets = clocks(&records).at(median_wall_time(&records));

        let (node, offset) = offsets.largest().expect("one is off");
        assert_eq!(*node, "b", "{format}");
        let deviation = offset.ahead - 2_000_000_000;
        assert!(
            u128::from(deviation.unsigned_abs()) <= offset.error.as_nanos(),
            "{format}: {offset:?}"
        );
        assert!(offset.error.as_millis() < 50, "{format}: {offset:?}");

        let corrected = offsets.correct("b", 5_000_000_000).abs_diff(3_000_000_000);
        assert!(u128::from(corrected) <= offset.error.as_nanos(), "{format}: {corrected}");
        assert_eq!(offsets.correct("nobody", 7), 7);
    }
}

#[test]
fn synchronized_clocks_show_no_skew() {
    let (records, _) = read(JOURNALS);
    let offsets = clocks(&records).at(median_wall_time(&records));

    assert_eq!(offsets.largest(), None);
    for node in ["a", "b", "c"] {
        assert!(offsets.of(node).is_some_and(|offset| offset.error.as_millis() < 50), "{node}");
    }
}

/// A query for a time after the clock step gets the new offset.
#[test]
fn a_clock_step_changes_the_offset_only_for_later_times() {
    let (records, _) = read(JOURNALS);

    // Repeats the records 100 hours later, with c's clock 5 s ahead.
    let stepped: Vec<Record> = records
        .iter()
        .map(|record| {
            let hours = 3_600_000_000_000 * 100;
            let step = if record.who.node == "c" { 5_000_000_000 } else { 0 };
            let wall = record.wall.map(|wall| wall + hours + step);
            let mut record = record.clone();

            // New terms keep these requests from being matched with the original replies.
            if let hustings_trace::Fact::VoteRequested { term, .. }
            | hustings_trace::Fact::VoteCast { term, .. }
            | hustings_trace::Fact::VoteCounted { term: Some(term), .. } = &mut record.fact
            {
                *term += 100;
            }
            Record { wall, term: record.term.map(|term| term + 100), ..record }
        })
        .collect();

    let mut clocks = clocks(&records);
    stepped.iter().for_each(|record| clocks.add(record));

    let at = |wall| clocks.at(wall).of("c").expect("known").ahead / 100_000_000;
    let (before, after) = (at(median_wall_time(&records)), at(median_wall_time(&stepped)));
    assert_eq!((before, after), (0, 50));
}
