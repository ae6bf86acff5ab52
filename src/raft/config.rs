//! The Raft core's parameters, set in code; `settings` reads files, the environment and flags.

mod error;
mod timing;
mod tolerance;

use std::time::Duration;

use crate::raft::record::MEMBERS_MAX;
use crate::raft::types::{ClusterId, GroupId, NodeId};

pub use error::ConfigError;
pub use timing::Timing;
pub(crate) use timing::margin_of;
#[cfg(feature = "grpc")]
pub(crate) use tolerance::RECONNECT_BACKOFF;
pub(crate) use tolerance::{TOLERANCE_RECOMMENDED, tolerance_for};

/// The longest time by which a timer is expected to fire late. A leader's lease must allow for it.
pub const LATENESS_MAX: Duration = Duration::from_millis(5);
/// The shortest process or network pause that [`Timing::tolerating`] accepts as its argument.
pub const TOLERANCE_MIN: Duration = Duration::from_millis(10);
/// The longest process or network pause that [`Timing::tolerating`] accepts as its argument.
pub const TOLERANCE_MAX: Duration = Duration::from_mins(5);
/// The largest valid [`Config::fence_floor`], the number above which a new cluster's terms begin.
/// It is limited because a member at term 0 refuses a message that is 2^32 terms ahead as damaged.
pub const FENCE_FLOOR_MAX: u64 = 1 << 31;

/// The configuration of one member of one group. Every entry point of the library validates it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// The cluster's name.
    pub cluster: ClusterId,
    /// The group's name; default `main`.
    pub group: GroupId,
    /// This member's name.
    pub node: NodeId,
    /// The members that bootstrap the cluster, including this one. A node that joins later lists
    /// the current members and itself. After that the stored membership replaces this list.
    pub members: Vec<NodeId>,
    /// The intervals and timeouts; see [`Timing`].
    pub timing: Timing,
    /// Among successors that are equally up to date, the one with the largest priority campaigns
    /// first. A low priority delays a campaign and never forbids it. Default 100.
    pub priority: u8,
    /// The shortest heartbeat interval that this member adapts to as leader, while the machine and
    /// the network are fast and steady. Default `None`: always [`Timing::heartbeat`].
    pub fastest_heartbeat: Option<Duration>,
    /// Whether the leader resends an unanswered heartbeat within the interval, up to three times,
    /// so that message loss does not end its lease. Default `true`.
    pub repeat_heartbeats: bool,
    /// Whether the storage loses its state at a restart. All members must agree. Default `false`.
    pub volatile: bool,
    /// Whether this node only joins an existing cluster. It never bootstraps one, and waits until
    /// the leader has added it or admitted its new disk. Ignored once the node has stored a
    /// membership. Default `false`.
    ///
    /// Set it on every node once the members have changed. Otherwise a node that lost its disk, and
    /// still lists the members of the first start, might form a second cluster with them.
    pub join_existing: bool,
    /// Whether a refused connection proves that the leader's process is dead, so that its followers
    /// are released from their lease grants at once. Default `false`: a proxy or sidecar that has
    /// stopped, a firewall's REJECT and a service without ready endpoints refuse connections as
    /// well, and then two leaders are exclusive at once.
    pub trust_connection_refused: bool,
    /// The time after which a write counts as stalled. The node then does not campaign, and as
    /// leader hands over to a member with a healthy disk. Members may differ. Default 1 s: a
    /// healthy disk under load takes a tenth of that. An elector raises it to at least half a
    /// second more than the longest pause that its timing tolerates.
    pub storage_stall: Duration,
    /// The terms of a new cluster, and so its fencing tokens, begin above this number. Ignored by a
    /// node that has stored a membership, or receives one from others. Default 0; at most
    /// [`FENCE_FLOOR_MAX`].
    pub fence_floor: u64,
}

impl Config {
    /// Returns the defaults for `node` in `cluster`. `members` lists all members, including `node`.
    #[must_use]
    pub fn new(cluster: ClusterId, node: NodeId, members: Vec<NodeId>) -> Config {
        Config {
            cluster,
            group: GroupId::default(),
            node,
            members,
            timing: Timing::default(),
            priority: 100,
            fastest_heartbeat: None,
            repeat_heartbeats: true,
            volatile: false,
            join_existing: false,
            trust_connection_refused: false,
            storage_stall: Duration::from_secs(1),
            fence_floor: 0,
        }
    }

    /// Checks that the values are in range and consistent with each other.
    ///
    /// # Errors
    /// [`ConfigError`] names the offending values and, for a conflict, suggests one that works.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.timing.validate()?;
        if let Some(fastest) = self.fastest_heartbeat {
            self.timing.check_fastest(fastest)?;
        }
        if self.members.len() > MEMBERS_MAX {
            return Err(ConfigError::TooManyMembers { members: self.members.len() });
        }
        if let Some((at, twice)) =
            self.members.iter().enumerate().find(|(at, m)| self.members[..*at].contains(m))
        {
            return Err(ConfigError::MemberTwice { member: twice.clone(), at });
        }
        if !self.members.contains(&self.node) {
            return Err(ConfigError::NotAMember {
                node: self.node.clone(),
                members: self.members.clone(),
            });
        }
        if self.fence_floor > FENCE_FLOOR_MAX {
            return Err(ConfigError::FenceFloor { given: self.fence_floor });
        }
        Ok(())
    }
}
