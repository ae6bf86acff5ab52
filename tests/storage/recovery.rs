//! Tests recovery after a majority of disks is lost: which fencing tokens a recovered member
//! issues, and which groups are recovered.
//!
//! A term serves as a fencing token (a fence). Recovery raises a member's term above the floor, the
//! operator's lower bound. Members that are recovered separately must not issue the same tokens.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hustings::config::FENCE_FLOOR_MAX;
use hustings::internal::recovery::{Plan, read, recover, recovered};
use hustings::internal::slot::{Owner, Slot};
use hustings::record::{HardState, Member, Record, RecordId};
use hustings::storage::FileStorage;
use hustings::storage::Storage;
use hustings::types::{ClusterId, DiskId, GroupId, Term};

use crate::support::bench::node;

/// Recovery skips at least this many terms, and gives each member ranges of this size.
const MILLION: u64 = 1_000_000;

fn group(name: &str) -> GroupId {
    GroupId::new(name).expect("a name")
}

fn cluster() -> ClusterId {
    ClusterId::new("test").expect("a name")
}

/// Returns a state at `term` whose record lists `members`. It has no record if they are empty.
fn state(members: &[&str], term: u64) -> HardState {
    let member = |name: &&str| Member { node: node(name), disk: DiskId(7), voter: true };
    let mut members: Vec<Member> = members.iter().map(member).collect();
    members.sort_by(|a, b| a.node.cmp(&b.node));
    let record = (!members.is_empty()).then(|| {
        let id = RecordId { term: Term(term), index: 17 };
        Record { id, parent: RecordId::default(), members, proclaimed: "here".into() }.into()
    });
    HardState { term: Term(term), record, ..HardState::new(DiskId(7), Duration::from_millis(150)) }
}

fn slot(name: &str, state: HardState) -> Slot {
    let owner = Owner { cluster: cluster(), group: GroupId::default(), node: node(name) };
    Slot { sequence: 1, owner, state }
}

/// Recovers the member, and checks its new term. The term may lie up to 251 ranges above the least
/// possible one, because every 251st range belongs to a given member.
fn recovery(name: &str, state: HardState, floor: u64) -> HardState {
    let before = state.term.0;
    let after = recovered(&slot(name, state), floor).expect("it is a member");
    let least = floor.max(before + MILLION);
    assert!((least..least + 251 * MILLION).contains(&after.term.0), "{before} => {:?}", after.term);
    after
}

/// Asserts that the terms of different members are at least a million apart.
fn assert_disjoint(terms: &[(&str, u64)]) {
    for (one, other) in terms.iter().flat_map(|one| terms.iter().map(move |other| (one, other))) {
        assert!(one.0 == other.0 || one.1.abs_diff(other.1) >= MILLION, "{one:?} and {other:?}");
    }
}

/// Rule F1 of docs/guarantees.md: recovers each member from every member list that includes it, at
/// several terms and floors.
#[test]
fn members_with_different_terms_records_and_floors_get_disjoint_fences() {
    let names = ["n0", "n1", "n2", "n3", "n4"];
    let mut terms = Vec::new();
    // Each bit of `listed` selects one name.
    for listed in 1..32 {
        let members: Vec<&str> =
            (0..5).filter(|at| listed >> at & 1 == 1).map(|at| names[at]).collect();
        for term in [1, 41, MILLION - 1, MILLION + 1, 144 * MILLION, 5000 * MILLION] {
            for floor in [0, 2 * MILLION, 145 * MILLION, FENCE_FLOOR_MAX] {
                let after = |name| recovery(name, state(&members, term), floor).term.0;
                terms.extend(members.iter().map(|name| (*name, after(name))));
            }
        }
    }
    assert_disjoint(&terms);
}

/// With 64 arbitrary names, several map to the same preferred range of terms.
#[test]
fn members_of_the_largest_cluster_get_disjoint_fences_however_often_they_are_recovered() {
    let names: Vec<String> = (0..64_u64).map(|at| format!("{:x}", at * 0x9e37_79b9)).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut terms = Vec::new();
    for name in &names {
        let mut state = state(&names, 41);
        for _ in 0..20 {
            state = recovery(name, state, 0);
            terms.push((*name, state.term.0));
        }
    }
    assert_disjoint(&terms);
}

#[test]
fn the_fences_of_earlier_recoveries_are_possible_floors() {
    let term = 5000 * MILLION;
    recovery("a", state(&["a", "b"], term), term + 300 * MILLION);
    for (term, floor, words) in [(term, 2 * term, "highest possible"), (u64::MAX - 9, 0, "no term")]
    {
        let error = recovered(&slot("a", state(&["a"], term)), floor).expect_err("too high");
        assert!(error.to_string().contains(words), "{error}");
    }
}

/// Returns a data directory of `a` with `good` recoverable groups, one group that was never
/// bootstrapped, and one from which `a` was removed.
fn disk(good: usize) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    let good = (0..good).map(|at| (group(&format!("g{at}")), state(&["a", "b", "c"], 41)));
    let others = [(group("new"), state(&[], 0)), (group("left"), state(&["b", "c"], 41))];
    let mut storage = FileStorage::open(dir.path(), &cluster(), &node("a")).expect("a sound disk");
    storage.save(&good.chain(others).collect::<Vec<_>>()).expect("a sound disk");
    dir
}

fn recovered_groups(dir: &Path) -> Vec<String> {
    let states = read(dir).expect("readable").states;
    let recovered = states.iter().filter(|slot| slot.state.term > Term(MILLION));
    recovered.map(|slot| slot.owner.group.to_string()).collect()
}

fn bytes(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).expect("a directory").map(|file| file.expect("a file").path());
    paths.map(|path| (path.clone(), fs::read(path).expect("a file"))).collect()
}

/// Covers both layouts: one file for each of up to eight groups, and a file that more groups share.
#[test]
fn groups_that_cannot_be_recovered_are_skipped_and_named() {
    for good in [2, 9] {
        let dir = disk(good);
        let plan = Plan::new(dir.path(), &[], 0).expect("some groups are good");
        let [(left, removed), (new, blank)] = plan.skipped() else { panic!("{plan:?}") };
        assert!(*left == group("left") && removed.contains("removed"), "{plan:?}");
        assert!(*new == group("new") && blank.contains("never bootstrapped"), "{plan:?}");
        Plan::new(dir.path(), &[group("g1")], 0).and_then(Plan::apply).expect("it is good");
        assert_eq!(recovered_groups(dir.path()), ["g1"]);
        recover(dir.path(), 0).expect("some groups are good");
        assert_eq!(recovered_groups(dir.path()).len(), good);
        assert_eq!(read(dir.path()).expect("readable").states.len(), good + 2);
    }
}

#[test]
fn a_refused_recovery_changes_no_file() {
    let refused = |dir: &Path, groups: &[&str], floor, words: &str| {
        let (before, groups) = (bytes(dir), groups.iter().map(|name| group(name)));
        let result = Plan::new(dir, &groups.collect::<Vec<_>>(), floor).and_then(Plan::apply);
        let error = result.expect_err(words).to_string();
        assert!(error.contains(words) && !error.to_lowercase().contains("empty"), "{error}");
        assert!(bytes(dir) == before, "{words}: a file was changed");
    };
    for good in [2, 9] {
        let dir = disk(good);
        refused(dir.path(), &["g0", "typo"], 0, "has no group typo");
        refused(dir.path(), &["g0", "new"], 0, "test/new/a holds no record");
        refused(dir.path(), &["g0", "left"], 0, "it was removed");
        refused(dir.path(), &[], u64::MAX, "cannot begin above");
    }
    refused(disk(0).path(), &[], 0, "was not changed");

    // The fault is in the last file.
    let (dir, other) = (disk(2), tempfile::tempdir().expect("a directory"));
    let mut storage = FileStorage::open(other.path(), &cluster(), &node("b")).expect("a disk");
    storage.save(&[(group("z"), state(&["b"], 41))]).expect("a sound disk");
    let last = dir.path().join("group-z.state");
    fs::copy(other.path().join("group-z.state"), &last).expect("a file");
    refused(dir.path(), &[], 0, "belongs to test/z/b");
    fs::rename(&last, dir.path().join("z-copy.state")).expect("a file");
    refused(dir.path(), &[], 0, "move copies of state files");
    fs::write(&last, "rot").expect("a file");
    refused(dir.path(), &[], 0, "unreadable");
}
