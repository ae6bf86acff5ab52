//! The simulated operator's mistakes, each with its undoing. They hit a follower, the leader, or
//! each member in turn. `healing.rs` checks meanwhile that every voter regains its vote.

use std::time::Duration;

use super::{Outcome, Session};
use crate::raft::quorum::quorum;
use crate::raft::types::GroupId;
use crate::sim::environment::wrong_settings;
use crate::sim::stack::actions::{Action, Deployment};
use crate::sim::stack::simulation::healing::WrongSetting;

impl Session<'_> {
    pub(super) fn possible_mistakes(&mut self) -> Vec<Action> {
        if !self.simulation.plan.has_mistakes() {
            return Vec::new();
        }

        // Only a quorum of the others can admit another disk.
        let has_spare = self.members().len() >= 3;
        let uses_peer_lists = self.operator().deployment != Deployment::Pods;
        let mistakes = [
            (Action::WrongDirectory, has_spare),
            (Action::WrongRestore, has_spare),
            (Action::WrongReplacement, has_spare && uses_peer_lists),
            (Action::WrongSetting, true),
        ];
        mistakes.into_iter().filter_map(|(action, possible)| possible.then_some(action)).collect()
    }

    /// Returns a follower, the leader, or all members.
    fn draw_targets(&mut self) -> Vec<usize> {
        let mut members = self.shuffled();
        let leader = self.leader(&GroupId::default()).map_or(members[0], |leader| leader.at);
        match self.rng.below(3) {
            0 => members.into_iter().filter(|at| *at != leader).take(1).collect(),
            1 => {
                members.retain(|at| *at == leader);
                members
            }
            _ => members,
        }
    }

    /// Gives each target another disk in turn, and then its former one.
    pub(super) fn exchange_disks_and_back(&mut self, mistake: Action) -> Outcome {
        // Faults could make the members forget that a backup is outdated (D4).
        if mistake == Action::WrongRestore {
            self.end_faults()?;
        }

        // One member's mistake may be undone at any stage. A rollout waits for each member.
        let targets = self.draw_targets();
        let is_hasty = targets.len() == 1 && self.rng.chance(0.4);
        for at in &targets {
            self.exchange_disk(mistake, *at)?;
            if is_hasty { self.pause_briefly()? } else { self.await_ready(*at)? }
        }

        for at in &targets {
            self.stop(*at)?;
            self.simulation.history.note(&self.name(*at), "gets its former disk");
            self.simulation.disks[*at].return_former();
            self.simulation.start(*at);

            self.sometimes_compare_spare()?;
            self.await_ready(*at)?;
        }
        Ok(())
    }

    fn exchange_disk(&mut self, mistake: Action, at: usize) -> Outcome {
        match mistake {
            Action::WrongRestore => self.restore_backup(at),
            Action::WrongReplacement => {
                self.remove(at)?;
                self.wipe(at);
                self.add(at)
            }
            _ => {
                self.stop(at)?;
                self.restart_wiped(&[at]);
                Ok(())
            }
        }
    }

    /// Restores a backup that the leaders recognize, because they have seen a later start (D1).
    fn restore_backup(&mut self, at: usize) -> Outcome {
        let backup = self.simulation.disks[at].backup();
        self.stop(at)?;
        self.simulation.start(at);
        self.settle()?;

        // A late message of the stopped process would look like a second one that runs.
        self.stop(at)?;
        self.pause(self.simulation.timing.distance_max())?;
        self.simulation.history.note(&self.name(at), "is restored from a backup");
        self.simulation.disks[at].exchange(backup);
        self.simulation.start(at);
        Ok(())
    }

    /// Restarts each target with a wrong setting in turn, and then without it.
    pub(super) fn roll_out_setting_and_back(&mut self) -> Outcome {
        let wrong = self.draw_wrong_setting();
        let targets = self.draw_targets();
        for at in &targets {
            self.restart_with(*at, Some(wrong.clone()))?;
            self.pause_briefly()?;
        }

        // With another timing or with witnesses, a failover has other bounds.
        if matches!(wrong, WrongSetting::ClusterName) && targets.len() == 1 {
            self.sometimes_compare_spare()?;
        }

        for at in &targets {
            self.restart_with(*at, None)?;
            self.pause_briefly()?;
        }
        Ok(())
    }

    fn draw_wrong_setting(&mut self) -> WrongSetting {
        match self.rng.below(4) {
            0 => WrongSetting::Witness,
            1 => WrongSetting::ClusterName,
            _ => {
                let settings = wrong_settings(&mut self.rng);
                let longest = &mut self.simulation.healing.longest_lease;
                *longest = settings.timing().promise_max.max(*longest);
                WrongSetting::Timing(Box::new(settings))
            }
        }
    }

    fn restart_with(&mut self, at: usize, wrong: Option<WrongSetting>) -> Outcome {
        self.stop(at)?;
        self.simulation.healing.wrong[at] = wrong;
        self.simulation.start(at);
        Ok(())
    }

    /// Compares the leader's count of spare voters with what its crash does: with a spare voter the
    /// work must resume, and while all members are ready none may be missing from the count.
    fn sometimes_compare_spare(&mut self) -> Outcome {
        if !self.rng.chance(0.4) {
            return Ok(());
        }
        self.suspend_faults()?;

        // The leader needs an election timeout to miss a member.
        let (main, members) = (GroupId::default(), self.members());
        let were_ready = members.iter().all(|at| self.is_ready(*at));
        let first_term = self.simulation.history.highest_term();
        self.pause(self.simulation.timeouts(3) / 2)?;
        let Some(leader) = self.leader(&main).filter(|_| self.works(&main)) else { return Ok(()) };

        self.operator().actions.count(Action::CompareSpare);
        let counted = self.simulation.reported_voters(leader.at);
        let has_heard_all = were_ready && self.simulation.history.highest_term() == first_term;
        if has_heard_all && counted != members.len() {
            let text = format!("{counted} of {} ready members are counted", members.len());
            self.simulation.history.report("spare", text);
        }

        self.kill(leader.at);
        if counted > quorum(members.len()) && !self.resumes_without(leader.at)? {
            let text = format!("{counted} voters were counted, but no leader follows the crash");
            self.simulation.history.report("spare", format!("{text}; {}", self.describe()));
        }
        self.simulation.start(leader.at);
        self.tick()
    }

    /// Whether another member leads within the time of V1 for a group with witnesses.
    fn resumes_without(&mut self, crashed: usize) -> Outcome<bool> {
        let end = self.simulation.executor.now() + self.simulation.timeouts(5);
        let has_successor = |session: &Self| {
            session.leader(&GroupId::default()).is_some_and(|leader| leader.at != crashed)
        };
        while !has_successor(self) && self.simulation.executor.now() < end {
            self.tick()?;
        }
        Ok(has_successor(self))
    }

    pub(super) fn await_ready(&mut self, at: usize) -> Outcome {
        self.wait(&format!("{} to be ready", self.name(at)), |session| session.is_ready(at))
    }

    /// Runs for up to three election timeouts, and often for only a few round trips.
    fn pause_briefly(&mut self) -> Outcome {
        let longest = self.simulation.timeouts(1).mul_f64([0.1, 1.0, 3.0][self.rng.index(3)]);
        let span = self.rng.between((Duration::ZERO, longest));
        self.pause(span)
    }
}
