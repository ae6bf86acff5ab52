//! Former names of methods and enum variants. Former names of types are aliases in their modules.

use std::sync::Arc;
use std::time::Duration;

use crate::observe::observer::{DriverGauges, Gauges};
use crate::raft::config::Timing;
use crate::raft::event::{Alarm, LeadershipEnd, PersistCause, RecordCause};
use crate::raft::message::{Identity, Instance, LeaderHint};
use crate::raft::node::Node;
use crate::raft::record::Record;
use crate::raft::types::{ClusterHash, DiskId, NodeId, Time};

impl Timing {
    #[doc(hidden)]
    #[deprecated(note = "use `outlasting`")]
    pub fn owed_of(&self, lease: Duration) -> Duration {
        self.outlasting(lease)
    }
}

impl Identity {
    #[doc(hidden)]
    #[deprecated(note = "use `instance`")]
    pub fn holder(&self) -> Instance {
        self.instance()
    }
}

impl Record {
    #[doc(hidden)]
    #[deprecated(note = "use `has_voter`")]
    pub fn names(&self, node: &NodeId, disk: DiskId) -> bool {
        self.has_voter(node, disk)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `has_member`")]
    pub fn lists(&self, node: &NodeId, disk: DiskId) -> bool {
        self.has_member(node, disk)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `cluster_hash`")]
    pub fn founding(&self) -> ClusterHash {
        self.cluster_hash()
    }
}

impl Node {
    #[doc(hidden)]
    #[deprecated(note = "use `leader_hint`")]
    pub fn hearsay(&self) -> Option<LeaderHint> {
        self.leader_hint()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `heartbeats_sent_at`")]
    pub fn newest_round(&self) -> Option<Time> {
        self.heartbeats_sent_at()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `can_campaign`")]
    pub fn may_stand(&self) -> bool {
        self.can_campaign()
    }
}

impl Gauges {
    #[doc(hidden)]
    #[deprecated(note = "use `driver_gauges`")]
    pub fn workload(&self) -> &Arc<DriverGauges> {
        self.driver_gauges()
    }

    /// Returns the number of heartbeat gaps of each peer that had any.
    #[deprecated(note = "use `peers` and `PeerGauges::gaps`")]
    pub fn gaps(&self) -> Vec<(NodeId, u64)> {
        let all = self.peers().known().into_iter().map(|(node, peer)| (node, peer.gaps()));
        all.filter(|(_, gaps)| *gaps > 0).collect()
    }
}

#[allow(non_upper_case_globals)]
impl PersistCause {
    #[doc(hidden)]
    #[deprecated(note = "use `Bootstrap`")]
    pub const Founding: Self = Self::Bootstrap;

    #[doc(hidden)]
    #[deprecated(note = "use `DiskAdmission`")]
    pub const Naming: Self = Self::DiskAdmission;
}

#[allow(non_upper_case_globals)]
impl RecordCause {
    #[doc(hidden)]
    #[deprecated(note = "use `DiskAdmission`")]
    pub const Naming: Self = Self::DiskAdmission;
}

#[allow(non_upper_case_globals)]
impl Alarm {
    #[doc(hidden)]
    #[deprecated(note = "use `DiskAdmissionImpossible`")]
    pub const NamingImpossible: Self = Self::DiskAdmissionImpossible;
}

#[allow(non_upper_case_globals)]
impl LeadershipEnd {
    #[doc(hidden)]
    #[deprecated(note = "use `LeaseLapsed`")]
    pub const QuorumLost: Self = Self::LeaseLapsed;
}
