//! The phase of a randomized simulation in which an operator makes mistakes, and undoes them. Every
//! voter must then regain its vote (V17 in `src/properties.md`).

use std::time::Duration;

use bytes::Bytes;

use super::{Swarm, Violated};
use crate::raft::config::Timing;
use crate::raft::node::{Input, Node};
use crate::sim::Death;
use crate::sim::environment::{healing_max, wrong_settings};
use crate::sim::rng::Rng;
use crate::sim::story::command::{Command, LinkChange, Require, all_edges, micros};

/// The least time between two checkpoints, which limits the length of a run.
const CHECKPOINT_INTERVAL_MIN: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mistake {
    /// The member starts on an empty disk.
    Wipe,
    /// The member starts on a backup of its disk.
    Restore,
    /// The member is removed, and added again with an empty disk.
    Replacement,
    /// The member starts with another timing.
    Timing,
}

impl Swarm {
    pub(super) fn make_and_undo_mistakes(&mut self) -> Result<(), Violated> {
        if self.setting.volatile || !self.environment.as_ref().is_some_and(|it| it.has_mistakes) {
            return Ok(());
        }

        let mut rng = Rng::stream(self.setting.seed, "mistakes");
        for _ in 0..2 {
            let mistakes = [Mistake::Wipe, Mistake::Restore, Mistake::Replacement, Mistake::Timing];
            let mistake = mistakes[rng.index(mistakes.len())];
            let targets = self.draw_targets(&mut rng);
            match mistake {
                Mistake::Timing => self.roll_out_timing_and_back(&targets, &mut rng)?,
                _ => self.exchange_disks_and_back(mistake, &targets, &mut rng)?,
            }

            let limit = self.engine.election_timeout * 4;
            self.execute(Command::Require(Require::LeaderElected("V1", limit)))?;
        }
        Ok(())
    }

    /// V17: every voter can vote soon.
    pub(super) fn require_healing(&mut self) -> Result<(), Violated> {
        self.execute(Command::Require(Require::Healed(self.healing_limit())))
    }

    /// V17 for a member on another disk. In half of the seeds, the leader proclaims without pause
    /// until that disk is admitted.
    fn require_healing_of(&mut self, at: usize) -> Result<(), Violated> {
        let Some(environment) = &self.environment else { return Ok(()) };
        let interval = (environment.distances.round_trip_max() / 4).max(CHECKPOINT_INTERVAL_MIN);
        let is_busy = Rng::stream(self.setting.seed, "checkpoints").chance(0.5);

        // V17 counts from the time at which there is a leader, and so do the checkpoints.
        let mut left = self.healing_limit();
        while is_busy
            && left >= interval
            && let Some(leader) = self.leader()
            && !self.has_admitted_disk(at, leader)
        {
            self.execute(Command::Input(leader, Input::Proclaim(Bytes::from_static(b"next"))))?;
            self.run_for(micros(interval))?;
            left -= micros(interval);
        }
        self.execute(Command::Require(Require::Healed(left)))
    }

    fn has_admitted_disk(&self, at: usize, leader: usize) -> bool {
        let cluster = &self.engine.cluster;
        let record = cluster.node(leader).and_then(Node::committed);
        cluster.node(at).zip(record).is_some_and(|(node, record)| {
            !node.is_amnesiac() && record.has_member(cluster.name(at), node.identity().disk)
        })
    }

    fn healing_limit(&self) -> Duration {
        // A term uses its leader's timing, and a misconfigured host may lead.
        let strays = self.setting.misconfigured.iter().filter_map(|it| it.timing.as_ref());
        let timings = strays.chain([&self.setting.timing]);
        timings.map(|timing| healing_max(timing, self.wrong_lease)).max().unwrap_or_default()
    }

    /// The chaos phase's action that returns a former disk: that of `preferred`, if it has one.
    pub(super) fn return_any_disk(&mut self, preferred: usize) -> Vec<Command> {
        let hosts = &self.engine.cluster.hosts;
        // A backup that no running member recognizes is unsafe (D4), so it is not brought back.
        let mut candidates = [preferred].into_iter().chain(0..hosts.len());
        let Some(at) = candidates.find(|at| hosts[*at].disk.has_former_original()) else {
            return Vec::new();
        };

        // The loss of the quorum must be safe too. It is rare, since no election can follow.
        if !self.engine.tolerates_loss(at) && !self.chaos.rng.chance(0.02) {
            return Vec::new();
        }
        vec![Command::Return(at), Command::Start(vec![at])]
    }

    /// Returns a follower, the leader, or all voters. Without a leader it returns none.
    fn draw_targets(&self, rng: &mut Rng) -> Vec<usize> {
        let cluster = &self.engine.cluster;
        let Some(leader) = self.leader() else { return Vec::new() };
        let record = cluster.node(leader).and_then(|node| node.committed());
        let members = record.iter().flat_map(|record| &record.members);
        let voters = members.filter(|it| it.voter).filter_map(|it| cluster.find(it.node.as_str()));

        let mut voters: Vec<usize> = voters.collect();
        let first = rng.index(voters.len());
        voters.rotate_left(first);
        match rng.below(3) {
            0 => voters.into_iter().filter(|at| *at != leader).take(1).collect(),
            1 => vec![leader],
            _ => voters,
        }
    }

    fn leader(&self) -> Option<usize> {
        (0..self.engine.cluster.len()).find(|at| self.engine.cluster.is_exclusive(*at))
    }

    /// Gives each target another disk in turn, and then its former one.
    fn exchange_disks_and_back(
        &mut self,
        mistake: Mistake,
        targets: &[usize],
        rng: &mut Rng,
    ) -> Result<(), Violated> {
        // One member's mistake may be undone at any stage. A rollout waits for each member.
        let is_hasty = targets.len() == 1 && rng.chance(0.4);
        for at in targets {
            self.exchange_disk(mistake, *at)?;
            if is_hasty {
                self.pause_briefly(rng)?;
            } else {
                self.require_healing_of(*at)?;
            }
        }

        // Other faults could make the members forget that a backup is outdated (D4).
        if rng.chance(0.3) && !(is_hasty && mistake == Mistake::Restore) {
            self.disturb_and_calm()?;
            self.require_healing()?;
        }

        for at in targets {
            let has_original = self.engine.cluster.hosts[*at].disk.has_former_original();
            if has_original && self.engine.tolerates_loss(*at) {
                self.execute(Command::Return(*at))?;
                self.execute(Command::Start(vec![*at]))?;
            }
            self.require_healing_of(*at)?;
        }
        Ok(())
    }

    /// Makes one mistake with the disk of a member, if the others are a quorum without it.
    fn exchange_disk(&mut self, mistake: Mistake, at: usize) -> Result<(), Violated> {
        if !self.engine.tolerates_loss(at) {
            return Ok(());
        }

        match mistake {
            Mistake::Restore => self.restore_backup(at),
            Mistake::Replacement => self.replace_member(at),
            _ => {
                self.execute(Command::Lose(at))?;
                self.execute(Command::Start(vec![at]))
            }
        }
    }

    /// Restores a backup that the next leader recognizes, because it has seen a later start (D1).
    fn restore_backup(&mut self, at: usize) -> Result<(), Violated> {
        if self.leader() != Some(at) {
            self.restart(at)?;
            self.require_healing()?;
            self.run_for(self.engine.election_timeout)?;
        }

        // A late message of the dead process would look like a second one that runs.
        self.execute(Command::Restore(at))?;
        self.run_for(micros(self.setting.timing.distance_max()))?;
        self.execute(Command::Start(vec![at]))
    }

    fn replace_member(&mut self, at: usize) -> Result<(), Violated> {
        let name = self.engine.cluster.name(at).clone();
        if self.leader() == Some(at) {
            self.command_leader(Input::Transfer(None))?;
        }

        self.command_leader(Input::RemoveMember(name.clone()))?;
        self.execute(Command::Lose(at))?;
        self.execute(Command::Start(vec![at]))?;
        self.command_leader(Input::AddMember(name))
    }

    /// Gives the leader a command, and the time to carry it out.
    fn command_leader(&mut self, input: Input) -> Result<(), Violated> {
        let Some(leader) = self.leader() else { return Ok(()) };
        self.execute(Command::Input(leader, input))?;
        self.run_for(self.engine.election_timeout * 3)
    }

    /// Restarts each target with a wrong timing in turn, and then with the right one.
    fn roll_out_timing_and_back(
        &mut self,
        targets: &[usize],
        rng: &mut Rng,
    ) -> Result<(), Violated> {
        let wrong = wrong_settings(rng).timing().clone();
        self.wrong_lease = self.wrong_lease.max(wrong.promise_max);
        self.roll_out(wrong, targets, rng)?;

        if rng.chance(0.3) {
            self.disturb_and_calm()?;
        }

        // A member that has restarted during the faults has the wrong timing too.
        let cluster = &self.engine.cluster;
        let is_wrong = |node: &Node| node.config().timing != self.setting.timing;
        let targets = (0..cluster.len()).filter(|at| cluster.node(*at).is_some_and(is_wrong));
        let targets: Vec<usize> = targets.collect();
        self.roll_out(self.setting.timing.clone(), &targets, rng)?;
        self.require_healing()
    }

    fn roll_out(
        &mut self,
        timing: Timing,
        targets: &[usize],
        rng: &mut Rng,
    ) -> Result<(), Violated> {
        self.execute(Command::Retime(timing))?;
        for at in targets {
            self.pause_briefly(rng)?;
            self.restart(*at)?;
        }
        Ok(())
    }

    fn restart(&mut self, at: usize) -> Result<(), Violated> {
        self.execute(Command::Kill(vec![at], Death::Killed))?;
        self.execute(Command::Start(vec![at]))
    }

    /// Runs for up to three election timeouts, and often for only a few round trips.
    fn pause_briefly(&mut self, rng: &mut Rng) -> Result<(), Violated> {
        let longest = self.engine.election_timeout.mul_f64([0.1, 1.0, 3.0][rng.index(3)]);
        self.run_for(micros(rng.between((Duration::ZERO, longest))))
    }

    /// Injects the seed's faults once more, and ends them.
    fn disturb_and_calm(&mut self) -> Result<(), Violated> {
        self.inject_faults(self.engine.election_timeout * 8)?;
        self.calm()?;
        self.execute(Command::Links(all_edges(self.engine.cluster.len()), LinkChange::Open))
    }
}
