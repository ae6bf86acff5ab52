//! Tests that folding, which packs routine records to bound memory, changes no report.

use std::fmt::Write;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::explain::{
    Era, Histories, History, Interval, Moment, Objective, ObjectiveVerdict, Wanted, review, stats,
};
use crate::jobs::{caveats, jobs};
use crate::{Fact, Reader, Record};

/// An hour before midnight, in seconds since 1970.
const START: u64 = 1_790_031_600;
const SECONDS: u64 = 7200; // The length of the journals.
const LIMIT: usize = 2000; // A limit on kept records that is low enough to force folding.
const NODES: [&str; 3] = ["a", "b", "c"];

/// Writes the journals of three members with a frequent job, a rare one and a continuous one.
struct Workload {
    rng: StdRng,
    text: String,
    second: u64,
    term: u64,
    /// The second at which the leader began its work.
    led_since: u64,
    /// The time before which the old leader and one follower are down.
    down_until: u64,
}

impl Workload {
    fn records(seed: u64) -> Vec<Record> {
        let rng = StdRng::seed_from_u64(seed);
        let mut workload =
            Workload { rng, text: String::new(), second: 0, term: 1, led_since: 0, down_until: 0 };
        while workload.second < SECONDS {
            workload.step();
            workload.second += 1;
        }

        let mut records = Vec::new();
        Reader::new().read("journal", workload.text.as_bytes(), &mut |read| {
            records.push(read.expect("a valid line"));
        });
        records
    }

    fn step(&mut self) {
        match self.rng.random_range(0..3000) {
            // The leader and one follower go down for a while, and then a new term begins.
            0 => {
                self.down_until = self.second + self.rng.random_range(0..400);
                self.led_since = self.down_until;
                self.term += 1;
            }
            // All records of this time are missing.
            1 if self.rng.random_bool(0.3) => self.second += self.rng.random_range(10..300),
            _ => {}
        }

        if self.second < self.down_until {
            return self.sign_without_leader();
        }
        if self.second.is_multiple_of(5) {
            self.signs();
        }
        if self.second.is_multiple_of(2) {
            self.run("sync", 0.001);
        }
        if self.second % 300 == 77 {
            self.run("report", 0.1);
        }
        if self.rng.random_bool(0.0003) {
            let fields =
                r#""job":"consumer","attempt":1,"ran_ms":90000,"outcome":"failed","error":"reset""#;
            self.line(self.leader(), 300, &format!(r#""jobs_term":{},{fields}"#, self.term));
        }
    }

    fn leader(&self) -> &'static str {
        NODES[self.term as usize % 2]
    }

    fn sign_without_leader(&mut self) {
        if self.second.is_multiple_of(5) {
            let peers = r#""peers":"a=connection_refused b=connection_refused""#;
            let rest = format!(r#""timeout_ms":2000,"stall_ms":1,"term":{}"#, self.term - 1);
            self.line("c", 500, &format!(r#""alive":"follower",{peers},{rest}"#));
        }
    }

    fn signs(&mut self) {
        let leader = self.leader();
        for node in NODES {
            let stall = self.rng.random_range(0..20);
            let others = NODES.into_iter().filter(|other| ![node, leader].contains(other));
            let role = if node == leader {
                let peers = others.map(|peer| format!("{peer}={}", self.rng.random_range(90..900)));
                let peers = Vec::from_iter(peers).join(" ");
                let first_ago = (self.second - self.led_since) * 1000 + 400;
                format!(r#""alive":"leader","peers":"{peers}","ago_ms":[{first_ago},400,3]"#)
            } else {
                let peers = String::from_iter(others);
                format!(r#""alive":"follower","leader":"{leader}","peers":"{peers}""#)
            };
            let rest = format!(r#""timeout_ms":2000,"stall_ms":{stall},"term":{}"#, self.term);
            self.line(node, 500, &format!("{role},{rest}"));
        }
    }

    fn run(&mut self, job: &str, failure_rate: f64) {
        let due =
            jiff::Timestamp::from_second((START + self.second).cast_signed()).expect("a time");
        let ran = self.rng.random_range(1..200);
        let outcome = match self.rng.random_bool(failure_rate) {
            true => r#""failed","error":"HTTP 503","gave_up":true"#,
            false => r#""succeeded""#,
        };
        let run = format!(r#""job":"{job}","due":"{due}","attempt":1,"ran_ms":{ran}"#);
        let fields = format!(r#""jobs_term":{},{run},"outcome":{outcome}"#, self.term);
        self.line(self.leader(), ran + 5, &fields);
    }

    fn line(&mut self, node: &str, millisecond: u64, fields: &str) {
        let at = (self.second * 1000 + millisecond) * 1_000_000 + self.rng.random_range(0..999_999);
        let run = json!({
            "library": "0.1.3", "cluster": "p", "cluster_hash": 7, "group": "main", "node": node,
            "disk": node, "incarnation": 1, "start": node,
            "wall_unix_ns": START * 1_000_000_000 + at, "at": at,
        });
        writeln!(self.text, r#"{{"v":2,"run":{run},{fields}}}"#).expect("a string grows");
    }
}

fn as_spans(records: &[Record]) -> Vec<Record> {
    let as_span = |(id, record): (u64, &Record)| {
        let mut span = Record { state: None, ..record.clone() };
        span.source.file = "spans".into();
        span.source.span = Some((id.into(), id));
        span.local = span.local.filter(|_| matches!(span.fact, Fact::Alive(_)));
        span.wall = span.wall.map(|wall| wall + 1000);
        span
    };
    (1..).zip(records).map(as_span).collect()
}

fn read(records: &[Record], limit: Option<usize>, period: [Option<Moment>; 2]) -> History {
    let mut histories = Histories::lean();
    histories.limit = limit;
    histories.set_window(period[0], period[1]);
    records.iter().for_each(|record| histories.add(record.clone()));
    histories.finish().pop().expect("a group")
}

fn answers(history: &History) -> [(&'static str, Value); 8] {
    let gaps = history.gaps.iter().chain(&history.job_gaps);
    let gaps =
        gaps.map(|it| format!("{:?} {} {} {:?}", it.job, it.from, it.until, it.downtime_max));
    [
        ("stats", stats(history).to_json()),
        ("jobs", jobs(history).iter().map(|(name, job)| job.to_json(name)).collect()),
        ("caveats", caveats(history).iter().map(|caveat| caveat.code()).collect()),
        ("terms", history.eras().iter().map(Era::to_json).collect()),
        ("intervals", history.intervals().iter().map(Interval::to_json).collect()),
        ("work", history.work_to_json()),
        ("gaps", gaps.collect()),
        ("why", review(history, Wanted::Newest).expect("a review").to_json()),
    ]
}

fn assert_same_answers(case: &str, records: &[Record], period: [Option<Moment>; 2]) {
    let whole = read(records, None, period);
    let folded = read(records, Some(LIMIT), period);

    assert_eq!(folded.left_out, 0, "{case}");
    assert!(folded.events.len() < whole.events.len() / 2, "{case}: {}", folded.events.len());
    for ((name, found), (_, expected)) in answers(&folded).into_iter().zip(answers(&whole)) {
        assert_eq!(found, expected, "{case}: {name}");
    }
}

fn check_seed(seed: u64) {
    let mut journal = Workload::records(seed);
    let mut spans = as_spans(&journal);
    let check = |case: &str, records: &[Record]| {
        assert_same_answers(&format!("seed {seed}, {case}"), records, [None; 2]);
    };

    check("in time order", &journal);
    check("overlapping files", &[&journal[3000..], &journal[..5000]].concat());
    check("spans beside a part of the journal", &[&spans[..], &journal[2000..5000]].concat());

    journal.sort_by_key(|record| record.who.node.clone());
    check("member by member", &journal);

    let period = [1000, 6500].map(|second| Some(Moment((START + second) * 1_000_000_000)));
    assert_same_answers(&format!("seed {seed}, a period"), &journal, period);

    // A backend returns the spans of one name after another, the newest first.
    spans.sort_by_key(|span| (span.fact.is_routine(), span.local.is_some(), span.wall));
    spans.reverse();
    check("failures last", &spans);

    spans.shuffle(&mut StdRng::seed_from_u64(seed));
    check("shuffled spans", &spans);
}

#[test]
fn folding_changes_no_answer() {
    check_seed(0);
}

#[test]
fn a_restored_record_equals_the_original() {
    let records = Workload::records(0);

    let folded = read(&records, Some(LIMIT), [None; 2]);

    let restored = folded.events.iter().filter(|event| event.record.fact.is_routine());
    for event in restored {
        assert_eq!(event.record, records[event.record.source.line as usize - 1]);
    }
}

#[test]
fn too_many_other_records_are_reported_and_leave_every_objective_undecided() {
    let mut records = Workload::records(0);
    let flaps = records.iter().filter(|it| it.who.node == "c").flat_map(|sign| {
        (1..4).map(|step| Record {
            wall: sign.wall.map(|wall| wall + step),
            local: None,
            fact: Fact::PeerRegained { peer: "a".into() },
            ..sign.clone()
        })
    });
    records.extend(Vec::from_iter(flaps));
    records.sort_by_key(|record| record.who.node.clone());
    let objectives = "[up]\navailability = 'leader'\nshare = 0.1\n[fast]\ntime_to_election = '1s'";

    let history = read(&records, Some(LIMIT), [None; 2]);

    // All members' records begin together, so that none seems to have been down.
    let first = history.span().0;
    let kept = records.iter().filter(|record| record.wall >= Some(first.0)).count();
    assert_eq!((history.events.len(), history.left_out as usize), (kept, records.len() - kept));
    assert!(first.since(Moment(START * 1_000_000_000)) > Duration::from_mins(10));
    assert!(history.left_out_note().is_some_and(|note| note.contains(&first.to_string())));
    for objective in Objective::parse(objectives).expect("objectives") {
        assert_eq!(objective.judge(&stats(&history)).verdict(), ObjectiveVerdict::Undecided);
    }
}

mod long {
    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn folding_changes_no_answer_for_many_seeds() {
        (1..30).for_each(super::check_seed);
    }
}
