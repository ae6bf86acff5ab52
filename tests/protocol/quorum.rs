//! The arithmetic of majorities.

use hustings::internal::quorum::{Tally, quorum, reached, within};

#[test]
fn a_quorum_is_a_strict_majority() {
    let sizes: Vec<usize> = (1..=7).map(quorum).collect();
    assert_eq!(sizes, [1, 2, 2, 3, 3, 4, 4]);
}

#[test]
fn two_quorums_always_overlap() {
    for voters in 1..=9 {
        assert!(2 * quorum(voters) > voters);
    }
}

#[test]
fn a_round_is_lost_as_soon_as_no_quorum_is_left() {
    assert_eq!(Tally::of(1, 2, 4), Tally::Lost);
    assert_eq!(Tally::of(1, 1, 4), Tally::Open);
    assert_eq!(Tally::of(3, 1, 4), Tally::Won);
    assert_eq!(Tally::of(1, 0, 1), Tally::Won);
}

#[test]
fn reached_and_within_select_by_rank() {
    assert_eq!(reached(&mut [9, 1, 5]), Some(5));
    assert_eq!(reached(&mut [9, 1, 5, 7]), Some(5));
    assert_eq!(reached(&mut [3]), Some(3));
    assert_eq!(within(&mut [9, 1, 5], 2), Some(5));
    assert_eq!(within(&mut [9], 2), None);
}
