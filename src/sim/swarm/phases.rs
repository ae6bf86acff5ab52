//! The phases after chaos, and the liveness properties that each requires.

use std::time::Duration;

use bytes::Bytes;

use super::draw::star;
use super::{Broken, Swarm};
use crate::message::RequestBody;
use crate::node::Input;
use crate::sim::Death;
use crate::sim::cluster::options::{DiskOptions, LinkOptions};
use crate::sim::rng::Rng;
use crate::sim::story::command::{Change, Command, DiskChange, Inject, Require, every_way, micros};
use crate::types::Term;

impl Swarm {
    pub(super) fn phases(&mut self, setup: Vec<Command>) -> Result<(), Broken> {
        self.open(setup)?;
        self.chaos()?;
        self.execute(Command::Calm)?;
        self.freeze()?;
        if self.chaos.rng.chance(0.3) {
            self.darkness()?;
        }
        self.heal()?;
        self.quiesce()
    }

    /// The first of them, and the healing.
    pub(super) fn trouble(&mut self, setup: Vec<Command>) -> Result<(), Broken> {
        self.open(setup)?;
        self.chaos()?;
        self.execute(Command::Calm)?;
        self.heal()
    }

    fn open(&mut self, setup: Vec<Command>) -> Result<(), Broken> {
        for command in setup {
            self.execute(command)?;
        }
        self.execute(Command::Start((0..self.stage.founders).collect()))
    }

    /// V1, V2 and V6.
    fn freeze(&mut self) -> Result<(), Broken> {
        let et = self.stage.et;
        let everything = every_way(self.stage.cluster.len());
        self.execute(Command::Links(everything, Change::Open))?;
        // A graph without a quorum-connected node is for the darkness.
        for _ in 0..20 {
            let cuts = self.graph();
            let open = |a: usize, b: usize| {
                !cuts.iter().flatten().any(|way| *way == (a, b) || *way == (b, a))
            };
            if self.stage.quorum_connected(&open).is_some() {
                for ways in cuts {
                    self.execute(Command::Links(ways, Change::Cut))?;
                }
                break;
            }
        }
        self.execute(Command::Require(Require::Settled("V1", et * 10)))?;
        self.execute(Command::Require(Require::Known))?;
        self.execute(Command::Require(Require::Kept("V2", et * 5)))
    }

    /// V4, V5 and V10.
    fn darkness(&mut self) -> Result<(), Broken> {
        let et = self.stage.et;
        let everything = every_way(self.stage.cluster.len());
        self.execute(Command::Links(everything, Change::Cut))?;
        let noticed = self.stage.notices_within(0.05);
        self.pass(micros(noticed))?;
        self.execute(Command::Require(Require::Silent))?;
        self.execute(Command::Require(Require::Barren(et * 5)))?;
        self.execute(Command::Require(Require::Bounded))
    }

    /// V11, V8 and V6, and every lost disk is replaced (D2).
    fn heal(&mut self) -> Result<(), Broken> {
        let et = self.stage.et;
        let everything = every_way(self.stage.cluster.len());
        self.execute(Command::Links(everything, Change::Open))?;
        self.execute(Command::Require(Require::Settled("V11", et * 3)))?;
        self.execute(Command::Require(Require::Kept("V8", et * 12)))?;
        self.execute(Command::Require(Require::Named(et * 10)))?;
        self.execute(Command::Require(Require::Known))?;
        self.execute(Command::Require(Require::Bounded))
    }

    /// Small disturbances, which must not replace the leader, and commands that must end in time.
    fn quiesce(&mut self) -> Result<(), Broken> {
        let et = self.stage.et;
        for _ in 0..2 {
            let Some((leader, term)) = self.stage.leaders().first().copied() else { return Ok(()) };
            let nodes = self.stage.founders;
            let other = (leader + 1 + self.chaos.rng.index(nodes - 1)) % nodes;
            // Whether the leader keeps its quorum without that one.
            let spared = self.stage.is_quorum_connected(leader, &|a, b| a != other && b != other);
            self.execute(Command::Mark)?;
            match self.chaos.rng.below(8) {
                0 if spared => {
                    self.execute(Command::Kill(vec![other], Death::Killed))?;
                    let absence = micros(self.chaos.rng.between((Duration::ZERO, et * 2)));
                    self.pass(absence)?;
                    self.execute(Command::Start(vec![other]))?;
                    self.unmoved(3)?;
                }
                1 if spared => {
                    let ways = star(other, self.stage.cluster.len());
                    self.execute(Command::Links(ways.clone(), Change::Cut))?;
                    let absence = micros(self.chaos.rng.between((Duration::ZERO, et * 8)));
                    self.pass(absence)?;
                    self.execute(Command::Links(ways, Change::Open))?;
                    self.unmoved(3)?;
                }
                2 => {
                    let stale = self.stale_request(other, leader, term);
                    self.execute(stale)?;
                    self.unmoved(2)?;
                }
                3 if spared => {
                    self.execute(Command::Lose(other))?;
                    self.execute(Command::Start(vec![other]))?;
                    self.unmoved(4)?;
                }
                4 => self.hand_over(leader, other)?,
                5 => self.fail_disk(leader)?,
                6 if nodes < self.stage.cluster.len() => {
                    self.execute(Command::Start(vec![nodes]))?;
                    self.unmoved(3)?;
                }
                _ => self.execute(Command::Require(Require::Kept("V8", et * 8)))?,
            }
        }
        if self.chaos.rng.chance(0.02) {
            self.execute(Command::Require(Require::Kept("V8", et * 100)))?;
        }
        self.put_back()
    }

    /// D1: an older image of a disk is restored, while the others know better. The leader stays, and
    /// the disk gets a new id.
    fn put_back(&mut self) -> Result<(), Broken> {
        let mut rng = Rng::stream(self.setting.seed, "images");
        let Some((leader, _)) = self.stage.leaders().first().copied() else { return Ok(()) };
        let nodes = self.stage.founders;
        let other = (leader + 1 + rng.index(nodes - 1)) % nodes;
        let spared = self.stage.is_quorum_connected(leader, &|a, b| a != other && b != other);
        if !spared || self.setting.volatile || !rng.chance(0.5) {
            return Ok(());
        }
        self.execute(Command::Mark)?;
        for _ in 0..=rng.below(3) {
            self.execute(Command::Restore(other))?;
        }
        self.execute(Command::Start(vec![other]))?;
        self.unmoved(8)?;
        self.execute(Command::Require(Require::Named(self.stage.et * 12)))
    }

    /// V3.
    fn unmoved(&mut self, timeouts: u32) -> Result<(), Broken> {
        self.pass(self.stage.et * timeouts)?;
        self.execute(Command::Require(Require::Unmoved))
    }

    /// What a peer may have sent in an earlier term.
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
        let (from, to) = if rng.chance(0.5) { (from, to) } else { (to, from) };
        Command::Inject(Inject::new((from, to), body, term))
    }

    /// V7.
    fn hand_over(&mut self, leader: usize, other: usize) -> Result<(), Broken> {
        let to = self.stage.cluster.name(other).clone();
        self.execute(Command::Tell(leader, Input::Transfer(Some(to))))?;
        self.execute(Command::Require(Require::HandedOver(self.stage.et)))
    }

    /// V9, and a disk that was mended.
    fn fail_disk(&mut self, leader: usize) -> Result<(), Broken> {
        let et = self.stage.et;
        let full = DiskOptions { full: 1.0, ..DiskOptions::steady(micros(et / 50)) };
        self.execute(Command::Disk(vec![leader], DiskChange::Options(full)))?;
        self.execute(Command::Tell(leader, Input::Proclaim(Bytes::from_static(b"full"))))?;
        self.execute(Command::Require(Require::Resigned(et / 5)))?;
        self.execute(Command::Calm)?;
        self.execute(Command::Require(Require::Settled("V11", et * 10)))
    }

    /// V12: every tenth message is lost, for a thousand election timeouts.
    pub(super) fn lose_messages(&mut self, setup: Vec<Command>) -> Result<(), Broken> {
        let et = self.stage.et;
        let boots =
            setup.into_iter().filter(|command| matches!(command, Command::Boot(..))).collect();
        self.execute(Command::Calm)?;
        self.open(boots)?;
        self.execute(Command::Require(Require::Settled("V1", et * 10)))?;
        let delay = et.mul_f64(0.03);
        let lossy = LinkOptions {
            loss: 0.1,
            delay: (micros(delay / 5), micros(delay)),
            ..LinkOptions::steady(delay)
        };
        self.execute(Command::Links(every_way(self.stage.cluster.len()), Change::Options(lossy)))?;
        self.execute(Command::Require(Require::Steady(et * 1000)))
    }
}
