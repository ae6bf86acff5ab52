//! The result of checking each rule: held, violated, or lacking evidence.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Name, Source};

/// The result of checking one rule of the election protocol against a trace.
#[derive(Debug, Clone)]
pub struct Judgement {
    /// The rule id, such as `S1`.
    pub rule: &'static str,
    /// The rule in words, such as `a term has at most one leader`.
    pub says: &'static str,
    /// Whether it held.
    pub verdict: Verdict,
    /// The number of cases in which the rule provably held.
    pub proven: u64,
    /// The unit of `proven`, such as `terms`.
    pub cases: &'static str,
}

/// Whether a rule held.
#[derive(Debug, Clone)]
pub enum Verdict {
    /// The rule held in every case in the trace.
    Holds,
    /// The rule was violated.
    Violated {
        /// The first violations.
        proofs: Vec<Proof>,
        /// The number of further violations.
        more: u64,
    },
    /// No violation was found, but some evidence is missing.
    Unprovable {
        /// The missing evidence.
        missing: Vec<Missing>,
    },
    /// This kind of trace has no evidence for the rule, or no case occurred.
    Untold,
}

/// One violation of a protocol rule, with the records that prove it.
#[derive(Debug, Clone)]
pub struct Proof {
    /// A description of the violation.
    pub says: String,
    /// The records that prove it.
    pub sources: Vec<Source>,
}

/// Records that a trace lacks, and without which a protocol rule cannot be checked.
#[derive(Debug, Clone)]
pub struct Missing {
    /// A description of the evidence.
    pub what: String,
    /// The terms for which it is missing.
    pub terms: BTreeSet<u64>,
}

/// The id, statement and unit of each checkable rule, in output order.
const RULES: &[(&str, &str, &str)] = &[
    ("S1", "a term has at most one leader", "terms"),
    ("S2", "a node votes at most once in a term", "votes"),
    ("S3", "a vote is on disk before it counts", "votes"),
    ("S4", "the term of a node never decreases", "starts"),
    ("S5", "a vote does not change within a term", "starts"),
    ("S6", "no vote goes to a candidate with an older log", "votes"),
    ("S7", "a leader has the votes of a quorum", "terms"),
    ("S8", "no log entry is of a later term than its node", "entries"),
    ("L3", "a leader has everything that was committed before", "terms"),
    ("L4", "a leader commits entries of its own term only", "entries"),
    ("E1", "at most one leader is exclusive at any moment", "terms"),
    ("E8", "no work starts before the first entry of the term is committed", "terms"),
    ("D1", "each start from a disk has a unique incarnation number", "starts"),
    ("F1", "fencing tokens increase from leader to leader", "terms"),
];

const PROOFS_MAX: usize = 10;

#[derive(Debug, Default)]
pub(super) struct Findings(BTreeMap<&'static str, Tally>);

#[derive(Debug, Default)]
struct Tally {
    proven: u64,
    proofs: Vec<Proof>,
    more: u64,
    missing: BTreeMap<String, BTreeSet<u64>>,
}

impl Findings {
    fn tally(&mut self, rule: &'static str) -> &mut Tally {
        debug_assert!(RULES.iter().any(|(known, ..)| *known == rule), "{rule} is told nowhere");
        self.0.entry(rule).or_default()
    }

    /// Counts one case in which `rule` held.
    pub(super) fn prove(&mut self, rule: &'static str) {
        self.tally(rule).proven += 1;
    }

    pub(super) fn violate<'s>(
        &mut self,
        rule: &'static str,
        says: String,
        sources: impl IntoIterator<Item = &'s Source>,
    ) {
        let tally = self.tally(rule);
        if tally.proofs.len() >= PROOFS_MAX {
            tally.more += 1;
        } else if !tally.proofs.iter().any(|proof| proof.says == says) {
            let sources = sources.into_iter().cloned().collect();
            tally.proofs.push(Proof { says, sources });
        }
    }

    /// Notes that `rule` cannot be checked in `term`, because the evidence `what` is missing.
    pub(super) fn lack(&mut self, rule: &'static str, what: String, term: u64) {
        self.tally(rule).missing.entry(what).or_default().insert(term);
    }

    pub(super) fn lack_for_all_rules(&mut self, what: &str, term: u64) {
        RULES.iter().for_each(|(rule, ..)| self.lack(rule, what.to_owned(), term));
    }

    pub(super) fn lack_events(&mut self, rule: &'static str, of: &Name, term: u64) {
        self.lack(rule, format!("events of {of}"), term);
    }

    pub(super) fn judge(mut self) -> Vec<Judgement> {
        let judge = |(rule, says, cases): &(&'static str, &'static str, &'static str)| {
            let Tally { proven, proofs, more, missing } = self.0.remove(rule).unwrap_or_default();
            let verdict = if !proofs.is_empty() {
                Verdict::Violated { proofs, more }
            } else if !missing.is_empty() {
                let missing = missing.into_iter().map(|(what, terms)| Missing { what, terms });
                Verdict::Unprovable { missing: missing.collect() }
            } else if proven > 0 {
                Verdict::Holds
            } else {
                Verdict::Untold
            };
            Judgement { rule, says, verdict, proven, cases }
        };
        RULES.iter().map(judge).collect()
    }
}
