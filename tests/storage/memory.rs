//! The storage that keeps states in memory.

use std::time::Duration;

use hustings::internal::VolatileStorage;
use hustings::record::HardState;
use hustings::storage::Storage;
use hustings::types::{DiskId, GroupId, Term};

#[test]
fn a_clone_shares_nothing() {
    let state =
        |term| HardState { term: Term(term), ..HardState::new(DiskId::NONE, Duration::ZERO) };
    let group = GroupId::default();
    let mut one = VolatileStorage::new();
    one.save(&[(group.clone(), state(1))]).expect("memory");
    let mut other = one.clone();
    other.save(&[(group.clone(), state(2))]).expect("memory");
    assert_eq!(one.load(&group).expect("memory"), Some(state(1)));
    assert_eq!(other.load(&group).expect("memory"), Some(state(2)));
}
