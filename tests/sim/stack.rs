//! The full-stack simulator, which runs whole electors and their work in virtual time. Its seeds
//! run in `seeds.rs`.

use hustings::internal::sim::Detail;
use hustings::internal::sim::stack;

/// The other member has only the witness's old address, so every handover to it fails. The leader
/// also stretches its timing while its group is steady.
#[test]
fn a_distant_witness_that_has_moved_leads_long_enough_to_be_added_again() {
    let (report, _) = stack::operate(10_000_001_212, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// The tolerance is 10 s, and a round trip takes 1.8 s. A sole voter has measured none in its election.
#[test]
fn a_sole_voter_adds_a_member_that_is_more_than_six_heartbeats_away() {
    let (report, _) = stack::operate(20_000_001_266, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// One voter runs under another cluster's name, and the leader was elected less than an election
/// timeout before it crashes.
#[test]
fn a_new_leader_counts_no_voter_that_has_not_answered_it() {
    let (report, _) = stack::operate(50_000_000_447, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// V19: after a recovery from one disk, the sole voter adds a member, and is then paused for 1.5 s.
#[test]
fn a_member_that_started_alone_keeps_the_default_tolerance_for_its_stalls() {
    let (report, _) = stack::operate(900_026, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// V17: a member is moved while a voter is cut off, and then loses its disk. That voter is elected.
#[test]
fn a_new_leader_learns_the_address_of_a_move_that_it_missed() {
    let (report, _) = stack::operate(20_003_100_596, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// F1: the tolerance is 10 s, and a round trip takes 2.2 s. The only bootstrap member of two pods
/// loses its disk.
#[test]
fn a_wiped_pod_finds_its_cluster_at_the_greatest_distance() {
    let (report, _) = stack::operate(20_003_100_410, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// V14: the application drops its scheduler just as the lease lapses, and a job still cleans up.
#[test]
fn a_job_that_outlasts_its_scheduler_counts_as_work() {
    let report = stack::run(10_003_200_387, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// E15: the leader's work is dropped one margin before its lease ends, and the leader then resigns.
#[test]
fn a_successor_begins_after_the_valid_until_of_a_lapsed_lease() {
    let report = stack::run(700_636, Detail::Hash);
    assert!(report.violation.is_none(), "{report}");
}

/// Shrinking produces a script only for a seed that violates a property.
#[test]
fn shrinking_a_passing_seed_gives_no_story() {
    assert_eq!(stack::shrink(0, 10), None);
}

/// Prints the log of one seed. Set `HUSTINGS_OPERATOR=1` to add a simulated operator's actions.
/// `HUSTINGS_SEED=7 cargo test -F sim --test sim stack::replay -- --ignored --nocapture`
#[test]
#[expect(clippy::print_stdout, reason = "the log is what was asked for")]
#[ignore = "a manual tool: set HUSTINGS_SEED"]
fn replay() {
    let seed = std::env::var("HUSTINGS_SEED").expect("set HUSTINGS_SEED");
    let seed = seed.parse().expect("HUSTINGS_SEED is a number");

    let report = match std::env::var_os("HUSTINGS_OPERATOR") {
        Some(_) => stack::operate(seed, Detail::All).0,
        None => stack::run(seed, Detail::All),
    };

    for line in &report.log {
        println!("{line}");
    }
    println!("{report}");
    assert!(report.violation.is_none(), "seed {seed} breaks a property");
}

mod long {
    use super::*;

    /// Seeds in which the checker once reported a violation where there was none.
    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn seeds_that_once_gave_false_violations_pass() {
        // The leader's disk hung until the faults ended, and its work took a second to end.
        let leader_disk_hung = 38_225;
        // A member had reached a quorum of the members that it knew, while one of them was removed.
        let reached_a_leaving_voter = 64_492;
        // A fourth voter had joined by itself. Its disk and another hung, so nothing could commit.
        let two_of_four_disks_hung = 10_006_012_027;

        for seed in [leader_disk_hung, reached_a_leaving_voter, two_of_four_disks_hung] {
            let report = stack::run(seed, Detail::Hash);
            assert!(report.violation.is_none(), "{report}");
        }
    }

    /// E13: the only voter adds three members within two seconds. Its driver then stalls, and it is cut
    /// off, so only the watchdog can end its work before the successor's begins.
    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn work_that_began_on_a_sole_voter_ends_with_its_first_limited_lease() {
        let (report, _) = stack::operate(10_000_001_017, Detail::Hash);
        assert!(report.violation.is_none(), "{report}");
    }
}
