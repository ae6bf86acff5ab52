//! Former names of methods and enum variants. Former names of types are aliases in their modules.

use std::sync::Arc;
use std::time::Duration;

use crate::config::Timing;
use crate::event::{Alarm, LeadershipEnd, PersistCause, RecordCause};
use crate::message::{Identity, Instance, LeaderHint};
use crate::node::Node;
use crate::observer::{DriverGauges, Gauges};
use crate::record::Record;
use crate::types::{ClusterHash, DiskId, NodeId, Time};

impl Timing {
    /// The former name of `outlasting`.
    #[deprecated(note = "use `outlasting`")]
    pub fn owed_of(&self, lease: Duration) -> Duration {
        self.outlasting(lease)
    }
}

impl Identity {
    /// The former name of `instance`.
    #[deprecated(note = "use `instance`")]
    pub fn holder(&self) -> Instance {
        self.instance()
    }
}

impl Record {
    /// The former name of `has_voter`.
    #[deprecated(note = "use `has_voter`")]
    pub fn names(&self, node: &NodeId, disk: DiskId) -> bool {
        self.has_voter(node, disk)
    }

    /// The former name of `has_member`.
    #[deprecated(note = "use `has_member`")]
    pub fn lists(&self, node: &NodeId, disk: DiskId) -> bool {
        self.has_member(node, disk)
    }

    /// The former name of `cluster_hash`.
    #[deprecated(note = "use `cluster_hash`")]
    pub fn founding(&self) -> ClusterHash {
        self.cluster_hash()
    }
}

impl Node {
    /// The former name of `leader_hint`.
    #[deprecated(note = "use `leader_hint`")]
    pub fn hearsay(&self) -> Option<LeaderHint> {
        self.leader_hint()
    }

    /// The former name of `heartbeats_sent_at`.
    #[deprecated(note = "use `heartbeats_sent_at`")]
    pub fn newest_round(&self) -> Option<Time> {
        self.heartbeats_sent_at()
    }

    /// The former name of `can_campaign`.
    #[deprecated(note = "use `can_campaign`")]
    pub fn may_stand(&self) -> bool {
        self.can_campaign()
    }
}

impl Gauges {
    /// The former name of `driver_gauges`.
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
    /// The former name of `Bootstrap`.
    #[deprecated(note = "use `Bootstrap`")]
    pub const Founding: Self = Self::Bootstrap;

    /// The former name of `DiskAdmission`.
    #[deprecated(note = "use `DiskAdmission`")]
    pub const Naming: Self = Self::DiskAdmission;
}

#[allow(non_upper_case_globals)]
impl RecordCause {
    /// The former name of `DiskAdmission`.
    #[deprecated(note = "use `DiskAdmission`")]
    pub const Naming: Self = Self::DiskAdmission;
}

#[allow(non_upper_case_globals)]
impl Alarm {
    /// The former name of `DiskAdmissionImpossible`.
    #[deprecated(note = "use `DiskAdmissionImpossible`")]
    pub const NamingImpossible: Self = Self::DiskAdmissionImpossible;
}

#[allow(non_upper_case_globals)]
impl LeadershipEnd {
    /// The former name of `LeaseLapsed`.
    #[deprecated(note = "use `LeaseLapsed`")]
    pub const QuorumLost: Self = Self::LeaseLapsed;
}
