//! Words a refused admin command. An error may stand for several reasons, and the leader's view of
//! the members shows which one holds. If it shows none, the error's own text stays.

use super::{CollectiveState, Elector, MemberState, MembershipError, TransferError};
use crate::member::driver::target;
use crate::observe::observer::DiskState;
use crate::observe::work_state::WorkState;
use crate::raft::message::Willingness;
use crate::raft::node::MembershipRefused;
use crate::raft::types::NodeId;

/// `to` is the successor that the command named.
pub(super) async fn of_transfer(
    elector: &Elector,
    to: Option<&NodeId>,
    error: &TransferError,
) -> String {
    let state = elector.collective_state().await;
    let exact = state.and_then(|state| exact_for_transfer(&state, to, error));
    exact.unwrap_or_else(|| error.to_string())
}

pub(super) async fn of_membership(elector: &Elector, error: &MembershipError) -> String {
    if matches!(error, MembershipError::Refused(MembershipRefused::InProgress))
        && let Some(state) = elector.collective_state().await
        && let Some(change) = change_in_progress(&state, &elector.work_state())
    {
        return format!("{change}. Try again when it has ended");
    }
    error.to_string()
}

fn exact_for_transfer(
    state: &CollectiveState,
    to: Option<&NodeId>,
    error: &TransferError,
) -> Option<String> {
    use TransferError::{CalledOff, NoSuccessor, NotAVoter, RunsNoWork, WorkRunning};

    Some(match (error, to) {
        (NotAVoter, None) => "no member can take over: there is no other voter".to_owned(),
        (NotAVoter, Some(to)) => format!("{}. Nothing was changed", no_voter(state, to)?),
        (NoSuccessor | RunsNoWork | WorkRunning, None) => {
            format!("no member can take over: {}", target::describe_obstacles(state, to)?)
        }
        (NoSuccessor | RunsNoWork | WorkRunning, Some(_)) => {
            format!("{}. Nothing was changed", target::describe_obstacles(state, to)?)
        }
        (CalledOff, _) => {
            let delays = Vec::from_iter(target::candidates(state, to).filter_map(delay));
            if delays.is_empty() {
                return None;
            }
            let delays = delays.join("; ");
            format!("the successor was not ready in time: {delays}. Try again once it is ready")
        }
        _ => return None,
    })
}

fn no_voter(state: &CollectiveState, to: &NodeId) -> Option<String> {
    match state.member(to) {
        _ if *to == state.who.node => Some(format!("{to} leads already")),
        Some(member) if member.voter => None,
        Some(_) => {
            Some(format!("{to} is not a voter yet: `hustings add-member` gives it its vote"))
        }
        None => {
            let names = Vec::from_iter(state.members.iter().map(|member| member.node.as_str()));
            Some(format!("{to} is not a member: the members are {}", names.join(", ")))
        }
    }
}

/// Says why a voter cannot take over yet.
fn delay(member: &MemberState) -> Option<String> {
    let cause = if member.willingness == Some(Willingness::Quarantined) {
        "has just restarted"
    } else if member.disk == DiskState::Amnesiac {
        "has a new disk, which is not admitted yet"
    } else if member.lag.is_some_and(|lag| lag > 0) {
        "is behind"
    } else {
        return None;
    };
    Some(format!("{} {cause}", member.node))
}

fn change_in_progress(state: &CollectiveState, work: &WorkState) -> Option<String> {
    if state.leader.as_ref() != Some(&state.who.node) || *work == WorkState::Stopping {
        return Some("a handover is in progress".to_owned());
    }

    let added = state.members.iter().find(|member| !member.voter)?;
    Some(format!("another membership change is in progress: {} has no vote yet", added.node))
}

#[cfg(all(test, feature = "sim"))]
mod tests;
