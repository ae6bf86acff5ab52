//! The admin commands that the CLI sends to a member.

use serde::{Deserialize, Serialize};

use super::JobOrder;
use crate::raft::types::NodeId;

/// An admin command that an operator sends to a member.
///
/// If a member runs several groups and the command names none, it goes to the first group. A
/// membership change goes to all groups instead, and is refused unless that member leads them all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Order {
    /// Hand leadership over: [`Elector::transfer_to`](crate::Elector::transfer_to).
    Transfer {
        /// The successor; `None` picks the best one.
        to: Option<NodeId>,
        /// Cut off no run. The member waits up to two seconds for the runs in progress, and then
        /// answers that one still is. It holds new long runs back while the sender repeats the
        /// order. Releases before 0.3.0 ignore this.
        #[serde(default)]
        waits: bool,
    },
    /// Give leadership up: [`Elector::resign`](crate::Elector::resign).
    Resign,
    /// Campaign at once: [`Elector::campaign_now`](crate::Elector::campaign_now).
    Campaign,
    /// Add a member, or change its address: [`Elector::add_member`](crate::Elector::add_member).
    AddMember {
        /// Its name.
        node: NodeId,
        /// Its address.
        address: String,
    },
    /// Remove a member: [`Elector::remove_member`](crate::Elector::remove_member).
    RemoveMember {
        /// Its name.
        node: NodeId,
    },
    /// Keep work off the member that receives this, in all groups:
    /// [`Elector::drain`](crate::Elector::drain).
    Drain {
        /// The name that the receiving member must have, as a guard against a wrong address.
        member: Option<NodeId>,
        /// Drain it even if no other member can run work.
        #[serde(default)]
        force: bool,
        /// As for `Transfer`, unless `force` is set. Groups without a run are handed over meanwhile.
        #[serde(default)]
        waits: bool,
    },
    /// Let the receiving member run work again: [`Elector::undrain`](crate::Elector::undrain).
    Undrain {
        /// The name that the receiving member must have.
        member: Option<NodeId>,
    },
    /// Transfer to the best successor, recorded as the first step of the leader's removal.
    HandOverForRemoval,
    /// Discard the proclaimed value, which holds the state of all jobs, and then resign.
    ClearJobs,
    /// Act on one job: [`Elector::order_job`](crate::Elector::order_job). The reply is JSON: a
    /// [`JobOrderStatus`](super::JobOrderStatus), or the code of that method's `error` and its `message`.
    Job(JobOrder),
    /// One step of `hustings trial`, which repeats it. The named member suspends failback and
    /// balancing for ten seconds. Any other must lead, and hands over to it at a moment without
    /// scheduled runs, if one comes within two seconds. The reply says what happened.
    Trial {
        /// The member that is to run the work.
        member: NodeId,
    },
}

/// Why a member has not executed an [`Order`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only the gRPC port reads it"))]
pub(crate) enum NotDone {
    /// The message for the operator.
    Refused(String),
    /// The order `waits`, and should be repeated.
    RunInProgress,
    /// A transfer that `waits` has found this leadership over, or ending for another reason.
    Overtaken(String),
}

impl Order {
    /// Whether only the leader can execute this command.
    #[must_use]
    pub fn is_for_leader(&self) -> bool {
        !matches!(self, Order::Campaign | Order::Drain { .. } | Order::Undrain { .. })
    }
}
