//! The fencing token, and the limits shared by every resource that checks one.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use crate::raft::types::{Term, fnv1a};

/// The default limit on a new leader's wait for an unfinished write of an older leader.
pub const FENCE_WAIT_MAX: Duration = Duration::from_secs(2);

/// The most by which a fencing token may exceed the highest that a resource has seen, which is 0 at
/// first. A token further ahead is refused.
///
/// Setting `fence_floor` or recovering a disk raises the token by at most 2^31, so the limit allows
/// over a hundred such jumps between two writes. A larger token is a mistake, such as a timestamp
/// in milliseconds, and accepting it would lock every leader out.
pub const FENCE_JUMP_MAX: u64 = 1 << 38;

/// A fencing token: strictly increasing from one leader of a group to the next.
///
/// Send it with every write. A resource that stores the highest token it has seen, and refuses
/// smaller ones, accepts no write of an old leader after one of a newer, however long the old one's
/// process was suspended. Make one such write before the work's first read: until then an old
/// leader can change the data.
///
/// `==`, `<` and `Hash` use the number alone. The order of fences from different groups means
/// nothing: [`Fence::group_key`] tells them apart.
#[derive(Clone, Copy)]
pub struct Fence {
    term: Term,
    group_key: i64,
}

impl Fence {
    pub(super) fn new(cluster: &str, group: &str, term: Term) -> Fence {
        Fence { term, group_key: group_key(cluster, group) }
    }

    /// Returns the token as a number, to send with a write.
    #[must_use]
    pub fn get(self) -> u64 {
        self.term.0
    }

    /// Returns the Raft term of the leader that holds this token. It is the token's number.
    #[must_use]
    pub fn term(self) -> Term {
        self.term
    }

    /// A hash of the names of this fence's cluster and group, for [`Fence::BIND_SQL`]. It is the
    /// same on every platform and in every release.
    #[must_use]
    pub fn group_key(self) -> i64 {
        self.group_key
    }
}

/// Hashes the names with FNV-1a; no name contains the separator 0xff. Databases store the result,
/// so it must never change.
pub(super) fn group_key(cluster: &str, group: &str) -> i64 {
    fnv1a(cluster.bytes().chain([0xff]).chain(group.bytes())).cast_signed()
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.get())
    }
}

impl fmt::Debug for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Fence").field(&self.term).finish()
    }
}

impl PartialEq for Fence {
    fn eq(&self, other: &Fence) -> bool {
        self.term == other.term
    }
}

impl Eq for Fence {}

impl PartialOrd for Fence {
    fn partial_cmp(&self, other: &Fence) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Fence {
    fn cmp(&self, other: &Fence) -> Ordering {
        self.term.cmp(&other.term)
    }
}

impl Hash for Fence {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.term.hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_key_that_databases_store_stays_the_same() {
        assert_eq!(group_key("planner", "main"), 4_287_676_800_676_651_889);
        assert_ne!(group_key("plan", "nermain"), group_key("planner", "main"));
    }
}
