//! Shifts and steps the wall clocks of recorded incidents. The reader must correct the times, so
//! that `hustings why` still finds the same causes and the same gap in the work.

use hustings_trace::internal::explain::{Histories, History, Moment, Wanted, review};
use hustings_trace::{Fact, Name, Record};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::incidents::{findings, history, records};

const SECOND: i64 = 1_000_000_000;
const HOUR: i64 = 3600 * SECOND;
/// The error allowed in a corrected time, in nanoseconds.
const TOLERANCE: u64 = 100_000_000;

const SAMPLES: [&str; 13] = [
    "healthy.journal",
    "all_killed_and_restarted.journal",
    "child_exits_0.spans",
    "cut_leader.journal",
    "cut_leader.spans",
    "followers_paused.journal",
    "kill_followers_restart.journal",
    "leaders_disk_hangs.journal",
    "pause_all.journal",
    "power_loss.spans",
    "rolling_restart.journal",
    "stalled_then_killed.journal",
    "work_fails.spans",
];

/// The clock of `node` is wrong by `ahead` during the true times `from..until`.
#[derive(Debug)]
struct Fault {
    node: Name,
    ahead: i64,
    from: u64,
    until: u64,
}

impl Fault {
    fn constant(node: &str, ahead: i64) -> Fault {
        Fault { node: node.into(), ahead, from: 0, until: u64::MAX }
    }

    fn random(truth: &History, random: &mut StdRng) -> Fault {
        let node = truth.nodes().choose(random).unwrap().clone();
        let size = [2 * SECOND, 20 * SECOND, 90 * SECOND, 5 * HOUR].choose(random).unwrap();
        let ahead = if random.random() { *size } else { -size };

        let (first, last) = truth.span();
        let one = random.random_range(first.0..=last.0);
        let other = random.random_range(one..=last.0);
        let shapes = [(0, u64::MAX), (0, one), (one, u64::MAX), (one, other)];
        let (from, until) = *shapes.choose(random).unwrap();
        Fault { node, ahead, from, until }
    }

    fn apply(&self, records: &[Record]) -> Vec<Record> {
        let mut records = records.to_vec();
        for record in records.iter_mut().filter(|record| record.who.node == self.node) {
            if let Some(wall) = record.wall.filter(|wall| (self.from..self.until).contains(wall)) {
                record.wall = wall.checked_add_signed(self.ahead);
            }
        }
        records
    }
}

/// Reads a sample whose monotonic times are the true times. All its members ran on one host.
fn recording(sample: &str) -> Vec<Record> {
    records(sample).into_iter().map(|record| Record { local: record.wall, ..record }).collect()
}

/// Returns the least and the greatest error of the corrected times.
fn errors(history: &History) -> (i64, i64) {
    let errors = history.events.iter();
    let errors = errors.map(|it| it.at.0.cast_signed() - it.record.local.unwrap().cast_signed());
    (errors.clone().min().unwrap(), errors.max().unwrap())
}

fn assert_true_times(history: &History, context: &str) {
    let (least, most) = errors(history);
    assert!(most.max(-least).unsigned_abs() < TOLERANCE, "off by {least}..{most} ns: {context}");
}

fn assert_same_reading(found: &History, truth: &History, context: &str) {
    let (least, most) = errors(found);
    assert!(most.abs_diff(least) < TOLERANCE, "off by {least}..{most} ns: {context}");

    let [found, truth] = [found, truth].map(|history| review(history, Wanted::Newest).unwrap());
    let context = format!("{context}\n{found}\n{truth}");
    assert_eq!(findings(&found), findings(&truth), "{context}");
    assert_eq!(found.state.status, truth.state.status, "{context}");
    for bound in ["min_s", "max_s"] {
        let [found, truth] =
            [&found, &truth].map(|review| review.to_json()["gap"][bound].as_f64().unwrap_or(0.0));
        assert!((found - truth).abs() < 0.1, "{bound}: {context}");
    }
}

#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn a_wrong_clock_changes_neither_cause_nor_gap() {
    for (number, sample) in (0..).zip(SAMPLES) {
        let mut random = StdRng::seed_from_u64(number);
        let records = recording(sample);
        let truth = history(records.clone()).unwrap();
        for _ in 0..12 {
            let fault = Fault::random(&truth, &mut random);
            let found = history(fault.apply(&records)).unwrap();
            assert_true_times(&found, &format!("{sample} {fault:?}"));
            assert_same_reading(&found, &truth, &format!("{sample} {fault:?}"));
        }
    }
}

#[test]
fn two_journals_of_three_are_enough() {
    let mut random = StdRng::seed_from_u64(0);
    for (sample, missing) in [("cut_leader.journal", "a"), ("pause_all.journal", "c")] {
        let mut records = recording(sample);
        records.retain(|record| record.who.node != missing);
        let truth = history(records.clone()).unwrap();
        for _ in 0..16 {
            let fault = Fault::random(&truth, &mut random);
            let found = history(fault.apply(&records)).unwrap();
            assert_same_reading(&found, &truth, &format!("{sample} {fault:?}"));
        }
    }
}

#[test]
fn offsets_name_the_stepped_clock_at_corrected_times() {
    let records = recording("cut_leader.journal");
    let (first, last) = history(records.clone()).unwrap().span();
    let fault = Fault { from: first.0.midpoint(last.0), ..Fault::constant("a", -HOUR) };
    let found = history(fault.apply(&records)).unwrap();

    assert_eq!(found.offsets(first).largest(), None);
    let offsets = found.offsets(last);
    let (node, offset) = offsets.largest().unwrap();
    assert_eq!((&**node, offset.ahead), ("a", -HOUR));
}

/// A full disk costs a member a stretch of its journal, and so its half of some exchanges.
#[test]
fn a_hole_in_a_journal_invents_no_skew() {
    for (number, sample) in (0..).zip(SAMPLES) {
        let mut random = StdRng::seed_from_u64(number);
        let records = recording(sample);
        let truth = history(records.clone()).unwrap();
        for _ in 0..8 {
            let hole = Fault::random(&truth, &mut random);
            let is_lost = |record: &Record| {
                record.who.node == hole.node
                    && record.wall.is_some_and(|wall| (hole.from..hole.until).contains(&wall))
            };
            let found = history(records.iter().filter(|it| !is_lost(it)).cloned()).unwrap();
            assert_true_times(&found, &format!("{sample} {hole:?}"));
        }
    }
}

#[test]
fn a_failure_loop_keeps_the_estimates_of_earlier_days() {
    let mut election = recording("healthy.journal");
    election.retain(|record| {
        matches!(
            record.fact,
            Fact::VoteRequested { .. } | Fact::VoteCast { .. } | Fact::VoteCounted { .. }
        )
    });
    let first_day = election[0].wall.unwrap();

    // The clock of b is 3 s ahead, and is slewed back in the ten days before the loop.
    let mut clocks = hustings_trace::internal::Clocks::new();
    for number in 0..2000 {
        for mut record in election.iter().cloned() {
            let later = match number {
                0 if record.who.node == "b" => 3 * SECOND,
                0 => 0,
                _ => 240 * HOUR + number * 5 * SECOND,
            };
            record.wall = record.wall.unwrap().checked_add_signed(later);
            record.local = record.wall;
            if let Fact::VoteRequested { term, .. }
            | Fact::VoteCast { term, .. }
            | Fact::VoteCounted { term: Some(term), .. } = &mut record.fact
            {
                *term += number.unsigned_abs() * 3;
            }
            clocks.add(&record);
        }
    }

    let ahead = clocks.at(first_day).of("b").unwrap().ahead;
    assert!(ahead.abs_diff(3 * SECOND) < TOLERANCE, "{ahead}");
    assert_eq!(clocks.at(first_day + 241 * HOUR.unsigned_abs()).largest(), None);
}

#[test]
fn a_window_selects_by_corrected_time() {
    let records = recording("cut_leader.journal");
    let truth = history(records.clone()).unwrap();
    // The window has no election, and its edges are far from any record.
    let quiet = truth.events.windows(2).filter(|two| two[1].at.since(two[0].at).as_millis() > 200);
    let edges: Vec<Moment> = quiet.map(|two| Moment(two[0].at.0.midpoint(two[1].at.0))).collect();
    let (since, until) = (edges[edges.len() - 4], edges[edges.len() - 1]);

    for ahead in [2 * SECOND, -90 * SECOND, 5 * HOUR] {
        let mut histories = Histories::lean();
        histories.set_window(Some(since), Some(until));
        Fault::constant("a", ahead).apply(&records).into_iter().for_each(|it| histories.add(it));
        let found = histories.finish().pop().unwrap();
        assert_eq!(found.events.len(), truth.during(since, until).len(), "{ahead}");
        assert_true_times(&found, &format!("{ahead}"));
    }
}
