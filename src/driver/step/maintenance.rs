//! Transfers that nobody ordered: away from a drained member, a witness or failed work, and
//! failback.

use std::cmp::Reverse;

use super::{GroupMut, HasLeft};
use crate::driver::error::{LossCause, TransferError};
use crate::driver::group::Group;
use crate::driver::monitor::members::members;
use crate::driver::policy::standby::Standby;
use crate::message::Willingness;
use crate::node::{Input, Node};
use crate::observer::HandoverReason;
use crate::types::NodeId;

/// How many of the longest election timeouts a leader on standby waits after a transfer that was
/// called off. Members cannot be changed during one.
const RETRY_AFTER: u32 = 4;

/// How likely a member is to run the work, from least to most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Prospect {
    Idle,
    /// It works if it must.
    Unfit,
    Failed,
    Willing,
}

impl GroupMut<'_> {
    pub(in crate::driver) fn change_drained(&mut self, drained: bool) -> Result<(), HasLeft> {
        self.group.set_drained(drained);
        self.group.maintenance.handed_over = None;
        self.io.observers.show_status(self.io.clock.now(), &mut self.group.observed());
        self.drive_willingness()?;
        self.receive(Input::Tick)
    }

    pub(super) fn drive_maintenance(&mut self) -> Result<(), HasLeft> {
        if self.group.must_pass_on_failure() {
            return self.pass_on_failure();
        }
        let Group { node, maintenance, lifecycle, .. } = &*self.group;
        let Some(lease) = node.lease().filter(|lease| !lease.revoked && !node.is_transferring())
        else {
            return Ok(());
        };
        if let Some(standby) = maintenance.standby() {
            return self.make_way(standby);
        }
        let now = self.io.clock.now();
        if node.working().is_none()
            && lifecycle.may_yield(now, lease.committed_at)
            && let Some(to) = self.successor_after_failure()
            && self.prospect(&to) == Some(Prospect::Willing)
        {
            self.group.lifecycle.record_yield();
            return self.hand_over(to, HandoverReason::Failure);
        }
        match self.group.maintenance.take_failback(now, &self.group.node) {
            Some(to) => self.hand_over(to, HandoverReason::Failback),
            None => Ok(()),
        }
    }

    /// Ends a leadership whose work has failed, once the successor is known.
    fn pass_on_failure(&mut self) -> Result<(), HasLeft> {
        let successor = self.successor_after_failure();
        if !self.is_final_choice(successor.as_ref()) {
            return Ok(());
        }
        self.group.node.set_successor_after_failure(successor);
        if let Some(lease) = self.group.lease_in(None) {
            lease.revoke(LossCause::WorkEnded);
        }
        self.step(Input::Tick)
    }

    /// The members take turns in the order of the member list, so that each is tried before any is
    /// tried twice, even if a run outlasts the memory of the previous failure. Priority counts only
    /// at the first failure: later it would pass the work back and forth between the top two. If no
    /// other member can run the work, this one succeeds itself.
    pub(super) fn successor_after_failure(&self) -> Option<NodeId> {
        let Group { node, members, maintenance, .. } = &*self.group;
        let is_first = maintenance.failure_seen_in != Some(node.term());
        let able = voters_in_turn(node).enumerate().filter_map(|(turn, name)| {
            let prospect = self.prospect(name).filter(|prospect| *prospect > Prospect::Idle)?;
            let priority = is_first.then(|| members.priority_of(name));
            Some(((prospect, priority, Reverse(turn)), name))
        });
        // Through a member on standby, leadership can reach a replica that this one cannot.
        let itself = || all_are_in_reach(node).then_some(&node.config().node);
        able.max().map(|(_, name)| name).or_else(itself).cloned()
    }

    /// Hands over if a member can succeed. If none can, the work ends all the same.
    fn make_way(&mut self, standby: Standby) -> Result<(), HasLeft> {
        let (now, node) = (self.io.clock.now(), &self.group.node);
        let (term, works, timing) = (node.term(), node.working().is_some(), node.timing());
        let may_try = self.group.maintenance.handed_over.is_none_or(|(tried_in, at)| {
            tried_in != term || !works && now.since(at) >= timing.election_timeout_max * RETRY_AFTER
        });
        let successor = self.best_successor().filter(|to| works || self.is_final_choice(Some(to)));
        let successor = match successor {
            None if may_try && !works => self.next_on_standby(),
            successor => successor,
        };
        match successor {
            Some(to) if may_try => {
                self.group.maintenance.handed_over = Some((term, now));
                self.hand_over(to, standby.reason())
            }
            _ if works => self.step_for(Input::Resign, standby.reason()),
            _ => Ok(()),
        }
    }

    /// A replica that this leader cannot reach may have a quorum, which refuses it while this leader
    /// lasts. So leadership moves on to a member that has heard that replica campaign.
    fn next_on_standby(&mut self) -> Option<NodeId> {
        let Group { node, members, maintenance, .. } = &mut *self.group;
        if all_are_in_reach(node) || node.is_changing_members() {
            return None;
        }
        let asker = maintenance.take_rotation(self.io.clock.now(), node)?;
        let mut choices = std::iter::once(&asker).chain(voters_in_turn(node));
        choices.find(|name| members.can_lead(node, name)).cloned()
    }

    /// Just after an election, a better successor may not have answered yet.
    fn is_final_choice(&self, successor: Option<&NodeId>) -> bool {
        let node = &self.group.node;
        successor.is_some_and(|to| self.prospect(to) == Some(Prospect::Willing))
            || self.io.clock.now() >= self.group.all_heard_by()
            || all_are_in_reach(node)
    }

    fn hand_over(&mut self, to: NodeId, reason: HandoverReason) -> Result<(), HasLeft> {
        let (group, node) = (self.group.id.clone(), self.group.node.config().node.clone());
        let successor = to.clone();
        self.io.observers.log(move || {
            tracing::info!(target: "hustings::election", %group, %node, "handing leadership to {successor}: {}", reason.code());
        });
        self.step_for(Input::Transfer(Some(to)), reason)
    }

    /// The successor for a transfer that a user has ordered: never a member on standby.
    pub(super) fn successor(&self, to: Option<&NodeId>) -> Result<NodeId, TransferError> {
        let Group { node, members, .. } = &*self.group;
        let refused = |refused| TransferError::refused(refused, self.group.other_leader());
        let chosen = node.can_transfer(to).map_err(refused)?;
        match (members.standby_of(node, &chosen), to) {
            (Some(_), Some(_)) => Err(TransferError::RunsNoWork),
            (None, Some(_)) => Ok(chosen),
            // A member in its restart quarantine is waited for, while the work goes on.
            (_, None) => (self.best_successor())
                .or_else(|| self.quarantined())
                .or_else(|| members.standby_of(node, &chosen).is_none().then_some(chosen))
                .ok_or(TransferError::NoSuccessor),
        }
    }

    fn quarantined(&self) -> Option<NodeId> {
        let node = &self.group.node;
        let is_quarantined = |name: &&NodeId| {
            node.willingness_of(name) == Some(Willingness::Quarantined) && node.reaches(name)
        };
        voters_in_turn(node).find(is_quarantined).cloned()
    }

    fn best_successor(&self) -> Option<NodeId> {
        let node = &self.group.node;
        let by_core = node.can_transfer(None).ok()?;
        let able = voters_in_turn(node)
            .filter_map(|name| Some(((self.prospect(name)?, *name == by_core), name)));
        able.max().map(|(_, name)| name.clone())
    }

    /// `None` if that member cannot take over, or is on standby.
    fn prospect(&self, name: &NodeId) -> Option<Prospect> {
        let Group { node, members, .. } = &*self.group;
        let can_succeed = members.can_lead(node, name) && members.standby_of(node, name).is_none();
        can_succeed.then(|| match node.willingness_of(name) {
            Some(Willingness::Willing) => Prospect::Willing,
            Some(Willingness::WorkFailed) => Prospect::Failed,
            Some(Willingness::Unfit) => Prospect::Unfit,
            _ => Prospect::Idle,
        })
    }
}

/// The other voters: those after this member in the member list, then those before it.
fn voters_in_turn(node: &Node) -> impl Iterator<Item = &NodeId> {
    let me = &node.config().node;
    let voters = members(node).filter(|(_, votes)| *votes).map(|(name, _)| name);
    let after = voters.clone().skip_while(move |name| *name != me).skip(1);
    after.chain(voters.take_while(move |name| *name != me))
}

fn all_are_in_reach(node: &Node) -> bool {
    voters_in_turn(node).all(|name| node.reaches(name))
}
