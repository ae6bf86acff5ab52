//! What the application chooses for its work: when it starts, and what follows a stall.

/// When a newly elected leader may start its work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum StartWhen {
    /// Once the leases of all former leaders have ended, so that no other node can act as leader.
    /// The default, for work that needs mutual exclusion.
    #[default]
    Exclusive,
    /// As soon as this node is elected and its no-op is committed. A former leader's lease may
    /// still be valid, so every write of the work must carry the fencing token. Only the first
    /// work of a new cluster waits, because its tokens begin again.
    ///
    /// While such work waits, its member [elects early](crate::ElectorBuilder::early_election), so
    /// the restart of a proxy moves the work.
    Elected,
}

/// The action taken when work reports no progress within its `work_timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum OnStall {
    /// Log a warning, and let the work continue.
    Warn,
    /// Log a warning, and give up leadership. The work is asked to stop, and is dropped at the
    /// drain limit. It then starts again on a member that is willing to lead.
    HandOver,
}
