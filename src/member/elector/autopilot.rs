//! Automatic membership changes (Consul's autopilot): the leader adds nodes that ask to join, and
//! removes members that have been unreachable for too long.
//!
//! This is policy, and safety does not depend on it. The Raft core makes one change at a time, and
//! refuses any that would cost the quorum.

use std::time::Duration;

use crate::host::clock::Clock;
use crate::member::driver::{Applicant, Command, Handle, MembershipError};
use crate::net::transport::AddressRule;
use crate::observe::observer::CollectiveState;
use crate::raft::event::{Change, Role};
use crate::raft::node::MembershipRefused;
use crate::raft::quorum::quorum;
use crate::raft::types::{NodeId, Time};

/// The default silence after which the leader removes a member that joined automatically: see
/// [`ElectorBuilder::remove_after`](super::ElectorBuilder::remove_after). It is longer than it
/// takes to replace a Kubernetes node, or to fix an image that does not start.
pub const REMOVE_AFTER: Duration = Duration::from_mins(10);
pub(super) const REMOVE_AFTER_MIN: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a node's failed change is retried, so that it does not block other changes.
const RETRY_DELAY: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Policy {
    /// The addresses of the managed nodes. Other nodes are neither added nor removed.
    pub(super) addresses: AddressRule,
    /// Whether to remove only pods above the highest live ordinal. A `StatefulSet` scales down from
    /// the top, so a silent pod below a live one will return.
    pub(super) highest_first: bool,
    pub(super) remove_after: Duration,
    /// Whether a node may join without a certificate for its name.
    pub(super) admits_unauthenticated: bool,
}

/// A member, as the leader sees it.
#[derive(Debug)]
struct MemberView {
    node: NodeId,
    voter: bool,
    in_contact: bool,
    /// The time since this leader last heard from the member.
    silence: Duration,
    /// Whether the policy may add and remove the member.
    is_managed: bool,
}

/// The autopilot's state for one group.
struct ManagedGroup {
    group: Handle,
    /// The nodes whose request to join was refused in the last pass, and why, to log each once.
    refused: Vec<(NodeId, &'static str)>,
    /// The nodes whose change failed, and when each may be retried.
    retry_at: Vec<(NodeId, Time)>,
}

/// Manages the members of `groups` until all of these groups have stopped.
pub(super) async fn run(policy: Policy, groups: Vec<Handle>, clock: Clock) {
    let managed = |group| ManagedGroup { group, refused: Vec::new(), retry_at: Vec::new() };
    let mut groups: Vec<ManagedGroup> = groups.into_iter().map(managed).collect();

    while let Some(first) = groups.first() {
        let ended = first.group.ended.clone();
        let _ = clock.timeout_on_thread(POLL_INTERVAL, ended.cancelled()).await;

        groups.retain(|managed| !managed.group.ended.is_cancelled());
        for managed in &mut groups {
            managed.reconcile(&policy).await;
        }
    }
}

impl ManagedGroup {
    /// Makes at most one membership change; the next pass sees its result.
    async fn reconcile(&mut self, policy: &Policy) {
        let view = self.group.view.borrow().clone();
        if view.leader.is_none() {
            // This node may have been removed while it was down. For a member, asking is harmless.
            self.group.send(Command::AskToJoin);
        }

        if view.role != Role::Leader {
            return;
        }
        let Some(since) = view.leader_since else { return };
        let Some(state) = self.group.ask(|caller| Command::CollectiveState { caller }).await else {
            return;
        };
        let Some(applicants) = self.group.ask(|caller| Command::Applicants { caller }).await else {
            return;
        };

        let now = state.at;
        let members = policy.member_views(&state, since);
        self.retry_at.retain(|(_, until)| *until > now);

        if let Some((node, address)) = self.next_to_add(policy, &members, &applicants) {
            self.add(node, address, now).await;
        } else if let Some(member) = policy.next_to_remove(&members)
            && !self.is_backing_off(&member.node)
        {
            self.remove(member, now).await;
        }
    }

    fn is_backing_off(&self, node: &NodeId) -> bool {
        self.retry_at.iter().any(|(other, _)| other == node)
    }

    /// Returns the next node to add, with its address, and logs new refusals.
    fn next_to_add(
        &mut self,
        policy: &Policy,
        members: &[MemberView],
        applicants: &[Applicant],
    ) -> Option<(NodeId, String)> {
        let mut refused = Vec::new();
        // An interrupted addition is completed before a new one begins.
        let mut next =
            policy.unpromoted_member(members).filter(|(node, _)| !self.is_backing_off(node));
        for applicant in applicants {
            let node = &applicant.node;
            match policy.admit(members, applicant) {
                Ok(address) if !self.is_backing_off(node) => {
                    next = next.or(Some((node.clone(), address)));
                }
                Ok(_) => {}
                Err(reason) => refused.push((node.clone(), reason)),
            }
        }

        for (node, reason) in refused.iter().filter(|one| !self.refused.contains(one)) {
            let node = node.clone();
            let reason = *reason;
            crate::host::logging::defer(move || {
                tracing::warn!(target: "hustings::election", %node, reason, "{node} asked to join and was refused: {reason}");
            });
        }
        self.refused = refused;
        next
    }

    async fn add(&mut self, node: NodeId, address: String, now: Time) {
        let added = self.group.change_members(Change::Add, node.clone(), Some(address)).await;
        match added {
            Ok(()) => {
                crate::host::logging::defer(move || {
                    tracing::info!(target: "hustings::election", %node, "{node} asked to join and is now a voter");
                });
            }
            Err(error) if is_transient(&error) => {}
            Err(error) => {
                self.retry_at.push((node.clone(), now + RETRY_DELAY));
                crate::host::logging::defer(move || {
                    tracing::warn!(target: "hustings::election", %node, %error, "{node} asked to join and could not be added: {error}");
                });
            }
        }
    }

    async fn remove(&mut self, member: &MemberView, now: Time) {
        let node = member.node.clone();
        let silence = member.silence;

        match self.group.change_members(Change::Remove, node.clone(), None).await {
            Ok(()) => {
                crate::host::logging::defer(move || {
                    tracing::warn!(
                        target: "hustings::election", %node, ?silence,
                        "{node} was unreachable for {silence:.0?} and has been removed; if it returns, it is added again"
                    );
                });
            }
            Err(error) if is_transient(&error) => {}
            Err(error) => {
                self.retry_at.push((node.clone(), now + RETRY_DELAY));
                crate::host::logging::defer(move || {
                    tracing::warn!(target: "hustings::election", %node, %error, "{node} is unreachable and could not be removed: {error}");
                });
            }
        }
    }
}

/// Whether a retry, on this leader or the next, may succeed.
fn is_transient(error: &MembershipError) -> bool {
    matches!(
        error,
        MembershipError::Refused(MembershipRefused::InProgress | MembershipRefused::NotExclusive)
            | MembershipError::NotLeader { .. }
            | MembershipError::LeadershipEnded
            | MembershipError::Stopped
    )
}

impl Policy {
    /// Returns the members as seen by a leader elected at `since`. Silence counts from then at the
    /// earliest, so that this leader has observed all of it.
    fn member_views(&self, state: &CollectiveState, since: Time) -> Vec<MemberView> {
        let led_for = state.at.since(since);
        let members = state.members.iter().map(|member| MemberView {
            node: member.node.clone(),
            voter: member.voter,
            in_contact: member.in_contact == Some(true),
            silence: member.contact_age.map_or(led_for, |age| age.min(led_for)),
            is_managed: self.addresses.address_of(&member.node).is_some(),
        });
        members.collect()
    }

    /// Returns the applicant's address if it may join, or else the reason why not.
    fn admit(&self, members: &[MemberView], applicant: &Applicant) -> Result<String, &'static str> {
        let Some(address) = self.addresses.address_of(&applicant.node) else {
            return Err(
                "its name is not eligible to join automatically; add it with `hustings add-member`",
            );
        };
        if !applicant.is_authenticated && !self.admits_unauthenticated {
            return Err("its name is not authenticated by a certificate");
        }

        // Bootstrap members that have all lost their disks may bootstrap a second cluster. So the
        // automatically added voters must never form a quorum without one of them.
        let voters = || members.iter().filter(|member| member.voter);
        let managed_voters = voters().filter(|member| member.is_managed).count();
        if managed_voters + 1 >= quorum(voters().count() + 1) {
            return Err(
                "the cluster is at its limit for automatic joins: twice the number of bootstrap members",
            );
        }
        Ok(address)
    }

    /// Returns a managed non-voter in contact, whose promotion a leader change interrupted.
    fn unpromoted_member(&self, members: &[MemberView]) -> Option<(NodeId, String)> {
        let non_voter = members
            .iter()
            .find(|member| member.is_managed && !member.voter && member.in_contact)?;
        Some((non_voter.node.clone(), self.addresses.address_of(&non_voter.node)?))
    }

    /// Returns the timed-out member with the highest ordinal. A voter is removed only if the voters
    /// in contact exceed the quorum of those that remain, so that one more may fail.
    fn next_to_remove<'a>(&self, members: &'a [MemberView]) -> Option<&'a MemberView> {
        let mut removable: Vec<&MemberView> =
            members.iter().filter(|member| self.has_timed_out(member)).collect();
        if self.highest_first {
            let live = members.iter().filter(|member| !self.has_timed_out(member));
            let highest_live = live.map(ordinal_key).max();
            removable.retain(|member| Some(ordinal_key(member)) > highest_live);
        }

        let highest = removable.iter().copied().max_by_key(|member| ordinal_key(member))?;
        if !highest.voter {
            return Some(highest);
        }

        let voters = members.iter().filter(|member| member.voter);
        let leaving = removable.iter().filter(|member| member.voter).count();
        let remaining = voters.clone().count() - leaving;
        let in_contact = voters.filter(|voter| voter.in_contact).count();
        (in_contact > quorum(remaining)).then_some(highest)
    }

    fn has_timed_out(&self, member: &MemberView) -> bool {
        member.is_managed && !member.in_contact && member.silence >= self.remove_after
    }
}

/// Returns a key that sorts pods by ordinal: `app-9` before `app-10`.
fn ordinal_key(member: &MemberView) -> (usize, &NodeId) {
    (member.node.as_str().len(), &member.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_mins(1);

    fn name(name: &str) -> NodeId {
        NodeId::new(name).expect("a name")
    }

    /// Returns a policy that manages the pods from the ordinal `bootstrap_members` upwards.
    fn policy(bootstrap_members: u32) -> Policy {
        let rule = move |node: &NodeId| {
            let number: u32 = node.as_str().strip_prefix("p-")?.parse().ok()?;
            (number >= bootstrap_members).then(|| format!("{node}:1"))
        };
        Policy {
            addresses: AddressRule::new(rule),
            highest_first: true,
            remove_after: LIMIT,
            admits_unauthenticated: true,
        }
    }

    /// Builds one member per character: `+` in contact, `-` timed out, `.` briefly unreachable, `o`
    /// a non-voter in contact.
    fn members(policy: &Policy, pods: &str) -> Vec<MemberView> {
        let view = |(number, state): (usize, char)| {
            let node = name(&format!("p-{number}"));
            MemberView {
                voter: state != 'o',
                in_contact: "+o".contains(state),
                silence: if state == '-' { LIMIT } else { Duration::from_secs(1) },
                is_managed: policy.addresses.address_of(&node).is_some(),
                node,
            }
        };
        pods.chars().enumerate().map(view).collect()
    }

    fn removed(bootstrap_members: u32, pods: &str) -> Option<String> {
        let policy = policy(bootstrap_members);
        policy.next_to_remove(&members(&policy, pods)).map(|member| member.node.to_string())
    }

    #[test]
    fn silent_pods_are_removed_highest_first() {
        assert_eq!(removed(3, "+++--").as_deref(), Some("p-4"));
        assert_eq!(removed(3, "+++-").as_deref(), Some("p-3"));
        assert_eq!(removed(3, "++++-").as_deref(), Some("p-4"));
        assert_eq!(removed(9, "++++++++++-").as_deref(), Some("p-10"), "and not p-9");
    }

    #[test]
    fn restarting_and_bootstrap_members_are_not_removed() {
        assert_eq!(removed(3, "+++.."), None, "a restart");
        assert_eq!(removed(3, "+++-+"), None, "a set that was made smaller has no p-4");
        assert_eq!(removed(3, "+++-."), None);
        assert_eq!(removed(3, "++-"), None, "founders stay");
    }

    #[test]
    fn a_removal_needs_one_voter_in_contact_beyond_the_quorum() {
        assert_eq!(removed(3, "++-+-"), None, "three of four, and nobody could fail");
        assert_eq!(removed(1, "++-"), None, "two of two");
        assert_eq!(removed(2, "+++-").as_deref(), Some("p-3"));
    }

    #[test]
    fn joins_are_refused_if_ineligible_unauthenticated_or_over_the_limit() {
        let policy = policy(3);
        let admit = |node: &str, pods: &str| {
            let applicant = Applicant::unauthenticated(name(node));
            policy.admit(&members(&policy, pods), &applicant)
        };
        assert_eq!(admit("p-3", "+++"), Ok("p-3:1".to_owned()));
        assert_eq!(admit("p-5", "+++++"), Ok("p-5:1".to_owned()));
        assert!(admit("p-6", "++++++").is_err_and(|reason| reason.contains("bootstrap members")));
        assert!(admit("p-1", "++").is_err_and(|reason| reason.contains("add-member")));
        let strict = Policy { admits_unauthenticated: false, ..policy };
        let refused =
            strict.admit(&members(&strict, "+++"), &Applicant::unauthenticated(name("p-3")));
        assert!(refused.is_err_and(|reason| reason.contains("certificate")));
    }

    #[test]
    fn an_interrupted_add_member_is_completed() {
        let policy = policy(3);
        let next = |pods| policy.unpromoted_member(&members(&policy, pods)).map(|(node, _)| node);
        assert_eq!(next("+++o"), Some(name("p-3")));
        assert_eq!(next("++++"), None);
    }
}
