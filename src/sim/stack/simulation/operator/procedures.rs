//! The simulated operator's actions, which follow the operations and recovery guides step by step.

use std::time::Duration;

use super::{Outcome, Session};
use crate::raft::event::Change;
use crate::raft::quorum::quorum;
use crate::raft::types::{ClusterHash, GroupId};
use crate::sim::stack::actions::{Action, Deployment};

/// The maximum size of a cluster that is configured by lists, except during a replacement.
const MEMBERS_MAX: usize = 5;
/// Long enough for wiped members to bootstrap a second cluster and work, if they could.
const WIPED_FOR: Duration = Duration::from_millis(800);
/// As `WIPED_FOR`, for pods, which first wait two seconds for contact from later pods.
const PODS_WIPED_FOR: Duration = Duration::from_millis(2800);

impl Session<'_> {
    /// Performs a random one of the possible actions.
    pub(super) fn act(&mut self) -> Outcome {
        let mistakes = self.possible_mistakes();
        let errs = !mistakes.is_empty() && self.rng.chance(0.7);
        let possible = if errs { mistakes } else { self.possible() };
        let action = possible[self.rng.index(possible.len())];
        self.begin(action);
        match action {
            Action::ScaleUp => self.scale_up(),
            Action::ScaleDown => self.scale_down(),
            Action::Replace => self.replace(),
            Action::Move => self.move_member(),
            Action::RemoveAfterCrash => self.remove_after_crash(),
            Action::WipeMinority => self.wipe_minority(),
            Action::WipeMajority => self.wipe_majority(),
            Action::RecoverAlone | Action::BootstrapAgain => unreachable!("they follow a wipe"),
            Action::AddGroup => {
                self.add_group();
                self.roll_out()
            }
            Action::RemoveGroup => {
                self.operator().groups.remove(0);
                self.roll_out()
            }
            Action::RollingRestart => self.roll_out(),
            Action::FullRestart => self.restart_all(),
            Action::WrongDirectory | Action::WrongRestore | Action::WrongReplacement => {
                self.exchange_disks_and_back(action)
            }
            Action::WrongSetting => self.roll_out_setting_and_back(),
            Action::CompareSpare => unreachable!("it is part of a mistake"),
        }
    }

    /// The actions that are possible now. One that is listed twice is picked twice as often.
    fn possible(&mut self) -> Vec<Action> {
        let (size, can_grow, can_shrink) =
            (self.members().len(), self.room() > 0, self.surplus() > 0);
        let operator = self.operator();
        let uses_peer_lists = operator.deployment != Deployment::Pods;
        let actions = [
            (Action::ScaleUp, can_grow),
            (Action::ScaleUp, !uses_peer_lists && size == operator.first_members),
            (Action::ScaleUp, !uses_peer_lists && size == operator.first_members),
            (Action::ScaleDown, can_shrink),
            (Action::Replace, uses_peer_lists),
            (Action::Replace, uses_peer_lists),
            (Action::Move, operator.deployment == Deployment::Addresses),
            (Action::RemoveAfterCrash, uses_peer_lists && size >= 3),
            (Action::WipeMinority, size >= 3),
            (Action::WipeMajority, true),
            (Action::WipeMajority, !uses_peer_lists && size > operator.first_members),
            (Action::AddGroup, operator.groups.len() < 2),
            (Action::RemoveGroup, !operator.groups.is_empty()),
            (Action::RollingRestart, true),
            (Action::FullRestart, true),
        ];
        actions.into_iter().filter_map(|(action, possible)| possible.then_some(action)).collect()
    }

    /// The number of members that can be added at once.
    fn room(&mut self) -> usize {
        let size = self.members().len();
        match self.operator().deployment {
            Deployment::Pods => self.operator().hosts.len() - size,
            _ => MEMBERS_MAX.saturating_sub(size).min(2),
        }
    }

    /// The number of members that can be removed at once. A leader removes a pod only if a quorum
    /// plus one remains, which takes three members.
    fn surplus(&mut self) -> usize {
        let size = self.members().len();
        let least = match self.operator().deployment {
            Deployment::Pods => self.operator().first_members.max(3).max(quorum(size)),
            _ => quorum(size).max(2),
        };
        size.saturating_sub(least)
    }

    /// The host indices of the members, in random order.
    pub(super) fn shuffled(&mut self) -> Vec<usize> {
        let mut members = self.members();
        for last in (1..members.len()).rev() {
            members.swap(last, self.rng.index(last + 1));
        }
        members
    }

    fn scale_up(&mut self) -> Outcome {
        let room = self.room();
        for _ in 0..=self.rng.index(room) {
            if self.operator().deployment == Deployment::Pods {
                let at = self.members().len();
                self.write_configuration(at, false);
                self.simulation.start(at);
                self.simulation.members.push(at);
            } else {
                self.add_host()?;
            }
        }
        Ok(())
    }

    fn scale_down(&mut self) -> Outcome {
        let surplus = self.surplus();
        for _ in 0..=self.rng.index(surplus) {
            if self.operator().deployment != Deployment::Pods {
                let at = self.shuffled()[0];
                self.remove(at)?;
            } else if let Some(at) = self.simulation.members.pop() {
                self.stop(at)?;
                // Its volume is deleted, or kept for its return.
                if self.rng.chance(0.5) {
                    self.wipe(at);
                }
            }
        }
        Ok(())
    }

    /// Replaces the oldest member, so that clusters outlive their first hosts.
    fn replace(&mut self) -> Outcome {
        let oldest = self.members()[0];
        self.add_host()?;
        self.remove(oldest)
    }

    fn add_host(&mut self) -> Outcome {
        let at = self.operator().used;
        self.operator().used += 1;
        self.add(at)
    }

    /// Starts a host with an empty disk, and makes it a member. The other lists stay as they are.
    pub(super) fn add(&mut self, at: usize) -> Outcome {
        self.write_configuration(at, true);
        self.simulation.start(at);
        self.change(Change::Add, at)?;
        self.simulation.members.push(at);
        self.simulation.members.sort_unstable();
        Ok(())
    }

    pub(super) fn remove(&mut self, at: usize) -> Outcome {
        self.change(Change::Remove, at)?;
        self.simulation.members.retain(|member| *member != at);
        self.stop(at)
    }

    /// Restarts a member at another address, and tells the leaders.
    fn move_member(&mut self) -> Outcome {
        let at = self.shuffled()[0];
        self.stop(at)?;
        self.give_new_address(at);
        self.write_configuration(at, true);
        self.simulation.start(at);
        self.change(Change::Add, at)
    }

    /// An operator's mistake: removes a healthy follower right after another has crashed. Whether
    /// the removal is refused or not, work must continue without the crashed one.
    fn remove_after_crash(&mut self) -> Outcome {
        self.end_faults()?;
        let main = GroupId::default();
        let Some(leader) = self.leader(&main) else { return Ok(()) };
        let followers: Vec<_> = self.shuffled().into_iter().filter(|at| *at != leader.at).collect();
        let (crashed, healthy) = (followers[0], followers[1]);
        self.kill(crashed);
        let mut answer = leader.command(Change::Remove, &self.name(healthy), "");
        let mut removed = false;
        self.wait("the answer to the removal", |_| {
            answer.try_recv().map(|answer| removed = answer.is_ok()).is_ok()
        })?;

        self.pause(self.simulation.timing.election_timeout_max)?;
        self.wait("work to go on without the crashed member", |session| session.works(&main))?;
        self.simulation.start(crashed);
        if removed { self.remove(healthy) } else { Ok(()) }
    }

    pub(super) fn wipe(&mut self, at: usize) {
        self.kill(at);
        self.simulation.history.note(&self.name(at), "loses its disk");
        self.simulation.disks[at].replace();
    }

    /// Kills these members, and starts them with empty disks. A member keeps its configuration if
    /// it is a pod, or if its list has the address of a member that keeps a record. Otherwise it
    /// gets the current list and `join_existing`, because it trusts only the peers on its list.
    pub(super) fn restart_wiped(&mut self, wiped: &[usize]) {
        let kept: Vec<usize> =
            self.members().into_iter().filter(|at| !wiped.contains(at)).collect();
        wiped.iter().for_each(|at| self.wipe(*at));
        for at in wiped {
            let listed = self.operator().hosts[*at].peers.clone();
            let finds_a_record =
                kept.iter().any(|peer| listed.contains(&(*peer, self.address(*peer))));
            if self.operator().deployment != Deployment::Pods && !finds_a_record {
                self.write_configuration(*at, true);
            }
            self.simulation.start(*at);
        }
    }

    fn wipe_minority(&mut self) -> Outcome {
        let members = self.shuffled();
        let count = 1 + self.rng.index(members.len() - quorum(members.len()));
        self.restart_wiped(&members[..count]);
        Ok(())
    }

    /// Wipes enough disks to lose the quorum, and recovers. There are no other faults until the
    /// recovery: wiped bootstrap members are safe only while they reach a pod that has a record.
    fn wipe_majority(&mut self) -> Outcome {
        self.end_faults()?;
        let mut members = self.shuffled();
        let size = members.len();
        let mut count = size - self.rng.index(quorum(size));
        let first = self.operator().first_members;
        let are_pods = self.operator().deployment == Deployment::Pods;
        if are_pods && size > first && self.rng.chance(0.5) {
            // Exactly the bootstrap members.
            members.sort_unstable();
            count = first;
        }

        // Run the wiped members beside the others: they must not form a second cluster.
        let (wiped, kept) = members.split_at(count);
        if !kept.is_empty() {
            self.restart_wiped(wiped);
            let wiped_for = if are_pods { PODS_WIPED_FOR } else { WIPED_FOR };
            self.pause(wiped_for.max(self.simulation.timeouts(5)))?;
        }

        // Stop all members, and recover from the newest disk or from none.
        members.iter().for_each(|at| self.kill(*at));
        self.operator().disturbed = true;
        let newest = |at: &usize| self.simulation.disks[*at].freshness();
        match kept.iter().copied().max_by_key(newest) {
            Some(survivor) if self.rng.chance(0.6) => self.recover_alone(survivor),
            _ => self.bootstrap_again(),
        }
    }

    /// Makes the survivor a cluster of one, and adds the other members back with empty disks.
    fn recover_alone(&mut self, survivor: usize) -> Outcome {
        self.begin(Action::RecoverAlone);
        // As `hustings disk recover`, with or without `--fence-floor`. Each group gets a new
        // cluster hash, which sets it apart from the old cluster.
        let floor = if self.rng.chance(0.5) { self.highest_fence() } else { 0 };
        let (groups, name) = (self.groups(), self.name(survivor));
        for group in &groups {
            let hash = ClusterHash(1 + self.rng.below(ClusterHash::WITHHELD.0 - 1));
            if let Err(error) = self.simulation.disks[survivor].recover(group, &name, floor, hash) {
                self.simulation.history.report("recovery", error.to_string());
            }
        }

        let others = std::mem::replace(&mut self.simulation.members, vec![survivor]);
        (0..self.simulation.names.len()).filter(|at| *at != survivor).for_each(|at| self.wipe(at));
        self.simulation.start(survivor);
        for at in others.into_iter().filter(|at| *at != survivor) {
            self.add(at)?;
        }
        if self.operator().deployment == Deployment::Pods {
            // The pods of a set have one configuration.
            self.operator().hosts.iter_mut().for_each(|host| host.joins = false);
        }
        Ok(())
    }

    /// Wipes all disks, and bootstraps a cluster whose fencing tokens exceed all earlier ones.
    fn bootstrap_again(&mut self) -> Outcome {
        self.begin(Action::BootstrapAgain);
        self.operator().fence_floor = self.highest_fence();
        (0..self.simulation.names.len()).for_each(|at| self.wipe(at));
        for at in self.members() {
            self.write_configuration(at, false);
            self.simulation.start(at);
        }
        Ok(())
    }

    /// Restarts one member after another with the current groups, each once the one before is ready.
    /// Lists of peers stay as they are.
    fn roll_out(&mut self) -> Outcome {
        for at in self.shuffled() {
            self.stop(at)?;
            let operator = self.operator();
            operator.hosts[at].groups = operator.groups.clone();
            self.simulation.start(at);
            self.await_ready(at)?;
        }
        Ok(())
    }

    fn restart_all(&mut self) -> Outcome {
        self.members().into_iter().for_each(|at| self.kill(at));
        for at in self.shuffled() {
            self.simulation.start(at);
            let gap = self.rng.between((Duration::ZERO, Duration::from_millis(200)));
            self.pause(gap)?;
        }
        Ok(())
    }
}
