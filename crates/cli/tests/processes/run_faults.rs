//! `hustings run` under seeded kills, pauses and partitions, judged by what its children wrote.
//!
//! `FAULT_SEED=N` selects another order of faults.

#![cfg(target_os = "linux")]

mod child;
mod faults;
mod judge;
pub(super) mod processes;
mod store;

use std::assert_matches;
use std::collections::BTreeMap;
use std::io::Write as _;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use self::faults::{FAULTS, Fault, FaultCluster, Target};
use self::judge::Violation;
use crate::support::process;

#[test]
fn one_fault_of_each_kind_causes_no_overlap_and_leaves_no_orphan() {
    survive(FAULTS.len());
}

/// As the guide warns, nothing can end the child while its supervisor and guard are both suspended.
/// This test uses that limit to show that `judge` detects a real overlap.
#[test]
fn a_child_whose_supervisor_and_guard_are_stopped_is_caught_and_fenced_out() {
    if process::is_child() {
        return child::main();
    }
    let mut cluster = FaultCluster::start();
    cluster.inject(Fault::LongPause(Target::SupervisorAndGuard), true);
    cluster.stop();
    let writes = cluster.writes();
    let violations = judge::violations(&writes, cluster.freezes());
    assert_matches!(violations[..], [Violation::Overlap { .. }, ..]);
    assert!(judge::Summary::of(&writes).refused > 0);
}

mod long {
    #[test]
    #[ignore = "takes minutes"]
    fn two_hundred_faults_cause_no_overlap_and_leave_no_orphan() {
        super::survive(200);
    }
}

fn survive(count: usize) {
    if process::is_child() {
        return child::main();
    }
    let seed = std::env::var("FAULT_SEED").map_or(1, |seed| seed.parse().expect("a number"));
    let mut rng = StdRng::seed_from_u64(seed);
    let mut plan: Vec<_> = FAULTS.into_iter().cycle().take(count).collect();
    plan.shuffle(&mut rng);

    let mut cluster = FaultCluster::start();
    let mut injected = BTreeMap::new();
    for (number, fault) in plan.into_iter().enumerate() {
        let ignores_sigterm = rng.random_ratio(2, 3);
        cluster.inject(fault, ignores_sigterm);
        *injected.entry(fault).or_insert(0) += 1;
        let violations = judge::violations(&cluster.writes(), cluster.freezes());
        assert!(
            violations.is_empty(),
            "seed {seed}, fault {number}: {fault:?}, ignores SIGTERM: {ignores_sigterm}\n{violations:#?}"
        );
    }
    cluster.stop();

    let writes = cluster.writes();
    assert_eq!(judge::violations(&writes, cluster.freezes()), [], "seed {seed}");
    assert_eq!(injected.len(), FAULTS.len());
    let summary = judge::Summary::of(&writes);
    assert!(summary.refused > 0, "no frozen child wrote late: {summary:?}");
    assert!(summary.ignored_sigterm > 0, "no child wrote after SIGTERM: {summary:?}");
    let _ = writeln!(std::io::stderr(), "seed {seed}: {count} faults, {summary:?}, {injected:?}");
}
