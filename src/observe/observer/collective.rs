//! The state of a group, as one member sees it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::observe::conditions::PeerCause;
use crate::raft::codes::coded;
use crate::raft::event::Role;
use crate::raft::message::{Identity, MemberHealth, Willingness};
use crate::raft::record::RecordId;
use crate::raft::types::{NodeId, Term, Time};

/// The state of the whole group, as one node last saw it. It is a local view, not a consensus.
///
/// A leader has contact with every member at each heartbeat. A follower has contact only with its
/// leader; its view of the others comes from elections, and may be stale.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CollectiveState {
    /// The time of the snapshot, on this node's clock.
    pub at: Time,
    /// The node whose view it is.
    pub who: Arc<Identity>,
    /// This node's current term.
    pub term: Term,
    /// The leader that is known, this node included.
    pub leader: Option<NodeId>,
    /// The current heartbeat interval, which the leader may have shortened from the configured one.
    pub heartbeat: Duration,
    /// The current lease grant: how long a voter promises to elect no other leader. It is the
    /// longest that work waits after a crash of the leader.
    pub promise: Duration,
    /// Whether this node leads, and the leases of all former leaders have ended.
    pub(crate) is_exclusive: bool,
    /// The newest membership record that this node holds in memory.
    pub record: Option<RecordId>,
    /// The members in `record`, possibly including this node; without a record, those configured.
    pub members: Vec<MemberState>,
}

/// The state of one member of a group, as the reporting node last saw it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberState {
    /// The member's name.
    pub node: NodeId,
    /// The member's address, if known.
    pub address: Option<Arc<str>>,
    /// The state of this node's connection to it, if the transport has reported one.
    pub(crate) connection: Option<Connection>,
    /// Whether it votes.
    pub voter: bool,
    /// The role that its last message showed; `None` if it was never heard.
    pub role: Option<Role>,
    /// The term of its last message.
    pub term: Option<Term>,
    /// The time since the last contact; zero for this node, `None` if there was none.
    pub contact_age: Option<Duration>,
    /// Whether `contact_age` is below the shortest election timeout, and the connection has not
    /// been lost since. `None` if no contact is expected: a follower hears only from its leader.
    pub in_contact: Option<bool>,
    /// The record on the member's disk, as last reported to a leader.
    pub durable: Option<RecordId>,
    /// The number of records by which `durable` is behind this node's newest; `None` if unknown.
    pub lag: Option<u64>,
    /// The state of the member's disk.
    pub disk: DiskState,
    /// Whether this follower's disk is not admitted, and does not ask to be.
    pub(crate) has_replaced_disk: bool,
    /// Whether it would grant a vote now. Only the leader knows that, of the voters in contact.
    pub(crate) can_vote: Option<bool>,
    /// The estimated duration of the member's latest awaited write. For another member it includes
    /// processing time.
    pub disk_latency: Option<Duration>,
    /// Whether the member is willing to lead, or why not. Known for this node, and on a leader for
    /// every member, as last reported.
    pub willingness: Option<Willingness>,
    /// Whether the member leads and runs work. Known only for this node.
    pub works: Option<bool>,
    /// The time since its work began or last called `Leadership::alive`. Known only for this node,
    /// while work runs.
    pub work_age: Option<Duration>,
    /// The application's status text (`Elector::set_status`). Known for this node, and on a leader
    /// for every member.
    pub status: Option<Arc<str>>,
    /// The problems that the member reports. Known for this node, and on a leader for every member.
    pub health: Arc<MemberHealth>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Connection {
    Open,
    Lost(PeerCause),
}

/// The last known state of a member's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum DiskState {
    /// Nothing is known about the disk.
    Unknown,
    /// The disk works.
    Good,
    /// The disk is not admitted, so the member does not vote. It is new, an outdated copy, or one
    /// that the record has replaced with another.
    Amnesiac,
    /// A write failed: the member refuses votes until its storage has started over.
    Failed,
}

coded!(DiskState);

impl DiskState {
    const ALL: &[DiskState] =
        &[DiskState::Unknown, DiskState::Good, DiskState::Amnesiac, DiskState::Failed];

    /// Returns a stable name for the disk state, such as `good`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            DiskState::Unknown => "unknown",
            DiskState::Good => "good",
            DiskState::Amnesiac => "amnesiac",
            DiskState::Failed => "failed",
        }
    }
}

impl CollectiveState {
    /// Returns the last known state of the member `node`; `None` if this view does not list it.
    #[must_use]
    pub fn member(&self, node: &NodeId) -> Option<&MemberState> {
        self.members.iter().find(|member| member.node == *node)
    }
}

/// `n2 follower voter in_contact disk=good durable=4,9 status="warming up"`
impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = self.role.map_or("unknown", Role::code);
        let voter = if self.voter { "voter" } else { "non_voter" };
        write!(f, "{} {role} {voter}", self.node)?;

        match self.in_contact {
            Some(true) => f.write_str(" in_contact")?,
            Some(false) => f.write_str(" silent")?,
            None => {}
        }

        write!(f, " disk={}", self.disk.code())?;
        if let Some(RecordId { term, index }) = self.durable {
            write!(f, " durable={},{index}", term.0)?;
        }

        if let Some(willingness) =
            self.willingness.filter(|willingness| *willingness != Willingness::Willing)
        {
            write!(f, " unwilling={}", willingness.code())?;
        }
        if self.role == Some(Role::Leader) && self.works == Some(false) {
            f.write_str(" no_work")?;
        }
        if let Some(fault) = &self.health.fault {
            write!(f, " fault={}", fault.kind.code())?;
        }
        match &self.status {
            Some(status) => write!(f, " status={status:?}"),
            None => Ok(()),
        }
    }
}
