//! Majority arithmetic.

/// Returns the size of a quorum among `voters`: a strict majority.
#[must_use]
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// The state of a round of votes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tally {
    /// A quorum granted.
    Won,
    /// Too many voters refused for a quorum to be reached.
    Lost,
    /// The round is undecided.
    Open,
}

impl Tally {
    /// Returns the state of a round in which, of `voters`, `granted` agreed and `denied` refused.
    #[must_use]
    pub fn of(granted: usize, denied: usize, voters: usize) -> Tally {
        let needed = quorum(voters);
        if granted >= needed {
            Tally::Won
        } else if voters.saturating_sub(denied) < needed {
            Tally::Lost
        } else {
            Tally::Open
        }
    }
}

/// Returns the largest value that a quorum of `values` reaches or exceeds. Sorts `values` in place.
///
/// Given each voter's last contact time, this is the time since which a majority has been heard
/// from. Returns `None` if `values` is empty.
#[must_use]
pub fn reached<T: Ord + Copy>(values: &mut [T]) -> Option<T> {
    let needed = quorum(values.len());
    values.sort_unstable_by(|a, b| b.cmp(a));
    values.get(needed - 1).copied()
}

/// Returns the `needed`-th smallest of `values`, counted from 1, or `None` if `needed` is 0 or
/// exceeds their number. Sorts `values` in place.
#[must_use]
pub fn within<T: Ord + Copy>(values: &mut [T], needed: usize) -> Option<T> {
    values.sort_unstable();
    values.get(needed.checked_sub(1)?).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
