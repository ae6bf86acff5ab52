//! Tests that `swarm`, the simulator of the state machine under random faults, is deterministic and
//! can detect a violation. The ignored `replay`, `hunt` and `shrinks` are manual tools. The bulk of
//! its seeds run in `seeds.rs`.
//!
//! A *story* is a script that reproduces a run, and a *bias* selects the kinds of faults. Labels
//! such as V12 are rules of `src/properties.md`.

use std::path::{Path, PathBuf};
use std::time::Instant;

use hustings::internal::sim::Detail;
use hustings::internal::sim::story::Story;
use hustings::internal::sim::swarm;
use hustings::internal::sim::swarm::Bias;

/// The same seed gives the same run, to the last event.
#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in [1, 2, 3] {
        let first = swarm::run(seed, Bias::None, Detail::Hash);
        let second = swarm::run(seed, Bias::None, Detail::All);
        assert_eq!(first.fingerprint, second.fingerprint);
    }

    assert_ne!(
        swarm::run(1, Bias::None, Detail::Hash).fingerprint,
        swarm::run(2, Bias::None, Detail::Hash).fingerprint
    );
}

/// V17: a former disk returns after several changes of members, while the leader proclaims.
#[test]
fn an_outdated_member_catches_up_under_checkpoints() {
    let report = swarm::run(50_003_101_092, Bias::None, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// V17 and D4: no member recognizes a backup, which is then elected.
#[test]
fn a_leader_on_an_unrecognized_backup_counts_as_able_to_vote() {
    let report = swarm::run(50_003_104_391, Bias::None, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// The runs are identical on every platform. After an intended change of the core's behaviour,
/// `HUSTINGS_REWRITE=1 cargo test -F sim --test sim pinned` records the new ones.
#[test]
fn pinned_seeds_replay_to_the_last_event() {
    let pinned = std::fs::read_to_string(pinned_file()).expect("tests/sim/pinned.txt");
    for bias in Bias::ALL {
        let actual = pinned_line(bias, 0);
        assert!(pinned.lines().any(|line| line == actual), "{actual}: {ANOTHER_RUN}");
    }
}

mod long {
    use super::{ANOTHER_RUN, Bias, pinned_file, pinned_line};

    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn all_pinned_seeds_replay_to_the_last_event() {
        let header = "# bias seed steps hash; HUSTINGS_REWRITE=1 cargo test -F sim --test sim all_pinned -- --ignored";
        let mut actual = vec![header.to_owned()];
        for bias in Bias::ALL {
            actual.extend((0..8).map(|seed| pinned_line(bias, seed)));
        }

        if std::env::var_os("HUSTINGS_REWRITE").is_some_and(|value| value == "1") {
            std::fs::write(pinned_file(), actual.join("\n") + "\n").expect("it can be written");
        }

        let pinned = std::fs::read_to_string(pinned_file()).expect("tests/sim/pinned.txt");
        for (pinned, actual) in pinned.lines().zip(&actual) {
            assert_eq!(pinned, actual, "{ANOTHER_RUN}");
        }
        assert_eq!(pinned.lines().count(), actual.len());
    }
}

const ANOTHER_RUN: &str = "a seed gives another run; is that meant? See tests/sim/pinned.txt";

fn pinned_file() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sim/pinned.txt")
}

fn pinned_line(bias: Bias, seed: u64) -> String {
    let report = swarm::run(seed, bias, Detail::Hash);
    format!("{} {seed} {} {:016x}", bias.code(), report.steps, report.fingerprint)
}

/// Shows that a scenario's `require` can fail: with 30% message loss, the leader changes.
#[test]
fn a_liveness_requirement_fails_under_message_loss() {
    let script = "nodes a b\nstart a b\nrun until leader\nlink all delay=1ms loss=0.3\nrequire V12 for 30s\n";
    let output = Story::parse("s", script).expect("parses").tell();
    assert!(
        output.failures.iter().any(|failure| failure.text.contains("V12 violated")),
        "{:?}",
        output.failures
    );

    // The requirements do hold through a full partition and its end.
    let partitioned = "nodes a b c\nstart a b c\ncalm\nrun 2s\nrequire V1 within 1s\nrequire V6\nrequire V8 for 1s\n\
                cut all\nrun 3s\nrequire V5\nrequire V4 for 1s\nrequire V10\nopen all\nrequire V11 within 1s\n";
    assert_eq!(Story::parse("s", partitioned).expect("parses").tell().failures, []);
}

/// `HUSTINGS_SEED=7 cargo test -F sim --test sim swarm::replay -- --ignored --nocapture` tells the story of seed 7.
#[test]
#[expect(clippy::print_stdout, reason = "the story is what was asked for")]
#[ignore = "a manual tool: set HUSTINGS_SEED"]
fn replay() {
    let seed = std::env::var("HUSTINGS_SEED").expect("set HUSTINGS_SEED");
    let seed = seed.parse().expect("HUSTINGS_SEED is a number");

    let report = swarm::run(seed, bias(), Detail::All);
    for line in &report.log {
        println!("{line}");
    }
    println!("{}", swarm::story(seed, bias()));
    println!("{report}");
    assert!(report.violation.is_none(), "seed {seed} breaks a property");
}

/// `HUSTINGS_SEEDS=0..50000 HUSTINGS_BIAS=none cargo test --profile simulate -F sim --test sim swarm::hunt -- --ignored --nocapture`
/// runs those seeds, and says what the liveness properties measured.
#[test]
#[expect(clippy::print_stdout, reason = "the figures are what was asked for")]
#[ignore = "a manual tool: set HUSTINGS_SEEDS"]
fn hunt() {
    let seeds = std::env::var("HUSTINGS_SEEDS").expect("set HUSTINGS_SEEDS");
    let (from, to) = seeds.split_once("..").expect("HUSTINGS_SEEDS is FROM..TO");
    let (from, to): (u64, u64) = (from.parse().expect("a number"), to.parse().expect("a number"));

    let (began, mut broken, mut steps) = (Instant::now(), Vec::new(), 0);
    let (mut settled, mut healed, mut handed, mut resigned, mut kept) =
        (vec![], vec![], vec![], vec![], 0);
    let mut changes = Vec::new();
    for seed in from..to {
        let report = swarm::run(seed, bias(), Detail::Hash);
        steps += report.steps;
        settled.extend(report.figures.settled.map(|figure| (figure, seed)));
        healed.extend(report.figures.healed.map(|figure| (figure, seed)));
        handed.extend(report.figures.handed_over.map(|figure| (figure, seed)));
        resigned.extend(report.figures.resigned.map(|figure| (figure, seed)));
        changes.extend(report.figures.changes.map(|figure| (figure as f64, seed)));
        kept = kept.max(report.figures.kept_max);
        if report.violation.is_some() {
            println!("{report}");
            broken.push(seed);
        }
    }

    println!(
        "{} seeds, {steps} steps in {:?}, {} broken: {broken:?}",
        to - from,
        began.elapsed(),
        broken.len()
    );

    let figures = [
        ("V1 settled", settled),
        ("V11 healed", healed),
        ("V7 handed over", handed),
        ("V9 resigned", resigned),
        ("V12 changes", changes),
    ];
    for (what, mut figures) in figures {
        figures.sort_by(|a, b| a.0.total_cmp(&b.0));
        let Some((max, seed)) = figures.last() else { continue };
        let quantile = |part: f64| figures[(figures.len() as f64 * part) as usize].0;
        println!(
            "{what}: {} seeds, p50 {:.2}, p99 {:.2}, max {max:.2} (seed {seed})",
            figures.len(),
            quantile(0.5),
            quantile(0.99)
        );
    }

    println!("V10 kept: {kept} characters at most");
    assert!(broken.is_empty(), "{broken:?} break a property");
}

fn bias() -> Bias {
    let code = std::env::var("HUSTINGS_BIAS").unwrap_or_else(|_| "none".to_owned());
    Bias::ALL.into_iter().find(|bias| bias.code() == code).expect("HUSTINGS_BIAS is a bias")
}

/// `HUSTINGS_SHRINK=7 HUSTINGS_BIAS=none cargo test --profile simulate -F sim --test sim swarm::shrinks -- --ignored --nocapture`
/// prints the short story of a failing seed.
#[test]
#[expect(clippy::print_stdout, reason = "the story is what was asked for")]
#[ignore = "a manual tool: set HUSTINGS_SHRINK"]
fn shrinks() {
    let seed = std::env::var("HUSTINGS_SHRINK").expect("set HUSTINGS_SHRINK");
    let seed = seed.parse().expect("HUSTINGS_SHRINK is a number");
    match hustings::internal::sim::shrink(seed, bias(), 2000) {
        Some(shrunk) => println!(
            "{}\n{} commands of {}, {} runs",
            shrunk.story, shrunk.commands, shrunk.commands_before, shrunk.runs
        ),
        None => println!("seed {seed} holds"),
    }
}
