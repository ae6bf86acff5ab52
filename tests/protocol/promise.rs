//! Tests `Promises`, which a voter keeps, and the `Lease` that a leader derives from them, without
//! a node.
//!
//! A *promise* is a follower's lease grant: for that time it helps elect no other leader. `forbids`
//! returns how much longer the voter must refuse a candidate. `others_until` returns the time at
//! which its promises to all others than that candidate end.

use std::time::Duration;

use hustings::internal::promise::Promises;
use hustings::message::Instance;
use hustings::node::Lease;
use hustings::types::{DiskId, Incarnation, NodeId, StartId, Term, Time};

const MS: Duration = Duration::from_millis(1);

fn at(ms: u64) -> Time {
    Time(ms * 1_000_000)
}

fn instance(name: &str, incarnation: u64) -> Instance {
    let node = NodeId::new(name).expect("a name");
    Instance { node, disk: DiskId(1), incarnation: Incarnation(incarnation), start_id: StartId(1) }
}

#[test]
fn a_grant_to_a_new_leader_keeps_the_old_grant_in_force() {
    let mut promises = Promises::default();
    promises.give(at(0), &instance("a", 1), Term(1), 100 * MS);
    promises.give(at(10), &instance("b", 1), Term(2), 20 * MS);
    assert_eq!(promises.others_until(&instance("b", 1)), at(100));
    promises.release(&instance("b", 1), Term(2));
    assert_eq!(
        promises.others_until(&instance("c", 1)),
        at(100),
        "a resignation releases nothing that is owed to others"
    );
}

#[test]
fn a_restarted_leader_is_refused_like_any_other_candidate() {
    let mut promises = Promises::default();
    promises.give(at(0), &instance("a", 1), Term(1), 100 * MS);
    assert_eq!(promises.forbids(at(40), &instance("a", 1)), Duration::ZERO);
    assert_eq!(promises.forbids(at(40), &instance("a", 2)), 60 * MS);

    // Nor can the restarted leader release the promise that its earlier process got.
    promises.release(&instance("a", 2), Term(1));
    assert_eq!(promises.forbids(at(40), &instance("b", 1)), 60 * MS);
}

/// Two processes on copies of one disk can have the same incarnation.
#[test]
fn a_copy_of_the_leader_is_refused_like_any_other_candidate() {
    let mut promises = Promises::default();
    let (one, twin) = (instance("a", 1), Instance { start_id: StartId(2), ..instance("a", 1) });
    promises.give(at(0), &one, Term(1), 100 * MS);
    assert_eq!(promises.forbids(at(40), &twin), 60 * MS);
    assert_eq!(promises.others_until(&twin), at(100));

    // Nor can the copy release the promise that the original got.
    promises.release(&twin, Term(1));
    assert_eq!(promises.forbids(at(40), &instance("b", 1)), 60 * MS);

    // No start id stands for every other.
    let without_start_id = Instance { start_id: StartId(0), ..one };
    assert_eq!(promises.forbids(at(40), &without_start_id), 60 * MS);
}

#[test]
fn a_shorter_grant_never_shortens_a_longer_one() {
    let mut promises = Promises::default();
    promises.give(at(0), &instance("a", 1), Term(1), 100 * MS);
    promises.give(at(10), &instance("a", 1), Term(1), 20 * MS);
    assert_eq!(promises.others_until(&instance("b", 1)), at(100));
}

#[test]
fn a_resigned_leader_gets_no_more_grants_in_its_term() {
    let mut promises = Promises::default();
    promises.release(&instance("a", 1), Term(1));
    assert!(!promises.give(at(0), &instance("a", 1), Term(1), MS));
    assert!(promises.give(at(0), &instance("a", 1), Term(2), MS));
}

#[test]
fn a_restart_is_quarantined_for_the_longest_grant() {
    let promises = Promises::after_start(at(5), 100 * MS);
    assert_eq!(promises.quarantine(at(5)), 100 * MS);
    assert_eq!(promises.others_until(&instance("a", 1)), at(105));
}

#[test]
fn ending_the_nodes_own_lease_keeps_its_restart_quarantine() {
    let mut promises = Promises::after_start(at(0), 100 * MS);
    promises.keep_own_lease(at(300));
    promises.end_own_lease();
    assert_eq!(promises.others_until(&instance("a", 1)), at(100));
}

/// The *barrier*, here at 50 ms, is the time until which a former leader's lease may last.
#[test]
fn exclusive_needs_commit_barrier_and_lease() {
    let mut lease = Lease::new(at(50));
    lease.end = at(100);
    assert!(!lease.is_exclusive(at(60)), "not committed");
    lease.committed_at = at(20);
    assert!(!lease.is_exclusive(at(49)) && lease.is_exclusive(at(50)));
    assert!(lease.is_exclusive(at(99)) && !lease.is_exclusive(at(100)));
    assert!(lease.was_exclusive(at(100)) && !lease.was_exclusive(at(49)));
    lease.revoked = true;
    assert!(!lease.is_exclusive(at(60)));
}
