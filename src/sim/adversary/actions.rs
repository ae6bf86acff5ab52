//! The faults and commands that the adversary applies to a node.

use std::time::Duration;

use bytes::Bytes;

use super::{Adversary, Task};
use crate::raft::node::Input;
use crate::raft::types::Time;
use crate::sim::Death;
use crate::sim::check::arithmetic::majority;
use crate::sim::options::LinkOptions;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// Kills the process, which closes its connections, and restarts it later.
    Crash,
    /// Powers the host off without closing connections, and restarts it later.
    Vanish,
    /// Kills the process, and restarts it at once.
    Restart,
    Pause,
    /// Cuts all links of the node, and resets the connections to it.
    Isolate,
    /// Heals all links, and then isolates the node.
    IsolateOnly,
    /// Isolates the node from a random subset of its peers.
    IsolatePartly,
    CutInbound,
    CutOutbound,
    /// Cuts the link to one random peer, in both directions.
    CutOneLink,
    /// Restores all links.
    Heal,
    /// Delays every message to and from the node.
    Delay,
    /// Refuses connections to the node, as a firewall would: false evidence of a crash.
    RefuseFalsely,
    Campaign,
    Resign,
    Transfer,
    /// Shuts the node down, and restarts it later.
    Shutdown,
    /// Makes the node request the longest lease grant, with an immediate heartbeat.
    AskLong,
    /// As `AskLong`, for the shortest lease grant.
    AskShort,
    Heartbeat,
    Proclaim,
    /// Replaces the disk with an empty one.
    Wipe,
    /// Turns slow writes on or off.
    SlowDisk,
    /// Sets each clock to the fastest, the slowest or the exact rate, at random.
    SkewClocks,
    /// Makes the node's clock as slow as the drift bound allows, and all others as fast.
    SkewAgainst,
}

pub(super) const ACTIONS: [Action; 25] = [
    Action::Crash,
    Action::Vanish,
    Action::Restart,
    Action::Pause,
    Action::Isolate,
    Action::IsolateOnly,
    Action::IsolatePartly,
    Action::CutInbound,
    Action::CutOutbound,
    Action::CutOneLink,
    Action::Heal,
    Action::Delay,
    Action::RefuseFalsely,
    Action::Campaign,
    Action::Resign,
    Action::Transfer,
    Action::Shutdown,
    Action::AskLong,
    Action::AskShort,
    Action::Heartbeat,
    Action::Proclaim,
    Action::Wipe,
    Action::SlowDisk,
    Action::SkewClocks,
    Action::SkewAgainst,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// The node that caused the trigger.
    Itself,
    /// A random other node.
    Other,
    /// A leader, preferably another node. A random other node if there is no leader.
    Leader,
    /// Another node that is not a leader.
    Follower,
    /// All other nodes.
    Others,
}

impl Adversary {
    /// Applies `action`. A cut link or a stopped node also gets its repair scheduled, at a random
    /// time that is measured in lease grants.
    pub(super) fn act(&mut self, action: Action, host: usize) {
        match action {
            Action::Crash
            | Action::Vanish
            | Action::Restart
            | Action::Pause
            | Action::Wipe
            | Action::SlowDisk => {
                self.inject_host_fault(action, host);
            }
            Action::Isolate
            | Action::IsolateOnly
            | Action::IsolatePartly
            | Action::CutInbound
            | Action::CutOutbound
            | Action::CutOneLink => {
                self.inject_network_fault(action, host);
                self.counter.record_fault(self.cluster.now());
                let due = self.time_within(3.0);
                self.schedule(due, Action::Heal, host);
            }
            Action::Heal => self.heal_all(),
            Action::Delay => self.delay_messages(host),
            Action::RefuseFalsely => self.refuse_falsely(host),
            Action::SkewClocks | Action::SkewAgainst => self.skew_clocks(action, host),
            Action::Campaign
            | Action::Resign
            | Action::Transfer
            | Action::Shutdown
            | Action::AskLong
            | Action::AskShort
            | Action::Heartbeat
            | Action::Proclaim => self.send_command(action, host),
        }
    }

    /// Pauses the node, toggles its slow disk, or takes it down and schedules its restart.
    fn inject_host_fault(&mut self, action: Action, host: usize) {
        match action {
            Action::Pause => {
                let longest = [0.3, 1.0, 3.0][self.rng.index(3)];
                let length = self.random_duration(longest);
                return self.cluster.pause(host, length);
            }
            Action::SlowDisk => {
                let options = self.cluster.disk(host);
                let promise = self.promise;
                // `slow` is the probability that a write is slow.
                options.slow = if options.slow > 0.0 { 0.0 } else { 0.7 };
                options.slow_max = promise * 2;
                return;
            }
            Action::Wipe => self.wipe(host),
            Action::Vanish => self.cluster.crash(host, Death::Vanished),
            _ => self.cluster.crash(host, Death::Killed),
        }

        self.counter.record_fault(self.cluster.now());
        let downtime =
            if action == Action::Restart { Duration::ZERO } else { self.random_duration(1.5) };
        let due = self.cluster.now() + downtime;
        self.schedule_task(due, Task::Start(host));
    }

    /// Wipes the disk only after bootstrap, and if a quorum remains to admit a new one (D2, D4).
    fn wipe(&mut self, host: usize) {
        let nodes = self.cluster.len();
        let admitted = |host: usize| self.cluster.is_admitted(host);
        self.bootstrapped |= (0..nodes).all(admitted);
        let lost = (0..nodes).filter(|other| *other != host && !admitted(*other)).count();
        if self.bootstrapped && lost < nodes - majority(nodes) {
            self.counter.record_wipe(self.cluster.now(), host);
            self.cluster.wipe(host);
            self.wipes += 1;
        }
    }

    fn inject_network_fault(&mut self, action: Action, host: usize) {
        let nodes = self.cluster.len();
        let others: Vec<usize> = (0..nodes).filter(|other| *other != host).collect();
        if action == Action::IsolateOnly {
            self.heal_all();
        }
        match action {
            Action::Isolate | Action::IsolateOnly | Action::IsolatePartly => {
                // A peer whose connection stays open keeps honoring its lease grant.
                for other in others {
                    if action != Action::IsolatePartly || self.rng.chance(0.6) {
                        self.cluster.partition(host, other);
                        self.cluster.reset(other, host);
                    }
                }
            }
            Action::CutInbound => {
                others.iter().for_each(|other| self.cluster.link(*other, host).cut = true);
            }
            Action::CutOutbound => {
                others.iter().for_each(|other| self.cluster.link(host, *other).cut = true);
            }
            _ => {
                let other = others[self.rng.index(others.len())];
                self.cluster.partition(host, other);
            }
        }
    }

    fn heal_all(&mut self) {
        for a in 0..self.cluster.len() {
            for b in 0..self.cluster.len() {
                self.restore_link(a, b);
            }
        }
    }

    /// Delays the node's messages by up to three times `promise`, until the next heal.
    fn delay_messages(&mut self, host: usize) {
        let longest = self.random_duration(3.0);
        for other in 0..self.cluster.len() {
            for (from, to) in [(host, other), (other, host)] {
                let LinkOptions { delay, .. } = self.cluster.link(from, to);
                *delay = (delay.0, delay.0.max(longest));
            }
        }
        let due = self.time_within(2.0);
        self.schedule(due, Action::Heal, host);
    }

    fn refuse_falsely(&mut self, host: usize) {
        // With `trust_connection_refused` a refusal proves a crash, so a false one is not allowed.
        if self.trusts_refused {
            return;
        }
        for peer in (0..self.cluster.len()).filter(|peer| *peer != host) {
            if self.rng.chance(0.7) {
                self.cluster.refuse(peer, host);
            }
        }
    }

    fn skew_clocks(&mut self, action: Action, host: usize) {
        for peer in 0..self.cluster.len() {
            let ppm = match action {
                Action::SkewAgainst if peer == host => -self.drift,
                Action::SkewAgainst => self.drift,
                _ => self.extreme_rate(),
            };
            self.cluster.set_rate(peer, ppm);
        }
    }

    fn send_command(&mut self, action: Action, host: usize) {
        let input = match action {
            Action::Campaign => Input::Campaign,
            Action::Resign => Input::Resign,
            Action::Transfer => {
                // Half of the draws are out of range, and leave the choice to the leader.
                let to = self.rng.index(2 * self.cluster.len());
                Input::Transfer((to < self.cluster.len()).then(|| self.cluster.name(to).clone()))
            }
            Action::Shutdown => {
                let due = self.time_within(2.0);
                self.schedule_task(due, Task::Start(host));
                Input::Shutdown
            }
            Action::AskLong | Action::AskShort => {
                let promise = if action == Action::AskLong { self.longest } else { self.shortest };
                self.cluster.input(host, Input::AskPromise(promise));
                Input::Heartbeat
            }
            Action::Heartbeat => Input::Heartbeat,
            _ => Input::Proclaim(Bytes::from_static(b"x")),
        };
        self.cluster.input(host, input);
    }

    /// A random duration of up to `promises` times the length of a lease grant.
    pub(super) fn random_duration(&mut self, promises: f64) -> Duration {
        self.promise.mul_f64(promises * self.rng.fraction())
    }

    fn time_within(&mut self, promises: f64) -> Time {
        self.cluster.now() + self.random_duration(promises)
    }

    /// The fastest, the slowest or the exact clock rate, in parts per million.
    pub(super) fn extreme_rate(&mut self) -> i32 {
        [-self.drift, self.drift, 0][self.rng.index(3)]
    }
}
