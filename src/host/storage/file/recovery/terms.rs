//! Chooses the term at which a member continues alone after most disks were lost. Terms serve as
//! fencing tokens, so it must exceed every used term and the operator's lower bound, the floor.
//!
//! Terms are divided into ranges, and range `n` belongs to lane `n % LANES`. Each member has a lane
//! and recovers to the start of one of its ranges. Members of different lanes therefore never share
//! a range, whatever their terms and floors are.
//!
//! Two members may be recovered without knowing of each other, and must not issue the same tokens.

use super::super::slot::Slot;
use crate::raft::config::FENCE_FLOOR_MAX;
use crate::raft::record::{MEMBERS_MAX, Record};
use crate::raft::types::{NodeId, Term};

/// The number of terms that lost members may have begun unknown to the survivor: two days of one
/// election every 150 ms.
const UNSEEN_TERMS: u64 = 1_000_000;

/// The terms per range: a recovered cluster can hold this many elections before the next range.
const RANGE: u64 = 1_000_000;

/// The number of lanes: a prime above any difference between two bytes of a name. More lanes would
/// use up terms faster.
const LANES: u64 = 251;
const _: () = assert!(LANES > MEMBERS_MAX as u64);

/// The maximum distance above the member's term of a fence floor beyond [`FENCE_FLOOR_MAX`].
/// Fencing tokens from other recoveries are within it; a mistyped number is not.
const FLOOR_AHEAD_MAX: u64 = 1 << 30;

/// Returns the start of this member's first range above all terms that may have been used.
pub(super) fn after_recovery(slot: &Slot, record: &Record, floor: u64) -> Result<Term, String> {
    let term = slot.state.term.0;
    let floor_max = term.saturating_add(FLOOR_AHEAD_MAX).max(FENCE_FLOOR_MAX);
    if floor > floor_max {
        return Err(format!(
            "cannot begin above {floor}: from term {term} the highest possible floor is {floor_max}"
        ));
    }

    // `first` is the lowest range that is safe. Round it up to the next one of this member's lane.
    let first = term.saturating_add(UNSEEN_TERMS).max(floor).div_ceil(RANGE);
    let range = first + (lane(slot, record) + LANES - first % LANES) % LANES;
    let start = range.checked_mul(RANGE);
    start.map(Term).ok_or_else(|| format!("has no term left after {term}"))
}

/// Derives the member's lane from its name, so that it is the same in records that list other
/// members. If names in the record collide, the later one takes the next free lane.
fn lane(slot: &Slot, record: &Record) -> u64 {
    // A recovery leaves a record with one member, and its chosen term in `votes_above`.
    let Term(recovered_at) = slot.state.votes_above.unwrap_or_default();
    if record.members.len() == 1 && recovered_at > 0 && recovered_at.is_multiple_of(RANGE) {
        // A repeated recovery: the record no longer shows the collisions that the first one avoided.
        return recovered_at / RANGE % LANES;
    }
    let mut taken = Vec::new();
    for member in record.members.iter().take(MEMBERS_MAX) {
        let mut lane = preferred_lane(&member.node);
        while taken.contains(&lane) {
            lane = (lane + 1) % LANES;
        }
        if member.node == slot.owner.node {
            return lane;
        }
        taken.push(lane);
    }
    preferred_lane(&slot.owner.node)
}

/// Hashes a name to a lane. Names that differ in one character or a two-digit number never collide.
fn preferred_lane(node: &NodeId) -> u64 {
    node.as_str().bytes().fold(0, |lane, byte| (lane * 10 + u64::from(byte)) % LANES)
}
