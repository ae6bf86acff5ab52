//! Members come and go by themselves: a leader adds nodes that ask to join, and removes members that
//! have been silent for too long. Consul calls this autopilot.
//!
//! It is a policy, and no rule of safety. The core carries out each change, one at a time, and none
//! that would cost the quorum (L6).

use std::time::Duration;

use crate::clock::Clock;
use crate::driver::{Applicant, Command, Handle, MembershipError};
use crate::event::{Change, Role};
use crate::node::MembershipRefused;
use crate::observer::CollectiveState;
use crate::quorum::quorum;
use crate::transport::AddressRule;
use crate::types::{NodeId, Time};

/// The default of [`ElectorBuilder::remove_after`](super::ElectorBuilder::remove_after): longer
/// than it takes to replace a Kubernetes node, or to fix an image that does not start.
pub const REMOVE_AFTER: Duration = Duration::from_secs(600);
/// The least that can be set.
pub(super) const REMOVE_AFTER_MIN: Duration = Duration::from_secs(1);
/// How often somebody looks whether there is something to do.
const LOOK: Duration = Duration::from_secs(1);
/// How long a node waits after a change that has failed, so that the next one gets its turn.
const REST: Duration = Duration::from_secs(5);

/// Who comes and goes.
#[derive(Debug)]
pub(super) struct Policy {
    /// Where those nodes are reached. Nodes that it does not know are neither added nor removed.
    pub(super) addresses: AddressRule,
    /// The highest number leaves first, as in a `StatefulSet`: whoever is silent below a member that
    /// is there will be back.
    pub(super) highest_first: bool,
    /// How long a member is silent until it counts as gone.
    pub(super) remove_after: Duration,
    /// Whether a node may join whose name nothing proves.
    pub(super) trusts_names: bool,
}

/// A member, as the leader sees it.
#[derive(Debug)]
struct Seen {
    node: NodeId,
    voter: bool,
    in_contact: bool,
    /// For how long this leader has not heard it.
    silence: Duration,
    /// The policy may remove it.
    comes_and_goes: bool,
}

/// What is remembered of one group from one look to the next.
struct Watched {
    group: Handle,
    /// Who was refused at the last look, and why.
    refused: Vec<(NodeId, &'static str)>,
    /// Whose change has failed, and until when it waits.
    resting: Vec<(NodeId, Time)>,
}

/// Looks after the members of these groups until the last one has left.
pub(super) async fn run(policy: Policy, groups: Vec<Handle>, clock: Clock) {
    let watched = |group| Watched { group, refused: Vec::new(), resting: Vec::new() };
    let mut groups: Vec<Watched> = groups.into_iter().map(watched).collect();
    while let Some(first) = groups.first() {
        let ended = first.group.ended.clone();
        let _ = clock.timeout_on_thread(LOOK, ended.cancelled()).await;
        groups.retain(|watched| !watched.group.ended.is_cancelled());
        for watched in &mut groups {
            watched.look(&policy).await;
        }
    }
}

impl Watched {
    /// Does at most one thing: the next look sees what has come of it.
    async fn look(&mut self, policy: &Policy) {
        let view = self.group.view.borrow().clone();
        if view.leader.is_none() {
            // Perhaps it was removed while it was away. Members have no use for the question.
            self.group.send(Command::AskToJoin);
        }
        let (Role::Leader, Some(since)) = (view.role, view.leader_since) else { return };
        let Some(state) = self.group.ask(|caller| Command::CollectiveState { caller }).await else {
            return;
        };
        let Some(applicants) = self.group.ask(|caller| Command::Applicants { caller }).await else {
            return;
        };
        let (now, members) = (state.at, policy.see(&state, since));
        self.resting.retain(|(_, until)| *until > now);
        if let Some((node, address)) = self.next_to_add(policy, &members, &applicants) {
            self.add(node, address, now).await;
        } else if let Some(gone) = policy.next_to_remove(&members)
            && !self.rests(&gone.node)
        {
            self.remove(gone, now).await;
        }
    }

    fn rests(&self, node: &NodeId) -> bool {
        self.resting.iter().any(|(other, _)| other == node)
    }

    /// Who may join now, and where it is. The log says who may not, once.
    fn next_to_add(
        &mut self,
        policy: &Policy,
        members: &[Seen],
        applicants: &[Applicant],
    ) -> Option<(NodeId, String)> {
        let mut refused = Vec::new();
        let mut next = policy.half_added(members).filter(|(node, _)| !self.rests(node));
        for applicant in applicants {
            let node = &applicant.node;
            match policy.admit(members, applicant) {
                Ok(address) if !self.rests(node) => {
                    next = next.or(Some((node.clone(), address)));
                }
                Ok(_) => {}
                Err(reason) => refused.push((node.clone(), reason)),
            }
        }
        for (node, reason) in refused.iter().filter(|one| !self.refused.contains(one)) {
            let (node, reason) = (node.clone(), *reason);
            crate::logging::defer(move || {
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
                crate::logging::defer(move || {
                    tracing::info!(target: "hustings::election", %node, "{node} asked to join and is now a voter");
                });
            }
            Err(error) if will_pass(&error) => {}
            Err(error) => {
                self.resting.push((node.clone(), now + REST));
                crate::logging::defer(move || {
                    tracing::warn!(target: "hustings::election", %node, %error, "{node} asked to join and could not be added: {error}");
                });
            }
        }
    }

    async fn remove(&mut self, gone: &Seen, now: Time) {
        let (node, silence) = (gone.node.clone(), gone.silence);
        match self.group.change_members(Change::Remove, node.clone(), None).await {
            Ok(()) => {
                crate::logging::defer(move || {
                    tracing::warn!(
                        target: "hustings::election", %node, ?silence,
                        "{node} was unreachable for {silence:.0?} and has been removed; if it returns, it is added again"
                    );
                });
            }
            Err(error) if will_pass(&error) => {}
            Err(error) => {
                self.resting.push((node.clone(), now + REST));
                crate::logging::defer(move || {
                    tracing::warn!(target: "hustings::election", %node, %error, "{node} is unreachable and could not be removed: {error}");
                });
            }
        }
    }
}

/// Whether the leader only has to be asked again, or another one.
fn will_pass(error: &MembershipError) -> bool {
    matches!(
        error,
        MembershipError::Refused(MembershipRefused::InProgress | MembershipRefused::NotExclusive)
            | MembershipError::NotLeader { .. }
            | MembershipError::LeadershipEnded
            | MembershipError::Stopped
    )
}

impl Policy {
    /// The members as a leader sees them that has led since then. What others heard before does not
    /// count: it is this leader that must have listened for so long.
    fn see(&self, state: &CollectiveState, since: Time) -> Vec<Seen> {
        let led_for = state.at.since(since);
        let members = state.members.iter().map(|member| Seen {
            node: member.node.clone(),
            voter: member.voter,
            in_contact: member.in_contact == Some(true),
            silence: member.contact_age.map_or(led_for, |age| age.min(led_for)),
            comes_and_goes: self.addresses.address_of(&member.node).is_some(),
        });
        members.collect()
    }

    /// Where an applicant is reached, if it may join.
    fn admit(&self, members: &[Seen], applicant: &Applicant) -> Result<String, &'static str> {
        let Some(address) = self.addresses.address_of(&applicant.node) else {
            return Err(
                "its name is not eligible to join automatically; add it with `hustings add-member`",
            );
        };
        if !applicant.is_authenticated && !self.trusts_names {
            return Err("its name is not authenticated by a certificate");
        }
        // A founder whose disk is empty may found a second cluster with the others, if theirs are
        // empty, too. The rest must not be able to go on without all of them.
        let voters = || members.iter().filter(|member| member.voter);
        let later = voters().filter(|member| member.comes_and_goes).count();
        if later + 1 >= quorum(voters().count() + 1) {
            return Err(
                "the cluster is at its limit for automatic joins: twice the number of bootstrap members",
            );
        }
        Ok(address)
    }

    /// A member in contact that was to get a vote when its leader was lost.
    fn half_added(&self, members: &[Seen]) -> Option<(NodeId, String)> {
        let half = members
            .iter()
            .find(|member| member.comes_and_goes && !member.voter && member.in_contact)?;
        Some((half.node.clone(), self.addresses.address_of(&half.node)?))
    }

    /// The member that is gone for good, if the others are a quorum without it, and without all that
    /// are gone, and one more may still fail then.
    fn next_to_remove<'a>(&self, members: &'a [Seen]) -> Option<&'a Seen> {
        let is_gone = |member: &&Seen| {
            member.comes_and_goes && !member.in_contact && member.silence >= self.remove_after
        };
        let highest_here = members.iter().filter(|one| !is_gone(one)).map(number).max();
        let has_left =
            |one: &&Seen| is_gone(one) && (!self.highest_first || Some(number(one)) > highest_here);
        let last = members.iter().filter(has_left).max_by_key(|one| number(one))?;
        let voters = members.iter().filter(|member| member.voter);
        let (remaining, in_contact) = (
            voters.clone().filter(|voter| !has_left(voter)).count(),
            voters.filter(|voter| voter.in_contact).count(),
        );
        (!last.voter || in_contact > quorum(remaining)).then_some(last)
    }
}

/// Orders the pods of a set by their numbers: `app-9` before `app-10`.
fn number(member: &Seen) -> (usize, &NodeId) {
    (member.node.as_str().len(), &member.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    fn name(name: &str) -> NodeId {
        NodeId::new(name).expect("a name")
    }

    /// Pods above `founders` come and go.
    fn policy(founders: u32) -> Policy {
        let rule = move |node: &NodeId| {
            let number: u32 = node.as_str().strip_prefix("p-")?.parse().ok()?;
            (number >= founders).then(|| format!("{node}:1"))
        };
        Policy {
            addresses: AddressRule::new(rule),
            highest_first: true,
            remove_after: LIMIT,
            trusts_names: true,
        }
    }

    /// One character for each pod: `+` is there, `-` is gone for good, `.` is away for a moment, and
    /// `o` is there without a vote.
    fn members(policy: &Policy, pods: &str) -> Vec<Seen> {
        let seen = |(number, how): (usize, char)| {
            let node = name(&format!("p-{number}"));
            Seen {
                voter: how != 'o',
                in_contact: "+o".contains(how),
                silence: if how == '-' { LIMIT } else { Duration::from_secs(1) },
                comes_and_goes: policy.addresses.address_of(&node).is_some(),
                node,
            }
        };
        pods.chars().enumerate().map(seen).collect()
    }

    fn removed(founders: u32, pods: &str) -> Option<String> {
        let policy = policy(founders);
        policy.next_to_remove(&members(&policy, pods)).map(|gone| gone.node.to_string())
    }

    #[test]
    fn the_highest_go_one_by_one() {
        assert_eq!(removed(3, "+++--").as_deref(), Some("p-4"));
        assert_eq!(removed(3, "+++-").as_deref(), Some("p-3"));
        assert_eq!(removed(3, "++++-").as_deref(), Some("p-4"));
        assert_eq!(removed(9, "++++++++++-").as_deref(), Some("p-10"), "and not p-9");
    }

    #[test]
    fn who_will_be_back_stays() {
        assert_eq!(removed(3, "+++.."), None, "a restart");
        assert_eq!(removed(3, "+++-+"), None, "a set that was made smaller has no p-4");
        assert_eq!(removed(3, "+++-."), None);
        assert_eq!(removed(3, "++-"), None, "founders stay");
    }

    #[test]
    fn the_quorum_is_never_cut_to_those_who_are_there() {
        assert_eq!(removed(3, "++-+-"), None, "three of four, and nobody could fail");
        assert_eq!(removed(1, "++-"), None, "two of two");
        assert_eq!(removed(2, "+++-").as_deref(), Some("p-3"));
    }

    #[test]
    fn only_so_many_join_that_no_majority_is_without_a_founder() {
        let policy = policy(3);
        let asks = |node: &str, pods: &str| {
            let applicant = Applicant::unproven(name(node));
            policy.admit(&members(&policy, pods), &applicant)
        };
        assert_eq!(asks("p-3", "+++"), Ok("p-3:1".to_owned()));
        assert_eq!(asks("p-5", "+++++"), Ok("p-5:1".to_owned()));
        assert!(asks("p-6", "++++++").is_err_and(|reason| reason.contains("bootstrap members")));
        assert!(asks("p-1", "++").is_err_and(|reason| reason.contains("add-member")));
        let strict = Policy { trusts_names: false, ..policy };
        let refused = strict.admit(&members(&strict, "+++"), &Applicant::unproven(name("p-3")));
        assert!(refused.is_err_and(|reason| reason.contains("certificate")));
    }

    #[test]
    fn who_was_half_added_gets_its_vote() {
        let policy = policy(3);
        let next = |pods| policy.half_added(&members(&policy, pods)).map(|(node, _)| node);
        assert_eq!(next("+++o"), Some(name("p-3")));
        assert_eq!(next("++++"), None);
    }
}
