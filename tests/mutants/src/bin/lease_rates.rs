//! Measures how often the adversary catches each promise or lease fault.
//!
//! Usage: `cargo run --release -p hustings-mutants --bin lease_rates [SEEDS [FIRST]]`
//!
//! Out of `SEEDS` seeds (default 10,000), it counts those that break any rule, and those in which
//! two nodes are exclusive at once when no other rule is checked.

#![expect(clippy::print_stdout, reason = "the table is what was asked for")]

use std::collections::BTreeMap;

use hustings::internal::sim::Detail;
use hustings::internal::sim::adversary::{run, run_for_overlaps};
use hustings::internal::sim::swarm::Report;
use hustings::mutant::{Mutant, switch};

/// The faults that affect promises and leases.
const LEASES: [Mutant; 24] = [
    Mutant::PreVoteIgnoresPromise,
    Mutant::PromiseIgnored,
    Mutant::EarlyGrantWithoutRemainder,
    Mutant::LeaseBeforeRemainder,
    Mutant::NewLeaderForgetsOldPromise,
    Mutant::ResignReleasesOthers,
    Mutant::OwnLeaseNotOwed,
    Mutant::OneLengthForAllAcks,
    Mutant::LapsedGuardValid,
    Mutant::NowBeforeInput,
    Mutant::OwnLeaseWithoutDrift,
    Mutant::ResignBeforeWorkEnded,
    Mutant::ClearOwnClearsOthers,
    Mutant::GraceCountsAsLease,
    Mutant::TransferIgnoresPromises,
    Mutant::EvidenceWithoutReconnect,
    Mutant::LeaseFromReceipt,
    Mutant::LeaseWithoutMargin,
    Mutant::NoQuarantine,
    Mutant::PromiseDroppedOnHigherTerm,
    Mutant::TransferKeepsLease,
    Mutant::ResignBeforeGuardRevoked,
    Mutant::SmallPromiseMax,
    Mutant::AnyMessageCounts,
];

fn main() {
    let mut args = std::env::args().skip(1).map(|arg| arg.parse::<u64>().expect("a number"));
    let seeds = args.next().unwrap_or(10_000);
    let first = args.next().unwrap_or(0);
    println!("of {seeds} seeds from {first}        any rule  first      overlaps  first   rules");
    for mutant in LEASES {
        switch(&[mutant]);
        let (any, first_any, rules) = hits(first, seeds, run);
        let (overlaps, first_overlap, _) = hits(first, seeds, run_for_overlaps);
        let name = format!("{mutant:?}");
        println!(
            "{name:<28} {any:>7} {first_any:>7}      {overlaps:>7} {first_overlap:>7}   {rules:?}"
        );
    }
}

/// Returns the number of seeds that catch the enabled fault, the first such seed, and the count by
/// rule.
fn hits(
    first: u64,
    seeds: u64,
    run: fn(u64, Detail) -> Report,
) -> (u64, String, BTreeMap<&'static str, u64>) {
    let mut count = 0;
    let mut earliest = None;
    let mut rules = BTreeMap::new();
    for seed in first..first + seeds {
        if let Some(violation) = run(seed, Detail::Hash).violation {
            count += 1;
            earliest.get_or_insert(seed);
            *rules.entry(violation.property).or_default() += 1;
        }
    }
    (count, earliest.map_or_else(|| "-".to_owned(), |seed| seed.to_string()), rules)
}
