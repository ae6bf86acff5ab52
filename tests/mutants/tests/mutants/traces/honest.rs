//! Tests that the trace checker reports no false violations. The unmodified library runs under
//! simulated failures, and its traces are checked both complete and with records missing.

use std::fmt;

use hustings::internal::sim::swarm::Bias;
use hustings_trace::{Fact, Record, Report, Verdict};

use super::evidence::{Trace, judge, verdicts};
use super::members::play;

const BIASES: [Bias; 3] = [Bias::None, Bias::Promises, Bias::Disks];

/// A kind of evidence, and the rules that cannot hold without it.
type Evidence = (&'static str, fn(&Fact) -> bool, &'static [&'static str]);

const EVIDENCE: &[Evidence] = &[
    (
        "votes by the voters' word",
        |fact| matches!(fact, Fact::VoteCast { .. }),
        &["S1", "S2", "S6"],
    ),
    (
        "votes",
        |fact| matches!(fact, Fact::VoteCast { .. } | Fact::VoteCounted { .. }),
        &["S1", "S6", "S7"],
    ),
    (
        "writes",
        |fact| matches!(fact, Fact::PersistStarted { .. } | Fact::PersistEnded { .. }),
        &["S3"],
    ),
    ("elected leaders", |fact| matches!(fact, Fact::Elected { .. }), &["L3", "E1", "F1"]),
    ("exclusive leaders", |fact| matches!(fact, Fact::Exclusive { .. }), &["E1", "F1"]),
    ("commits", |fact| matches!(fact, Fact::Committed { .. }), &["L3", "E8"]),
];

/// The totals of several runs.
#[derive(Default)]
struct Judged {
    /// The number of campaigns.
    elections: usize,
    /// The number of terms with a leader.
    leaderships: u64,
    /// The checker's wrong verdicts.
    wrong: Vec<String>,
}

impl Judged {
    /// Checks the traces of one run. For every fourth seed, also checks altered and partial copies.
    fn judge(&mut self, seed: u64, bias: Bias) {
        let traces = play(seed, bias);
        for trace in &traces {
            let run = format!("{bias:?} {seed}, {:?}", trace.form);
            self.not_accused(&judge([trace]), &run);
            if !seed.is_multiple_of(4) {
                continue;
            }
            self.same_verdicts(trace, seed, &run);
            for (what, rest) in [
                (" without one in 3", trace.with_losses(seed, 3)),
                (" without one in 50", trace.with_losses(seed, 50)),
                (" without a member", trace.without_one(seed)),
            ] {
                self.not_accused(&judge([&rest]), &format!("{run}{what}"));
            }
            self.unproven_without_evidence(trace, &run);
        }
        let campaigns = |record: &&Record| matches!(record.fact, Fact::ElectionStarted { .. });
        self.elections += traces[0].records.iter().filter(campaigns).count();
        let together = judge(&traces);
        self.not_accused(&together, &format!("{bias:?} {seed}, all together"));
        self.leaderships += together.iter().map(|report| report.leaderships).sum::<u64>();
    }

    fn not_accused(&mut self, reports: &[Report], run: &str) {
        for judgement in reports.iter().flat_map(|report| &report.judgements) {
            if let Verdict::Violated { proofs, .. } = &judgement.verdict {
                self.wrong.push(format!("{run}: {} violated: {:?}", judgement.rule, proofs[0]));
            }
        }
    }

    /// Checks that duplicates, reordering and seconds of clock skew do not change the verdicts.
    fn same_verdicts(&mut self, trace: &Trace, seed: u64, run: &str) {
        let whole = verdicts(&judge([trace]));
        for (what, same) in
            [("twice", trace.repeated(seed)), ("with clocks apart", trace.with_clocks_apart())]
        {
            let told = verdicts(&judge([&same]));
            let differ = whole.iter().zip(&told).filter(|(one, other)| one != other);
            self.wrong.extend(
                differ.map(|(one, other)| {
                    format!("{run}: {} {}, and {what} {}", one.0, one.1, other.1)
                }),
            );
        }
    }

    fn unproven_without_evidence(&mut self, trace: &Trace, run: &str) {
        for (what, is_evidence, rules) in EVIDENCE {
            let told = verdicts(&judge([&trace.without(*is_evidence)]));
            let held =
                told.iter().filter(|(rule, verdict)| rules.contains(rule) && *verdict == "holds");
            self.wrong.extend(held.map(|(rule, _)| format!("{run}: {rule} holds without {what}")));
        }
    }

    fn assert_right(&self) {
        let Judged { wrong, .. } = self;
        assert!(wrong.is_empty(), "{} are wrong:\n{}", wrong.len(), wrong.join("\n"));
    }
}

impl fmt::Display for Judged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Judged { elections, leaderships, wrong } = self;
        write!(f, "{elections} elections, {leaderships} won, {} wrong verdicts", wrong.len())
    }
}

#[test]
fn traces_of_correct_runs_show_no_violation() {
    let mut judged = Judged::default();
    for bias in BIASES {
        (0..8).for_each(|seed| judged.judge(seed, bias));
    }
    judged.assert_right();
    assert!(judged.elections > 300 && judged.leaderships > 50, "only {judged}");
}

/// As many as you like:
/// `HUSTINGS_SEEDS=0..5000 cargo test --release -p hustings-mutants honest::hunt -- --ignored --nocapture`
#[test]
#[ignore = "a manual tool: set HUSTINGS_SEEDS"]
fn hunt() {
    let seeds = std::env::var("HUSTINGS_SEEDS").expect("set HUSTINGS_SEEDS");
    let (from, to) = seeds.split_once("..").expect("HUSTINGS_SEEDS is FROM..TO");
    let seeds = from.parse::<u64>().expect("a number")..to.parse().expect("a number");
    let mut judged = Judged::default();
    for seed in seeds {
        let known = judged.wrong.len();
        BIASES.into_iter().for_each(|bias| judged.judge(seed, bias));
        judged.wrong[known..].iter().for_each(|wrong| println!("{wrong}"));
        if seed % 100 == 99 {
            println!("{judged} up to seed {seed}");
        }
    }
    println!("{judged}");
    judged.assert_right();
}
