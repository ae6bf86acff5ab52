//! The adversary that attacks leases. Its seeds run in `seeds.rs`.

use hustings::internal::sim::Detail;
use hustings::internal::sim::adversary;

/// The fingerprint depends neither on the level of logging nor on which properties are checked.
#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 1..=3 {
        let first = adversary::run(seed, Detail::Hash);
        assert_eq!(first.fingerprint, adversary::run(seed, Detail::All).fingerprint);
        assert_eq!(first.fingerprint, adversary::run_for_overlaps(seed, Detail::Hash).fingerprint);
    }

    assert_ne!(
        adversary::run(1, Detail::Hash).fingerprint,
        adversary::run(2, Detail::Hash).fingerprint
    );
}

/// Prints the log of one seed: `HUSTINGS_SEED=7 cargo test -F sim --test sim adversary::replay --
/// --ignored --nocapture`.
#[test]
#[expect(clippy::print_stdout, reason = "the story is what was asked for")]
#[ignore = "a manual tool: set HUSTINGS_SEED"]
fn replay() {
    let seed = std::env::var("HUSTINGS_SEED").expect("set HUSTINGS_SEED");
    let seed = seed.parse().expect("HUSTINGS_SEED is a number");

    let report = adversary::run(seed, Detail::All);
    for line in &report.log {
        println!("{line}");
    }
    println!("{report}");
    assert!(report.violation.is_none(), "seed {seed} breaks a property");
}
