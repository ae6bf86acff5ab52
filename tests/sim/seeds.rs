//! Runs many seeds of the three random simulations. A failing seed prints how to replay it.
//!
//! - `swarm` runs the state machine under a random mix of faults.
//! - `adversary` times its faults to break leases.
//! - `stack` runs complete electors, optionally with an operator who changes the cluster.
//!
//! Half of each test's seeds run the shipped defaults: see [`seed_at`].
//!
//! The suite `sim` runs a few seeds of each test. The optimized `tests/mutants` runs many.
//!
//! The long hunt: `cargo run --profile simulate -p hustings-cli -- sim hunt --net leases --seeds 0..1000000`.

use std::ops::Range;
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use hustings::config::{Config, Timing};
use hustings::internal::sim::Detail;
use hustings::internal::sim::adversary;
use hustings::internal::sim::adversary::Chains;
use hustings::internal::sim::stack;
use hustings::internal::sim::story::Story;
use hustings::internal::sim::swarm;
use hustings::internal::sim::swarm::{Bias, Report};
use hustings::types::{ClusterId, NodeId};

use crate::DOSES;

/// Runs the seeds on this many threads.
const THREADS: u64 = 2;

/// The largest number of seeds that any test runs in the full-stack simulator.
const SEEDS_MAX: usize = 200 * DOSES as usize;

/// The seed of a test's run with this index. Half run the defaults of `Service` and `hustings run`,
/// and half of those draw mistakes and their undoing. A quarter run the manual's other timings in
/// turn, and a quarter the core's own fast timing.
fn seed_at(index: u64) -> u64 {
    match index % 4 {
        0 => 10_000_000_000 + index / 4,
        1 => 20_000_000_000 + index / 4,
        2 => 50_000_000_000 + index / 4,
        _ => index / 4,
    }
}

/// Runs the seed with this index once for all tests.
fn shared_run(index: u64) -> &'static Report {
    static RUNS: [OnceLock<Report>; SEEDS_MAX] = [const { OnceLock::new() }; SEEDS_MAX];
    RUNS[index as usize].get_or_init(|| stack::run(seed_at(index), Detail::Hash))
}

fn shared_run_with_operator(index: u64) -> &'static (Report, stack::Actions) {
    static RUNS: [OnceLock<(Report, stack::Actions)>; SEEDS_MAX] =
        [const { OnceLock::new() }; SEEDS_MAX];
    RUNS[index as usize].get_or_init(|| stack::operate(seed_at(index), Detail::Hash))
}

/// The number of seeds for a slow simulator: few here, and many in the optimized `tests/mutants`.
fn few_or_many(few: u64, many: u64) -> u64 {
    if DOSES == 1 { few } else { many }
}

fn side_by_side(seeds: u64, run: fn(Range<u64>)) {
    let each = seeds / THREADS;
    thread::scope(|scope| {
        for part in 0..THREADS {
            scope.spawn(move || run(part * each..(part + 1) * each));
        }
    });
}

#[test]
fn random_faults_on_nodes_violate_no_property() {
    side_by_side(few_or_many(8, 1280), |seeds| {
        let runs = usize::try_from(seeds.end - seeds.start).expect("a small number");
        let (mut elections, mut exclusive, mut commits, mut wipes) = (0, 0, 0, 0);
        for seed in seeds.map(seed_at) {
            let report = swarm::run(seed, Bias::None, Detail::Hash);
            assert!(
                report.violation.is_none(),
                "{report}\nreplay: HUSTINGS_SEED={seed} cargo test -F sim --test sim swarm::replay -- --ignored --nocapture"
            );
            elections += report.elections;
            exclusive += report.exclusive;
            commits += report.commits;
            wipes += report.wipes;
        }
        // A simulator in which nothing happens proves nothing.
        assert!(elections > 3 * runs && exclusive > 2 * runs);
        assert!(commits > 4 * runs && wipes > runs / 4);
    });
}

#[test]
fn adversarial_schedules_violate_no_property() {
    side_by_side(few_or_many(24, 3200), |seeds| {
        let runs = seeds.end - seeds.start;
        let (mut chains, mut exclusive) = (Chains::default(), 0);
        // Some sequences are too rare with a long lease, so the fast timing keeps all its seeds.
        let of_members = seeds.clone().map(seed_at).filter(|seed| *seed >= 10_000_000_000);
        for seed in seeds.chain(of_members) {
            let (report, seen) = adversary::run_counting(seed, Detail::Hash);
            assert!(
                report.violation.is_none(),
                "{report}\nreplay: HUSTINGS_SEED={seed} cargo test -F sim --test sim adversary::replay -- --ignored --nocapture"
            );
            exclusive += report.exclusive;
            chains.add(&seen);
        }
        // Checks that the adversary reached each rare sequence of events often enough to test it.
        assert!(exclusive as u64 > runs, "{exclusive} terms were exclusive");
        for (name, times) in chains.all() {
            assert!(times >= runs / 50, "{name}: only {times} times in {runs} seeds");
        }
    });
}

#[test]
fn random_faults_on_electors_violate_no_property() {
    side_by_side(few_or_many(4, 192), |seeds| {
        let runs = usize::try_from(seeds.end - seeds.start).expect("a small number");
        let (mut elections, mut exclusive) = (0, 0);
        for index in seeds {
            let (seed, report) = (seed_at(index), shared_run(index));
            assert!(
                report.violation.is_none(),
                "{report}\nreplay: HUSTINGS_SEED={seed} cargo test -F sim --test sim stack::replay -- --ignored --nocapture"
            );
            elections += report.elections;
            exclusive += report.exclusive;
        }
        // A simulation in which nothing happens proves nothing.
        assert!(
            elections > 2 * runs && exclusive > runs,
            "{elections} elections, {exclusive} exclusive"
        );
    });
}

/// A run of the full-stack simulator is determined by its seed.
#[test]
fn the_same_seed_gives_the_same_run_of_electors() {
    // Index 3 has the fast timing, whose runs are the shortest.
    for index in few_or_many(3, 0)..few_or_many(4, 20) {
        let (seed, first) = (seed_at(index), shared_run(index));
        let second = stack::run(seed, Detail::All);
        assert_eq!(
            (first.fingerprint, first.steps),
            (second.fingerprint, second.steps),
            "seed {seed}"
        );
    }
    assert_ne!(shared_run(1).fingerprint, shared_run(2).fingerprint);
}

/// Cancelled work is overdue, and then ends long before it would count as stuck.
#[test]
fn the_watchdog_soon_forgets_overdue_work_that_has_ended() {
    let report = stack::run(10_000_000_025, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// A member returns to a former disk, and repeats its start's number. The leader must forget what the
/// process before it has reported.
#[test]
fn a_report_ends_with_the_process_that_made_it() {
    let (report, _) = stack::operate(50_000_705_051, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

#[test]
fn random_operator_actions_violate_no_property() {
    side_by_side(few_or_many(4, 384), |seeds| {
        let runs = seeds.end - seeds.start;
        let mut actions = stack::Actions::default();
        for index in seeds {
            let (seed, (report, ran)) = (seed_at(index), shared_run_with_operator(index));
            assert!(
                report.violation.is_none(),
                "{report}\nreplay: HUSTINGS_OPERATOR=1 HUSTINGS_SEED={seed} cargo test -F sim --test sim stack::replay -- --ignored --nocapture"
            );
            actions.add(ran);
        }
        assert!(actions.all().map(|(_, count)| count).sum::<u64>() >= 2 * runs, "{actions:?}");
        for (name, count) in actions.all() {
            assert!(count >= runs / 50, "{name}: only {count} times in {runs} seeds");
        }
    });
}

/// Recovery draws random numbers of its own, which must not affect the simulated run.
#[test]
#[ignore = "slow: .ci/simulate runs it"]
fn the_same_seed_gives_the_same_run_with_a_recovery() {
    let recovers = |index: &u64| {
        let (_, actions) = shared_run_with_operator(*index);
        actions.all().any(|(name, count)| name.starts_with("recover") && count > 0)
    };
    let index = (0..200).find(recovers).expect("some seed has a recovery");
    let (seed, (first, _)) = (seed_at(index), shared_run_with_operator(index));
    let (second, _) = stack::operate(seed, Detail::All);
    assert_eq!((first.fingerprint, first.steps), (second.fingerprint, second.steps), "seed {seed}");
}

/// Every seeded run can be written as a scenario script that reproduces it.
#[test]
fn the_story_of_a_seed_gives_the_same_events_as_the_seed() {
    for bias in Bias::ALL {
        // A thousand election timeouts of the default timing would only repeat the same commands.
        // Index 3 has the fast timing, whose runs are the shortest.
        let seeds = (few_or_many(3, 0)..few_or_many(4, 32))
            .map(|it| if bias == Bias::Losses { it / 2 } else { seed_at(it) });
        for seed in seeds {
            let story = swarm::story(seed, bias);
            let told =
                Story::parse("seed", &story).unwrap_or_else(|error| panic!("{error}\n{story}"));
            let ran = swarm::run(seed, bias, Detail::Hash);
            assert_eq!(
                told.run().fingerprint,
                ran.fingerprint,
                "seed {seed}, bias {bias:?}\n{story}"
            );
        }
    }
}

/// Volatile storage loses its state in a restart, but its documented guarantees still hold.
#[test]
fn random_faults_with_volatile_storage_violate_no_property() {
    for seed in (0..few_or_many(4, 160)).map(seed_at) {
        let report = swarm::run(seed, Bias::Volatile, Detail::Hash);
        assert!(
            report.violation.is_none(),
            "{report}\nreplay: HUSTINGS_BIAS=volatile HUSTINGS_SEED={seed} ..."
        );
    }
}

/// E10: with the smallest timing that is accepted, and slow observers, no lease lapses by itself.
#[test]
fn the_smallest_timing_keeps_its_leader() {
    let accepted = |timing: &Timing| {
        let name = NodeId::new("a").expect("a name");
        let mut config =
            Config::new(ClusterId::new("test").expect("a name"), name.clone(), vec![name]);
        config.timing = timing.clone();
        config.validate().is_ok()
    };
    let smallest = (1..)
        .map(|ms| Timing::of(Duration::from_millis(ms)))
        .find(accepted)
        .expect("some are accepted");
    for timing in [smallest, Timing::default()] {
        for seed in 0..DOSES {
            let report = stack::steady(seed, &timing, Detail::Hash);
            assert!(report.violation.is_none(), "{timing:?}: {report}");
        }
    }
}
