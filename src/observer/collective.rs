//! The state of the whole group, as one member sees it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::event::Role;
use crate::message::{Identity, Willingness};
use crate::record::RecordId;
use crate::types::{NodeId, Term, Time};

/// What one node knows of the whole group. It is not agreed on, and shows what was last seen.
///
/// A leader hears from every member at each heartbeat. A follower hears from its leader only; what it
/// knows of the others comes from elections, and may be old.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CollectiveState {
    /// When, on this node's clock.
    pub at: Time,
    /// The node whose view it is.
    pub who: Arc<Identity>,
    /// The term.
    pub term: Term,
    /// The leader that is known, this node included.
    pub leader: Option<NodeId>,
    /// The interval between heartbeats that is in force: the leader may have found a shorter one than
    /// is configured.
    pub heartbeat: Duration,
    /// The promise that goes with it: the longest that work waits after a crash of the leader.
    pub promise: Duration,
    /// Whether this node leads, and the leases of all former leaders have ended.
    pub(crate) is_exclusive: bool,
    /// The newest record that this node holds in memory.
    pub record: Option<RecordId>,
    /// The members of that record, this node included if it is one; before the first record those
    /// of the configuration.
    pub members: Vec<MemberState>,
}

/// One member, as last seen.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberState {
    /// Its name.
    pub node: NodeId,
    /// Where it is reached, if this node knows.
    pub address: Option<Arc<str>>,
    /// Whether it votes.
    pub voter: bool,
    /// The role that its last message showed; `None` if it was never heard.
    pub role: Option<Role>,
    /// The term that it named last.
    pub term: Option<Term>,
    /// How long ago it was heard; zero for this node, `None` for one that was never heard.
    pub contact_age: Option<Duration>,
    /// Whether that is less than the smallest election timeout. `None` where silence says nothing:
    /// a follower is spoken to by its leader only.
    pub in_contact: Option<bool>,
    /// The record that it holds on disk, as it told a leader last.
    pub durable: Option<RecordId>,
    /// By how many records that is behind the newest one of this node; `None` while it is not
    /// known.
    pub lag: Option<u64>,
    /// How its disk is.
    pub disk: DiskState,
    /// How long its newest write took that somebody waited for, as far as it can be told; for
    /// another member with what it did beside writing.
    pub disk_latency: Option<Duration>,
    /// Whether it is willing to lead, or why not. Known of this node, and on a leader of every
    /// member as it said last.
    pub willingness: Option<Willingness>,
    /// Whether it leads and works; known of this node alone.
    pub works: Option<bool>,
    /// How long ago its work began, or last said that it is alive (`Leadership::alive`); known of
    /// this node alone, while work runs.
    pub work_age: Option<Duration>,
    /// What the application says of itself (`Elector::set_status`). Known of this node, and to the
    /// leader of all.
    pub status: Option<Arc<str>>,
}

/// How a member's disk is, as far as is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum DiskState {
    /// Nothing was heard of it.
    Unknown,
    /// It keeps what it is given.
    Good,
    /// It is not the disk that the record names: the member does not vote.
    Amnesiac,
    /// A write failed: the member refuses votes until its storage has started over.
    Failed,
}

impl DiskState {
    /// A stable name for programs.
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
    /// What is known of that member.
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
        match &self.status {
            Some(status) => write!(f, " status={status:?}"),
            None => Ok(()),
        }
    }
}
