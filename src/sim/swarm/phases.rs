//! The phases of a randomized simulation. Each checks liveness rules of `src/properties.md`.
//!
//! Each phase executes commands of the scenario language (`sim/story/command.rs`). A `Require`
//! command checks a rule, most of them over the given time, and fails with `Violated`.

use std::time::Duration;

use bytes::Bytes;

use super::draw::{distant_links, edges_of};
use super::{Swarm, Violated};
use crate::raft::message::RequestBody;
use crate::raft::node::Input;
use crate::raft::types::Term;
use crate::sim::Death;
use crate::sim::options::{DiskOptions, LinkOptions};
use crate::sim::rng::Rng;
use crate::sim::story::command::{
    Command, DiskChange, Inject, LinkChange, Require, all_edges, micros,
};
use crate::sim::story::require::WRITE_MAX;

impl Swarm {
    /// Runs one seed: random faults (`chaos.rs`), and then controlled situations in which progress
    /// can be required.
    pub(super) fn run_phases(&mut self, setup: Vec<Command>) -> Result<(), Violated> {
        self.start_founders(setup)?;
        self.run_chaos()?;
        self.calm()?;
        self.hold_partition()?;
        if self.chaos.rng.chance(0.3) {
            self.isolate_all()?;
        }
        self.heal()?;
        self.disturb_lightly()?;
        self.make_and_undo_mistakes()?;
        self.time_failovers()?;
        self.fail_over_on_slow_disks()
    }

    pub(super) fn chaos_and_heal(&mut self, setup: Vec<Command>) -> Result<(), Violated> {
        self.start_founders(setup)?;
        self.run_chaos()?;
        self.calm()?;
        self.heal()
    }

    fn start_founders(&mut self, setup: Vec<Command>) -> Result<(), Violated> {
        for command in setup {
            self.execute(command)?;
        }
        self.execute(Command::Start((0..self.engine.founders).collect()))
    }

    /// Ends the faults. The distances between the members remain.
    pub(super) fn calm(&mut self) -> Result<(), Violated> {
        self.execute(Command::Calm)?;
        let Some(environment) = &self.environment else { return Ok(()) };

        let hosts = self.engine.cluster.len();
        let links = distant_links(&environment.distances, hosts, &LinkOptions::default());
        links.into_iter().try_for_each(|command| self.execute(command))?;

        // Work that is slow to stop holds the leadership, which is no part of an election's time.
        while self.engine.cluster.has_cancelled_work() {
            self.run_for(self.engine.election_timeout)?;
        }
        Ok(())
    }

    /// Applies a fixed partition in which a node reaches a quorum: a leader must emerge and stay.
    fn hold_partition(&mut self) -> Result<(), Violated> {
        let election_timeout = self.engine.election_timeout;
        let all_links = all_edges(self.engine.cluster.len());
        self.execute(Command::Links(all_links, LinkChange::Open))?;
        // Draw random sets of cut links until some node keeps two-way links to a quorum.
        // `isolate_all` covers the other case.
        for _ in 0..20 {
            let cuts = self.graph();
            let open = |a: usize, b: usize| {
                !cuts.iter().flatten().any(|edge| *edge == (a, b) || *edge == (b, a))
            };
            if self.engine.quorum_connected(&open).is_some() {
                for edges in cuts {
                    self.execute(Command::Links(edges, LinkChange::Cut))?;
                }
                break;
            }
        }
        // The other seeds may have a restart quarantine of several election timeouts.
        if self.environment.is_some() {
            // A witness lets the other members go first, even if none of them can win.
            let timeouts = if self.setting.witnesses.is_empty() { 4 } else { 5 };
            let limit = self.chaos.delay_max + election_timeout * timeouts;
            self.execute(Command::Require(Require::LeaderElected("V1", limit)))?;
        }
        self.execute(Command::Require(Require::LeaderElected("V1", election_timeout * 10)))?;
        self.execute(Command::Require(Require::LeaderKnown))?;
        self.execute(Command::Require(Require::LeaderKept("V2", election_timeout * 5)))
    }

    /// Cuts all links: no node may lead (V5), and neither terms (V4) nor memory (V10) may grow.
    fn isolate_all(&mut self) -> Result<(), Violated> {
        let election_timeout = self.engine.election_timeout;
        let all_links = all_edges(self.engine.cluster.len());
        self.execute(Command::Links(all_links, LinkChange::Cut))?;
        // The time in which any leader notices the loss of its quorum, plus a small margin.
        let step_down_time = self.engine.notices_within(0.05);
        self.run_for(micros(step_down_time))?;
        self.execute(Command::Require(Require::NoLeader))?;
        self.execute(Command::Require(Require::NoTermGrowth(election_timeout * 5)))?;
        self.execute(Command::Require(Require::MemoryBounded))
    }

    /// Heals all links: a leader must emerge and stay, and every replaced disk must be admitted.
    fn heal(&mut self) -> Result<(), Violated> {
        let election_timeout = self.engine.election_timeout;
        let all_links = all_edges(self.engine.cluster.len());
        self.execute(Command::Links(all_links, LinkChange::Open))?;
        self.execute(Command::Require(Require::LeaderElected("V11", election_timeout * 3)))?;
        self.execute(Command::Require(Require::LeaderKept("V8", election_timeout * 12)))?;
        self.execute(Command::Require(Require::DisksAdmitted(election_timeout * 10)))?;
        self.require_healing()?;
        self.execute(Command::Require(Require::LeaderKnown))?;
        self.execute(Command::Require(Require::MemoryBounded))
    }

    /// Small disturbances, which must not replace the leader, and commands that must end in time.
    fn disturb_lightly(&mut self) -> Result<(), Violated> {
        let election_timeout = self.engine.election_timeout;
        for _ in 0..2 {
            let Some((leader, term)) = self.engine.cluster.leaders().first().copied() else {
                return Ok(());
            };
            let nodes = self.engine.founders;
            let other = (leader + 1 + self.chaos.rng.index(nodes - 1)) % nodes;
            // Whether the leader keeps its quorum without `other`.
            let keeps_quorum =
                self.engine.is_quorum_connected(leader, &|a, b| a != other && b != other);
            self.execute(Command::Mark)?;
            match self.chaos.rng.below(8) {
                // A follower restarts.
                0 if keeps_quorum => {
                    self.execute(Command::Kill(vec![other], Death::Killed))?;
                    let downtime =
                        micros(self.chaos.rng.between((Duration::ZERO, election_timeout * 2)));
                    self.run_for(downtime)?;
                    self.execute(Command::Start(vec![other]))?;
                    self.require_same_leader(3)?;
                }
                // A follower is isolated, and returns.
                1 if keeps_quorum => {
                    let edges = edges_of(other, self.engine.cluster.len());
                    self.execute(Command::Links(edges.clone(), LinkChange::Cut))?;
                    let downtime =
                        micros(self.chaos.rng.between((Duration::ZERO, election_timeout * 8)));
                    self.run_for(downtime)?;
                    self.execute(Command::Links(edges, LinkChange::Open))?;
                    self.require_same_leader(3)?;
                }
                2 => {
                    let stale = self.stale_request(other, leader, term);
                    self.execute(stale)?;
                    self.require_same_leader(2)?;
                }
                // A follower loses its disk.
                3 if keeps_quorum => {
                    self.execute(Command::Lose(other))?;
                    self.execute(Command::Start(vec![other]))?;
                    self.require_same_leader(4)?;
                }
                // A witness would hand the leadership back.
                4 if !self.setting.witnesses.contains(&other) => self.hand_over(leader, other)?,
                5 => self.fail_disk(leader)?,
                // The first host that is not a bootstrap member starts.
                6 if nodes < self.engine.cluster.len() => {
                    self.execute(Command::Start(vec![nodes]))?;
                    self.require_same_leader(3)?;
                }
                _ => {
                    self.execute(Command::Require(Require::LeaderKept(
                        "V8",
                        election_timeout * 8,
                    )))?;
                }
            }
        }
        if self.chaos.rng.chance(0.02) {
            self.execute(Command::Require(Require::LeaderKept("V8", election_timeout * 100)))?;
        }
        self.restore_image()
    }

    /// D1: restores a backup of a disk while the others know of a later start. The leader must
    /// stay, and the disk must get a new id.
    fn restore_image(&mut self) -> Result<(), Violated> {
        let mut rng = Rng::stream(self.setting.seed, "images");
        let Some((leader, _)) = self.engine.cluster.leaders().first().copied() else {
            return Ok(());
        };
        let nodes = self.engine.founders;
        let other = (leader + 1 + rng.index(nodes - 1)) % nodes;
        let keeps_quorum =
            self.engine.is_quorum_connected(leader, &|a, b| a != other && b != other);
        if !keeps_quorum || self.setting.volatile || !rng.chance(0.5) {
            return Ok(());
        }
        self.execute(Command::Mark)?;
        // Each `Restore` goes back by one more start.
        for _ in 0..=rng.below(3) {
            self.execute(Command::Restore(other))?;
        }
        self.execute(Command::Start(vec![other]))?;
        self.require_same_leader(8)?;
        self.execute(Command::Require(Require::DisksAdmitted(self.engine.election_timeout * 12)))
    }

    /// V15: with fast disks, the leader dies twice, and each time returns once it is replaced.
    fn time_failovers(&mut self) -> Result<(), Violated> {
        let Some(environment) = &self.environment else { return Ok(()) };
        let mut rng = Rng::stream(self.setting.seed, "failovers");
        let election_timeout = self.engine.election_timeout;
        let write = Duration::from_millis(1);
        let limit = environment.failover_max(write);

        let hosts = (0..self.engine.cluster.len()).collect();
        self.execute(Command::Disk(hosts, DiskChange::Write(write)))?;
        for _ in 0..2 {
            self.execute(Command::Require(Require::LeaderElected("V1", election_timeout * 3)))?;
            self.run_for(micros(rng.between((Duration::ZERO, self.setting.timing.heartbeat))))?;
            let Some((leader, _)) = self.engine.cluster.leaders().first().copied() else { break };

            self.execute(Command::Mark)?;
            let death = if rng.chance(0.5) { Death::Killed } else { Death::Vanished };
            self.execute(Command::Kill(vec![leader], death))?;
            self.execute(Command::Require(Require::FailedOver(limit)))?;
            self.execute(Command::Start(vec![leader]))?;
        }
        self.execute(Command::Require(Require::LeaderElected("V1", election_timeout * 4)))
    }

    /// V1: the leader dies while some disks are slow, and perhaps while they write a record.
    fn fail_over_on_slow_disks(&mut self) -> Result<(), Violated> {
        let mut rng = Rng::stream(self.setting.seed, "slow disks");
        let Some((leader, _)) = self.engine.cluster.leaders().first().copied() else {
            return Ok(());
        };
        let election_timeout = self.engine.election_timeout;

        let longest = WRITE_MAX.min(election_timeout * [1, 3, 3, 10, 60][rng.index(5)]);
        for at in 0..self.engine.cluster.len() {
            let disk = match rng.below(4) {
                0 => continue,
                1 => DiskOptions::steady(longest),
                2 => DiskOptions::steady(micros(rng.between((Duration::ZERO, longest)))),
                _ => {
                    DiskOptions { write: (Duration::ZERO, longest), ..DiskOptions::steady(longest) }
                }
            };
            self.execute(Command::Disk(vec![at], DiskChange::Options(disk)))?;
        }

        if rng.chance(0.5) {
            self.execute(Command::Input(leader, Input::Proclaim(Bytes::from_static(b"last"))))?;
            self.run_for(micros(rng.between((Duration::ZERO, election_timeout / 10))))?;
        }
        let death = if rng.chance(0.5) { Death::Killed } else { Death::Vanished };
        self.execute(Command::Kill(vec![leader], death))?;
        self.execute(Command::Require(Require::LeaderElected("V1", election_timeout * 4)))
    }

    /// V3: after `timeouts` election timeouts, the leader is the same as at the last `Mark`.
    fn require_same_leader(&mut self, timeouts: u32) -> Result<(), Violated> {
        self.run_for(self.engine.election_timeout * timeouts)?;
        self.execute(Command::Require(Require::SameLeader))
    }

    /// A request that a peer could have sent in an earlier term.
    fn stale_request(&mut self, from: usize, to: usize, term: Term) -> Command {
        let rng = &mut self.chaos.rng;
        let heartbeat = RequestBody::heartbeat(self.setting.timing.promise);
        let bodies = [
            RequestBody::PreVote { last: None },
            RequestBody::RequestVote { last: None, transfer: None },
            RequestBody::Resign,
            heartbeat,
        ];
        let body = bodies[rng.index(bodies.len())].clone();
        let term = Term(rng.below(term.0.max(1)));
        // A pre-vote is for its sender's next term.
        let term =
            if matches!(body, RequestBody::PreVote { .. }) { Term(term.0 + 1) } else { term };
        let (from, to) = if rng.chance(0.5) { (from, to) } else { (to, from) };
        Command::Inject(Inject::new((from, to), body, term))
    }

    /// V7: a transfer to `other` completes or is cancelled within an election timeout.
    fn hand_over(&mut self, leader: usize, other: usize) -> Result<(), Violated> {
        let to = self.engine.cluster.name(other).clone();
        self.execute(Command::Input(leader, Input::Transfer(Some(to))))?;
        self.execute(Command::Require(Require::HandedOver(self.engine.election_timeout)))
    }

    /// V9: a leader with a full disk resigns. V11: a leader emerges after the repair.
    fn fail_disk(&mut self, leader: usize) -> Result<(), Violated> {
        let election_timeout = self.engine.election_timeout;
        let full = DiskOptions { full: 1.0, ..DiskOptions::steady(micros(election_timeout / 50)) };
        self.execute(Command::Disk(vec![leader], DiskChange::Options(full)))?;
        self.execute(Command::Input(leader, Input::Proclaim(Bytes::from_static(b"full"))))?;
        self.execute(Command::Require(Require::Resigned(election_timeout / 5)))?;
        self.calm()?;
        self.execute(Command::Require(Require::LeaderElected("V11", election_timeout * 10)))
    }

    /// V12: every tenth message is lost, for a thousand election timeouts.
    pub(super) fn lose_messages(&mut self, setup: Vec<Command>) -> Result<(), Violated> {
        let election_timeout = self.engine.election_timeout;
        let boots =
            setup.into_iter().filter(|command| matches!(command, Command::Boot(..))).collect();
        self.calm()?;
        self.start_founders(boots)?;
        self.execute(Command::Require(Require::LeaderElected("V1", election_timeout * 10)))?;
        let delay = election_timeout.mul_f64(0.03);
        let lossy = LinkOptions {
            loss: 0.1,
            delay: (micros(delay / 5), micros(delay)),
            ..LinkOptions::steady(delay)
        };
        let hosts = self.engine.cluster.len();
        let links = match &self.environment {
            Some(environment) => distant_links(&environment.distances, hosts, &lossy),
            None => vec![Command::Links(all_edges(hosts), LinkChange::Options(lossy))],
        };
        links.into_iter().try_for_each(|command| self.execute(command))?;
        self.execute(Command::Require(Require::FewChanges(election_timeout * 1000)))
    }
}
