//! A node's persistent state: the hard state and, within it, the membership record, which is the
//! whole replicated log.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::raft::types::{ClusterHash, DiskId, Incarnation, NodeId, Term, fnv1a};

/// The maximum size of the value that a leader replicates (proclaims) to all members, in bytes.
pub const PROCLAIMED_LEN_MAX: usize = 64 * 1024;
/// The largest number of members.
pub const MEMBERS_MAX: usize = 64;

/// The largest valid index. No correct leader reaches it, so the next index never overflows.
const INDEX_MAX: u64 = u64::MAX / 2;

/// The term and index of a record: the paper's `(lastLogTerm, lastLogIndex)`, in the order in which
/// §5.4.1 compares logs.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct RecordId {
    /// The term of the leader that created it; 0 for the first record, which no leader created.
    pub term: Term,
    /// Its index: one more than its parent's.
    pub index: u64,
}

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({},{})", self.term.0, self.index)
    }
}

/// An entry of the membership record: a node, the id of its disk, and whether it is a voter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The node.
    pub node: NodeId,
    /// The disk on which its vote counts; [`DiskId::NONE`] for volatile storage.
    pub disk: DiskId,
    /// Whether it votes.
    pub voter: bool,
}

/// A Raft log entry that holds the whole replicated state: the members, and an application value
/// set by the leader. Each record replaces the one before, so the log is one record long.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Its term and index.
    pub id: RecordId,
    /// The record that it replaced.
    pub parent: RecordId,
    /// The members, sorted by name.
    pub members: Vec<Member>,
    /// The application's value that the leader replicates to all members, at most 64 KiB.
    pub proclaimed: Bytes,
}

impl Record {
    /// Returns a cluster's first record (term 0, index 0). The order of `members` does not matter.
    #[must_use]
    pub fn first(mut members: Vec<Member>) -> Record {
        members.sort_by(|a, b| a.node.cmp(&b.node));
        Record {
            id: RecordId::default(),
            parent: RecordId::default(),
            members,
            proclaimed: Bytes::new(),
        }
    }

    /// Returns the member named `node`, or `None` if this membership record does not list it.
    #[must_use]
    pub fn member(&self, node: &NodeId) -> Option<&Member> {
        self.members.iter().find(|m| m.node == *node)
    }

    /// Whether `node` is a voter with this disk id.
    #[must_use]
    pub fn has_voter(&self, node: &NodeId, disk: DiskId) -> bool {
        self.member(node).is_some_and(|m| m.voter && m.disk == disk)
    }

    /// Whether `node` is a member, voting or not, with this disk id.
    #[must_use]
    pub(crate) fn has_member(&self, node: &NodeId, disk: DiskId) -> bool {
        self.member(node).is_some_and(|m| m.disk == disk)
    }

    /// Whether both records have the same members and voters, ignoring disk ids.
    #[must_use]
    pub(crate) fn has_members_of(&self, other: &Record) -> bool {
        let same = |(a, b): (&Member, &Member)| a.node == b.node && a.voter == b.voter;
        self.members.len() == other.members.len()
            && self.members.iter().zip(&other.members).all(same)
    }

    /// Returns the number of voters.
    #[must_use]
    pub fn voters(&self) -> usize {
        self.members.iter().filter(|m| m.voter).count()
    }

    /// Whether the record is valid: it is within the size limits, lists each member once and sorted
    /// by name, has an index far from overflow, and has a term no later than `term`.
    #[must_use]
    pub fn is_sound(&self, term: Term) -> bool {
        let ordered = self.members.is_sorted_by(|a, b| a.node < b.node);
        let small =
            self.members.len() <= MEMBERS_MAX && self.proclaimed.len() <= PROCLAIMED_LEN_MAX;
        ordered && small && self.id.index <= INDEX_MAX && self.id.term <= term
    }

    /// Returns the log entry that follows this one: a copy with the next index and the term `term`.
    #[must_use]
    pub fn successor(&self, term: Term) -> Record {
        let id = RecordId { term, index: self.id.index.saturating_add(1) };
        Record {
            id,
            parent: self.id,
            members: self.members.clone(),
            proclaimed: self.proclaimed.clone(),
        }
    }

    /// Returns a 64-bit FNV-1a hash of the members and their disk ids. The hash of a cluster's
    /// first record identifies that cluster. It is never 0 or [`ClusterHash::WITHHELD`].
    #[must_use]
    pub fn cluster_hash(&self) -> ClusterHash {
        let hash = fnv1a(self.members.iter().flat_map(|member| {
            let name = member.node.as_str().bytes();
            name.chain([0, u8::from(member.voter)]).chain(member.disk.0.to_be_bytes())
        }));
        ClusterHash(hash.clamp(1, ClusterHash::WITHHELD.0 - 1))
    }
}

/// A node's persistent state (paper, figure 2). Term, vote and record change in one atomic,
/// checksummed write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HardState {
    /// The random id of the disk, generated when its state file is created.
    pub disk: DiskId,
    /// The number of times that the node has started on this disk; raised durably at each start.
    pub incarnation: Incarnation,
    /// The disk votes only in terms above this one. `None` while it may not vote at all (is
    /// *amnesiac*): a new disk must first be listed in a committed membership record.
    #[serde(rename = "named")]
    pub votes_above: Option<Term>,
    /// The hash of the cluster's first record; 0 before the node holds a record.
    pub cluster_hash: ClusterHash,
    /// The current term.
    pub term: Term,
    /// The candidate that got this node's vote in the current term.
    pub voted_for: Option<NodeId>,
    /// The longest lease grant that this node may give. After a restart it waits this long before
    /// it votes, so that it honours a grant that it has forgotten.
    pub promise_max: Duration,
    /// The newest record; `None` before the first.
    pub record: Option<Arc<Record>>,
}

impl HardState {
    /// Returns the initial state for a new disk.
    ///
    /// `promise_max` must be the longest lease that the configuration lets a node grant to a
    /// leader. The node waits that long to vote, in case it granted one from an earlier disk.
    #[must_use]
    pub fn new(disk: DiskId, promise_max: Duration) -> HardState {
        HardState {
            disk,
            incarnation: Incarnation(0),
            votes_above: None,
            cluster_hash: ClusterHash(0),
            term: Term(0),
            voted_for: None,
            promise_max,
            record: None,
        }
    }

    /// Returns the term and index of the newest record, or `None` if none.
    #[must_use]
    pub fn last(&self) -> Option<RecordId> {
        self.record.as_ref().map(|record| record.id)
    }
}
