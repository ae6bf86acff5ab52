//! The one rule for planned moves of leadership (a transfer, a drain, failback and `balance`): the
//! target must be able to run the application's work.
//!
//! A leader that has to leave, as after a failure or a forced drain, is not bound by it. It takes
//! the best successor that there is: see `succession`.

use super::standby::Standby;
use crate::observe::observer::{CollectiveState, DiskState, MemberState};
use crate::raft::event::Role;
use crate::raft::message::{Fault, Willingness};
use crate::raft::types::NodeId;

/// Why a member is no target for a planned move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// It is drained or a witness.
    Standby(Standby),
    /// Its application does not ask to lead.
    Idle,
    /// Its application reports that it is not healthy enough to lead.
    Unfit,
    /// Its work has failed recently.
    Failed,
    /// It may not vote yet: it is in its restart quarantine, or its disk is new.
    Starting,
    /// It may not vote, because the record has replaced its disk with another.
    ReplacedDisk,
    Stopping,
    FailedDisk,
    StalledDisk,
    /// It still runs work from an earlier term.
    WorkRunning,
    /// It is not in contact, or has not reported its willingness yet.
    Silent,
}

impl Obstacle {
    /// Returns why leadership must not move to `member`, or `None` if it may. This is the member's
    /// obstacle to running work, with two exceptions. `state` is the leader's view of all members.
    pub(crate) fn of(state: &CollectiveState, member: &MemberState) -> Option<Obstacle> {
        let obstacle = Obstacle::to_work(member)?;

        // Without work, leadership is all that moves, and any replica can hold it.
        if obstacle.is_in_application() && !has_work(state) {
            return None;
        }

        // If the leader's work has failed too, as in a database outage, the member is no worse.
        let own = state.member(&state.who.node).and_then(|leader| leader.willingness);
        if obstacle == Obstacle::Failed && own == Some(Willingness::WorkFailed) {
            return None;
        }
        Some(obstacle)
    }

    /// Returns the member's obstacle to running work, or `None` if it could run work now. Unlike
    /// `of`, this looks at the member alone, and makes no exception for the state of the cluster.
    pub(crate) fn to_work(member: &MemberState) -> Option<Obstacle> {
        if let Some(standby) = Standby::of(member.willingness) {
            return Some(Obstacle::Standby(standby));
        }
        if member.in_contact != Some(true) {
            return Some(Obstacle::Silent);
        }
        if member.role == Some(Role::Stopped) {
            return Some(Obstacle::Stopping);
        }

        // A disk problem overrides the member's own report. An amnesiac disk is not yet admitted.
        match (member.disk, member.willingness) {
            (DiskState::Failed, _) => Some(Obstacle::FailedDisk),
            _ if member.has_replaced_disk => Some(Obstacle::ReplacedDisk),
            (DiskState::Amnesiac, _) => Some(Obstacle::Starting),
            (_, None) => Some(Obstacle::Silent),
            (_, Some(willingness)) => Obstacle::reported_as(willingness),
        }
    }

    /// Returns the obstacle that a member reports in its reply to a heartbeat.
    pub(crate) fn reported_as(willingness: Willingness) -> Option<Obstacle> {
        Some(match willingness {
            Willingness::Willing => return None,
            Willingness::Idle => Obstacle::Idle,
            Willingness::Unfit => Obstacle::Unfit,
            Willingness::WorkFailed => Obstacle::Failed,
            Willingness::Quarantined => Obstacle::Starting,
            Willingness::StorageStalled => Obstacle::StalledDisk,
            Willingness::WorkRunning => Obstacle::WorkRunning,
            Willingness::Drained => Obstacle::Standby(Standby::Drained),
            Willingness::Witness => Obstacle::Standby(Standby::Witness),
        })
    }

    /// Whether the member itself could lead, and only its application is not ready.
    pub(crate) fn is_in_application(self) -> bool {
        matches!(self, Obstacle::Idle | Obstacle::Unfit | Obstacle::Failed)
    }

    /// Names the cause and the remedy, for the operator.
    pub(crate) fn describe(self, node: &NodeId) -> String {
        let text = match self {
            Obstacle::Standby(Standby::Drained) => {
                "is drained, and runs no work until `hustings undrain`"
            }
            Obstacle::Standby(Standby::Witness) => "is a witness, and never runs work",
            Obstacle::Idle => {
                "is idle, because its application is down, is stopping or does not ask to lead: start the application"
            }
            Obstacle::Unfit => "is unfit: see its log for the reason, and wait until it is fit",
            Obstacle::Failed => {
                "had work that failed in the last ten minutes: fix the cause that `hustings status` shows, then restart the member or wait"
            }
            Obstacle::Starting => "has just started: wait until it is ready",
            Obstacle::ReplacedDisk => {
                "runs on a replaced disk, and cannot vote: `hustings status` has the remedy"
            }
            Obstacle::Stopping => "is stopping: start it again",
            Obstacle::FailedDisk => "has a disk that has failed: check its storage",
            Obstacle::StalledDisk => "has a disk that is stalled: check its storage",
            Obstacle::WorkRunning => {
                "still runs work from an earlier term: wait until that work has ended"
            }
            Obstacle::Silent => "is not in contact: check that it runs and can be reached",
        };
        format!("{node} {text}")
    }
}

/// Whether the leader runs work, or a voter in contact waits to run it.
pub(crate) fn has_work(state: &CollectiveState) -> bool {
    let mut voters =
        state.members.iter().filter(|member| member.voter && member.in_contact == Some(true));
    voters.any(|member| {
        member.works == Some(true) || member.willingness.is_some_and(Willingness::is_willing)
    })
}

/// Returns the voters that a move to `to` could go to. Without a name, those are all the others.
pub(crate) fn candidates<'a>(
    state: &'a CollectiveState,
    to: Option<&'a NodeId>,
) -> impl Iterator<Item = &'a MemberState> + Clone {
    let others = state.members.iter().filter(|member| member.node != state.who.node);
    others.filter(move |member| member.voter && to.is_none_or(|to| *to == member.node))
}

/// Describes each candidate's obstacle. Returns `None` if none has one, or if this is no leader.
pub(crate) fn describe_obstacles(state: &CollectiveState, to: Option<&NodeId>) -> Option<String> {
    if state.leader.as_ref() != Some(&state.who.node) {
        return None;
    }

    let causes: Vec<String> =
        candidates(state, to).filter_map(|member| describe_obstacle(state, member)).collect();
    if causes.is_empty() { None } else { Some(causes.join("; ")) }
}

fn describe_obstacle(state: &CollectiveState, member: &MemberState) -> Option<String> {
    let node = &member.node;
    Some(match (Obstacle::of(state, member)?, &member.health.fault) {
        (Obstacle::Idle, Some(Fault { kind, detail })) => {
            format!("{node} is idle ({}: {detail}): start the application", kind.code())
        }
        (obstacle, _) => obstacle.describe(node),
    })
}
