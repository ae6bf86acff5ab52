//! The `run` object, which opens a header line and every report. A *run* is one process lifetime of
//! a node.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::host::clock::Anchor;
use crate::raft::message::Identity;
use crate::raft::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, NodeId, Time, nanos,
};

/// A header that identifies the node whose events follow, and maps its clock to wall-clock time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The library version that wrote the journal.
    pub library: String,
    /// The protocol version that it speaks.
    pub protocol: u16,
    /// The cluster.
    pub cluster: ClusterId,
    /// The hash of the cluster's first record; 0 while none is known.
    pub cluster_hash: ClusterHash,
    /// The group.
    pub group: GroupId,
    /// The node.
    pub node: NodeId,
    /// The node's disk id.
    pub disk: DiskId,
    /// How many times the node has started on that disk.
    pub incarnation: Incarnation,
    /// The wall clock, in nanoseconds since 1970.
    pub wall_unix_ns: u64,
    /// The node's clock at that moment.
    pub at: Time,
}

impl Run {
    pub(super) fn new(who: &Identity, anchor: Anchor) -> Run {
        let wall = anchor.wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Run {
            library: env!("CARGO_PKG_VERSION").to_owned(),
            protocol: who.version,
            cluster: who.cluster.clone(),
            cluster_hash: who.cluster_hash,
            group: who.group.clone(),
            node: who.node.clone(),
            disk: who.disk,
            incarnation: who.incarnation,
            wall_unix_ns: nanos(wall),
            at: anchor.at,
        }
    }

    /// Returns this header's paired clock readings, which convert event times to wall-clock time.
    #[must_use]
    pub fn anchor(&self) -> Anchor {
        let wall = SystemTime::UNIX_EPOCH.checked_add(Duration::from_nanos(self.wall_unix_ns));
        Anchor { wall: wall.unwrap_or(SystemTime::UNIX_EPOCH), at: self.at }
    }
}

/// The `run` of any line but a header.
#[derive(Serialize)]
pub(super) struct RunWithStartId {
    #[serde(flatten)]
    run: Run,
    start: String,
}

impl RunWithStartId {
    pub(super) fn new(who: &Identity, at: Time, anchor: Anchor) -> RunWithStartId {
        let run = Run::new(who, Anchor { wall: anchor.wall(at), at });
        RunWithStartId { run, start: format!("{:016x}", who.start_id.0) }
    }
}
