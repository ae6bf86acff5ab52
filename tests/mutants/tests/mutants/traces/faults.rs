//! Tests that the trace checker reports the rule that each injected fault violates.

use std::ops::Range;

use hustings::internal::sim::swarm::Bias;
use hustings::mutant::{Mutant, switch};

use super::evidence::{Form, judge, verdicts, violated};
use super::members::play;

/// Asserts that, for some seed, the checker finds a violation of `rule` from traces of this `form`
/// alone. For journals, it must not report that the rule holds even after random lines are dropped.
fn caught(mutant: Mutant, bias: Bias, seeds: Range<u64>, form: Form, rule: &str) {
    switch(&[mutant]);
    let run = |seed| {
        let trace = play(seed, bias).into_iter().find(|trace| trace.form == form)?;
        violated(&judge([&trace])).contains(&rule).then_some((seed, trace))
    };
    let found = seeds.clone().find_map(run);
    switch(&[]);
    let Some((seed, trace)) = found else { panic!("not caught by {seeds:?}") };
    for loss in (0..5).filter(|_| form == Form::Journals) {
        let verdicts = verdicts(&judge([&trace.with_losses(loss, 10)]));
        assert!(!verdicts.contains(&(rule, "holds")), "seed {seed}, loss {loss}");
    }
}

macro_rules! caught {
    ($($name:ident: $mutant:ident, $bias:ident, $seeds:expr, $form:ident, $rule:literal;)*) => {
        $(
            #[test]
            fn $name() {
                caught(Mutant::$mutant, Bias::$bias, $seeds, Form::$form, $rule);
            }
        )*
    };
}

// Each row has a test name and the arguments of `caught`: the fault, the `Bias` of the simulated
// failures, the seeds to try, the form of the traces, and the rule of `src/properties.md`.
caught! {
    // Votes and disks
    a_vote_that_is_not_written: VolatileVote, None, 1..40, Journals, "S3";
    a_vote_forgotten_at_a_restart: SecondVoteAfterRestart, None, 1..40, Journals, "S3";
    a_vote_before_it_is_durable: VoteBeforeDurable, None, 0..40, Journals, "S3";
    a_vote_before_it_is_durable_in_spans: VoteBeforeDurable, None, 2..40, Spans, "S3";
    a_write_that_releases_the_next: PersistedReleasesNext, None, 0..40, Journals, "S3";
    a_write_that_releases_the_next_in_spans: PersistedReleasesNext, None, 2..40, Spans, "S3";
    a_repeated_vote_answered_from_memory: RepeatedVoteFromMemory, None, 3..40, Journals, "S3";
    a_repeated_vote_answered_from_memory_in_spans: RepeatedVoteFromMemory, None, 3..40, Spans, "S3";
    a_leadership_before_the_own_vote_is_durable: LeadsBeforeOwnVoteDurable, Promises, 0..40, Journals, "S3";
    a_leadership_before_the_own_vote_is_durable_in_spans: LeadsBeforeOwnVoteDurable, None, 1..40, Spans, "S3";
    a_vote_that_a_restart_forgets: LeadsBeforeOwnVoteDurable, Disks, 8..40, Journals, "S4";
    an_incarnation_that_is_not_durable: IncarnationNotDurable, None, 0..40, Journals, "D1";
    // Elections
    a_second_vote_in_a_term: SecondVote, None, 1..40, Journals, "S2";
    a_second_vote_in_a_term_in_spans: SecondVote, None, 1..40, Spans, "S2";
    a_vote_that_changes: SecondVote, None, 1..40, Journals, "S5";
    the_record_check_ignored: RecordCheckIgnored, None, 2..40, Journals, "S6";
    the_record_check_ignored_in_spans: RecordCheckIgnored, None, 2..40, Spans, "S6";
    half_an_even_number_as_a_quorum: QuorumOffByOne, None, 2..40, Journals, "S7";
    half_an_even_number_as_a_quorum_in_spans: QuorumOffByOne, None, 2..40, Spans, "S7";
    an_own_vote_that_counts_twice: SelfCountedTwice, None, 0..40, Journals, "S7";
    an_own_vote_that_counts_twice_in_spans: SelfCountedTwice, None, 0..40, Spans, "S7";
    // Records
    a_record_adopted_without_its_term: AdoptWithoutTerm, None, 1..40, Journals, "S8";
    a_record_adopted_that_is_not_ahead: AdoptNotAhead, None, 0..40, Journals, "L3";
    a_commit_of_an_older_terms_record: OlderTermCommitted, Disks, 0..40, Journals, "L4";
    no_no_op: NoNoOp, None, 0..40, Journals, "E8";
    // Leases and tokens
    a_lease_before_the_remainder_has_passed: LeaseBeforeRemainder, Promises, 0..40, Journals, "E1";
    a_lease_before_the_remainder_has_passed_in_spans: LeaseBeforeRemainder, None, 2..40, Spans, "E1";
    a_token_that_does_not_increase: TokenNotIncreased, Promises, 1..40, Journals, "F1";
    a_token_that_does_not_increase_in_spans: TokenNotIncreased, None, 27..40, Spans, "F1";
}

/// Which rules the traces of each fault are said to break, and after how many seeds:
/// `HUSTINGS_SURVEY=30 cargo test --release -p hustings-mutants faults::survey -- --ignored --nocapture`
#[test]
#[ignore = "a manual tool: set HUSTINGS_SURVEY"]
fn survey() {
    let seeds = std::env::var("HUSTINGS_SURVEY").expect("set HUSTINGS_SURVEY");
    let seeds: u64 = seeds.parse().expect("HUSTINGS_SURVEY is a number of seeds");
    let only = std::env::var("HUSTINGS_FAULTS").unwrap_or_default();
    println!("| fault | property | journals | spans |\n|---|---|---|---|");
    for mutant in Mutant::ALL.iter().filter(|mutant| !Mutant::PROTOCOLS.contains(mutant)) {
        let name = format!("{mutant:?}");
        if !only.is_empty() && !only.split(',').any(|known| known == name) {
            continue;
        }
        let (property, words) = mutant.rule().split_once(": ").unwrap_or(("", mutant.rule()));
        let [journals, spans] = found(*mutant, seeds).map(|found| {
            let found = found.iter().map(|(rule, seed, count)| format!("{rule} {seed} ({count})"));
            found.collect::<Vec<_>>().join(", ")
        });
        println!("| `{name}`: {words} | {property} | {journals} | {spans} |");
    }
}

/// A rule that is said to be broken, the first run that shows it, and how many do.
type Found = Vec<(&'static str, String, u64)>;

/// Returns the violations that the checker finds in the journals, and those in the spans.
fn found(mutant: Mutant, seeds: u64) -> [Found; 2] {
    let mut found = [Found::new(), Found::new()];
    switch(&[mutant]);
    for bias in [Bias::None, Bias::Promises] {
        for seed in 0..seeds {
            for (trace, found) in play(seed, bias).iter().zip(&mut found) {
                for rule in violated(&judge([trace])) {
                    match found.iter_mut().find(|(known, ..)| *known == rule) {
                        Some((_, _, count)) => *count += 1,
                        None => found.push((rule, format!("{bias:?} {seed}"), 1)),
                    }
                }
            }
        }
    }
    switch(&[]);
    found
}
