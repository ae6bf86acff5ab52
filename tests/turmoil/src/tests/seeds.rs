//! Runs clusters under random faults, one run per seed. A failure prints how to replay its seed.

use std::time::Duration;

use crate::play::play;
use hustings::internal::sim::run_parallel;

/// The number of seeds, which are split among tests to run in parallel.
const SEEDS: u64 = 60;
const PARTS: u64 = 2;

fn part(part: u64) {
    let mut works = 0;
    for seed in (part..SEEDS).step_by(usize::try_from(PARTS).expect("a small number")) {
        let outcome = play(seed);
        assert!(
            outcome.violation.is_none(),
            "seed {seed}: {:?}\nreplay: HUSTINGS_SEED={seed} cargo test -p hustings-turmoil replay -- --ignored --nocapture",
            outcome.violation
        );
        works += outcome.works;
    }
    // Require that the faults restarted the work often, or the runs would have tested little.
    assert!(
        works > 2 * usize::try_from(SEEDS / PARTS).expect("a small number"),
        "work began {works} times"
    );
}

#[test]
fn seeds_of_the_first_part_violate_no_property() {
    part(0);
}

#[test]
fn seeds_of_the_second_part_violate_no_property() {
    part(1);
}

/// The same seed gives the same run, to the last event of every member.
#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 0..12 {
        let (first, second) = (play(seed), play(seed));
        let differs = first.lines.iter().zip(&second.lines).find(|(a, b)| a != b);
        assert_eq!(differs, None, "seed {seed}");
        assert_eq!(first, second, "seed {seed}");
    }
    assert_ne!(play(1).lines, play(2).lines);
}

/// `HUSTINGS_SEED=7 cargo test -p hustings-turmoil replay -- --ignored --nocapture` tells what happens in
/// seed 7.
#[test]
#[ignore = "a manual tool: set HUSTINGS_SEED"]
fn replay() {
    let seed = std::env::var("HUSTINGS_SEED").expect("set HUSTINGS_SEED");
    let outcome = play(seed.parse().expect("HUSTINGS_SEED is a number"));
    println!(
        "{}\n{:?}, settled in {:?}",
        outcome.lines.join("\n"),
        outcome.violation,
        outcome.settled
    );
    assert_eq!(outcome.violation, None);
}

/// `HUSTINGS_SEEDS=0..5000 cargo test -p hustings-turmoil hunt -- --ignored --nocapture` runs those seeds,
/// and names those that fail.
#[test]
#[ignore = "a manual tool: set HUSTINGS_SEEDS"]
fn hunt() {
    let range = std::env::var("HUSTINGS_SEEDS").expect("set HUSTINGS_SEEDS");
    let (from, to) = range.split_once("..").expect("HUSTINGS_SEEDS is a range: 0..5000");
    let [from, to] =
        [from, to].map(|end| end.parse().expect("HUSTINGS_SEEDS is a range of numbers"));
    let (mut failed, mut works, mut slowest) = (0, 0, Duration::ZERO);
    run_parallel(from..to, 2, &play, &mut |seed, outcome| {
        if let Some(violation) = &outcome.violation {
            println!("seed {seed}: {violation}");
            failed += 1;
        }
        works += outcome.works;
        slowest = slowest.max(outcome.settled);
        true
    });
    println!(
        "{failed} seeds failed; work began {works} times; the slowest settled in {slowest:?} once all was well"
    );
    assert_eq!(failed, 0);
}
