//! The inputs by which a driver sets what only it can know. None has an output: the next step acts on
//! the change.

use std::sync::Arc;
use std::time::Duration;

use super::Node;
use super::bootstrap::Consent;
use super::linger::Linger;
use super::role::Role;
use crate::raft::message::{MemberHealth, Standing};
use crate::raft::types::{NodeId, Time};

/// A change that has no effect of its own, for [`Input::Control`](super::Input::Control). A node
/// elects and leads without any of them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Control {
    /// Whether a node without a record may bootstrap. The next tick, due at once, acts on it.
    Consent(Consent),
    /// This node's place in the order of a new cluster's first campaigns; 0 is first.
    FirstPlace(usize),
    /// Whether this node campaigns as soon as it has evidence, which is the default. Otherwise it
    /// waits for as long as the leader's work could go on. This also applies to a wait that has begun.
    EarlyElection(bool),
    /// The member to which this leader hands over if its work fails and that member is ready;
    /// otherwise it resigns. If the member is the leader itself, it resigns and campaigns at once.
    /// It lasts for the current leadership.
    SuccessorAfterFailure(Option<NodeId>),
    /// Makes this leader step down without waiting for its last record, and campaign last.
    AbandonCommit,
    /// Whether a leader stays although it should yield for a stall.
    DeferStallResignation(bool),
    /// Whether the storage hangs in a call other than a write. That counts as a stalled write.
    StorageBlocked(bool),
    /// Lets a shutdown complete although the present work is stuck. That releases no lease grant.
    AbandonWork,
    /// Makes a later shutdown wait for the leader's work.
    Linger {
        /// The time since the member was told to stop.
        signalled_ago: Duration,
        /// The longest wait, from now.
        limit: Duration,
    },
    /// Makes a lingering follower leave within this time, because its process is about to exit.
    LimitLinger(Duration),
    /// Whether the work is only a scheduler that runs no job. Events do not report that as running.
    WorkIsIdle(bool),
    /// Whether replies give the priority 0. The leader then prefers other successors, but can still
    /// choose this node.
    AvoidSuccession(bool),
    /// The application's status text, for the leader. An empty one removes the last.
    Status(Arc<str>),
    /// This member's problems, for the leader.
    Health(Arc<MemberHealth>),
    /// The answer for a member that [asks for it](crate::message::Request::asks_standing).
    Standing(Standing),
}

impl Node {
    pub(super) fn apply_control(&mut self, control: Control) {
        let common = &mut self.common;
        let now = common.now;
        match (control, &mut self.role) {
            (Control::Consent(consent), _) => self.bootstrap.set_consent(common, now, consent),
            (Control::FirstPlace(place), _) => common.first_place = Some(place),
            (Control::EarlyElection(is_early), _) => common.early_election = is_early,

            (Control::SuccessorAfterFailure(successor), Role::Leader(leader)) => {
                leader.successor_after_failure = successor;
            }
            (Control::AbandonCommit, Role::Leader(leader)) => leader.cannot_commit = true,
            (Control::SuccessorAfterFailure(_) | Control::AbandonCommit, _) => {}
            (Control::DeferStallResignation(defers), _) => common.defers_stall_resignation = defers,
            (Control::StorageBlocked(is_blocked), _) => {
                common.storage.is_blocked = is_blocked;
                self.campaign_after_obstacle();
            }

            (Control::AbandonWork, _) => common.abandoned_work = common.working,
            (Control::Linger { signalled_ago, limit }, _) => {
                let signalled_at = Time::ZERO + now.since(Time::ZERO).saturating_sub(signalled_ago);
                common.linger.get_or_insert(Linger::new(signalled_at, now + limit));
            }
            (Control::LimitLinger(limit), _) => {
                if let Some(linger) = &mut common.linger {
                    linger.leave_by(now + limit);
                }
            }

            (Control::WorkIsIdle(is_idle), _) => common.is_work_idle = is_idle,
            (Control::AvoidSuccession(avoids), _) => common.report.avoids_succession = avoids,
            (Control::Status(status), _) => common.report.set_status(status),
            (Control::Health(health), _) => common.report.set_health(health),
            (Control::Standing(standing), _) => common.report.standing = Some(standing),
        }
    }
}
