//! What an adversary does, and to whom.

use std::time::Duration;

use bytes::Bytes;

use super::Adversary;
use crate::node::Input;
use crate::sim::Death;
use crate::sim::check::arithmetic::majority;
use crate::sim::cluster::options::LinkOptions;
use crate::types::Time;

/// One thing that it does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// The process ends, peers are told, and another starts some time later.
    Crash,
    /// The machine falls silent, and starts some time later.
    Vanish,
    /// The process ends and the next one starts at once.
    Restart,
    /// The process is paused.
    Pause,
    /// All its links are cut and its connections reset. It lives.
    Isolate,
    /// The same, after all other links were healed.
    IsolateOnly,
    /// The same to some of the others only.
    IsolatePartly,
    /// Nothing reaches it.
    CutInbound,
    /// Nothing leaves it.
    CutOutbound,
    /// Nothing passes between it and one other.
    CutOneLink,
    /// All links are as they were.
    Heal,
    /// Every message to and from it takes long.
    Delay,
    /// A firewall refuses connections to it: false evidence that it is dead.
    RefuseFalsely,
    /// Order it to campaign.
    Campaign,
    /// Order it to resign.
    Resign,
    /// Order it to transfer its leadership.
    Transfer,
    /// Order it to shut down; a process starts again later.
    Shutdown,
    /// Ask for the longest promise, at once.
    AskLong,
    /// Ask for the shortest.
    AskShort,
    /// Send heartbeats now.
    Heartbeat,
    /// Proclaim something.
    Proclaim,
    /// The disk is replaced by an empty one.
    Wipe,
    /// The disk is slow for a while.
    SlowDisk,
    /// All clocks get new rates, each as far off as it may be.
    SkewClocks,
    /// Its clock runs as slowly as it may, and all others as fast.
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

/// To whom.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// The node that pulled the trigger.
    Itself,
    /// Any other.
    Other,
    /// Another leader, or this one, or anybody.
    Leader,
    /// Another that does not lead.
    Follower,
    /// Everybody else, one after the other.
    Others,
}

impl Adversary {
    pub(super) fn act(&mut self, action: Action, at: usize) {
        match action {
            Action::Crash
            | Action::Vanish
            | Action::Restart
            | Action::Pause
            | Action::Wipe
            | Action::SlowDisk => {
                self.inject_host_fault(action, at);
            }
            Action::Isolate
            | Action::IsolateOnly
            | Action::IsolatePartly
            | Action::CutInbound
            | Action::CutOutbound
            | Action::CutOneLink => {
                self.inject_network_fault(action, at);
                self.counter.record_fault(self.cluster.now());
                let later = self.time_within(3.0);
                self.schedule(later, Action::Heal, at);
            }
            Action::Heal => self.heal_all(),
            Action::Delay => self.delay_messages(at),
            Action::RefuseFalsely => self.refuse_falsely(at),
            Action::SkewClocks | Action::SkewAgainst => self.skew_clocks(action, at),
            Action::Campaign
            | Action::Resign
            | Action::Transfer
            | Action::Shutdown
            | Action::AskLong
            | Action::AskShort
            | Action::Heartbeat
            | Action::Proclaim => self.send_command(action, at),
        }
    }

    fn inject_host_fault(&mut self, action: Action, at: usize) {
        match action {
            Action::Pause => {
                let longest = [0.3, 1.0, 3.0][self.rng.index(3)];
                let length = self.random_duration(longest);
                return self.cluster.pause(at, length);
            }
            Action::SlowDisk => {
                let options = self.cluster.disk(at);
                let promise = self.promise;
                options.slow = if options.slow > 0.0 { 0.0 } else { 0.7 };
                options.slow_max = promise * 2;
                return;
            }
            Action::Wipe => self.wipe(at),
            Action::Vanish => self.cluster.crash(at, Death::Vanished),
            _ => self.cluster.crash(at, Death::Killed),
        }
        self.counter.record_fault(self.cluster.now());
        let downtime =
            if action == Action::Restart { Duration::ZERO } else { self.random_duration(1.5) };
        let later = self.cluster.now() + downtime;
        self.schedule_start(later, at);
    }

    /// D2 and D4: a disk may be lost once the cluster is founded, and while the others still
    /// suffice to name it.
    fn wipe(&mut self, at: usize) {
        let nodes = self.cluster.len();
        let admitted = |at: usize| self.cluster.is_admitted(at);
        self.bootstrapped |= (0..nodes).all(admitted);
        let lost = (0..nodes).filter(|other| *other != at && !admitted(*other)).count();
        if self.bootstrapped && lost < nodes - majority(nodes) {
            self.counter.record_wipe(self.cluster.now(), at);
            self.cluster.wipe(at);
            self.wipes += 1;
        }
    }

    fn inject_network_fault(&mut self, action: Action, at: usize) {
        let nodes = self.cluster.len();
        let others: Vec<usize> = (0..nodes).filter(|other| *other != at).collect();
        if action == Action::IsolateOnly {
            self.heal_all();
        }
        match action {
            Action::Isolate | Action::IsolateOnly => {
                for other in others {
                    self.cluster.partition(at, other);
                    self.cluster.reset(other, at);
                }
            }
            Action::IsolatePartly => {
                // Who keeps its connection keeps its promise.
                for other in others {
                    if self.rng.chance(0.6) {
                        self.cluster.partition(at, other);
                        self.cluster.reset(other, at);
                    }
                }
            }
            Action::CutInbound => {
                others.iter().for_each(|other| self.cluster.link(*other, at).cut = true);
            }
            Action::CutOutbound => {
                others.iter().for_each(|other| self.cluster.link(at, *other).cut = true);
            }
            _ => {
                let other = others[self.rng.index(others.len())];
                self.cluster.partition(at, other);
            }
        }
    }

    fn heal_all(&mut self) {
        for a in 0..self.cluster.len() {
            for b in 0..self.cluster.len() {
                *self.cluster.link(a, b) = self.link.clone();
            }
        }
    }

    /// What was sent arrives, up to three timeouts later.
    fn delay_messages(&mut self, at: usize) {
        let longest = self.random_duration(3.0);
        for other in 0..self.cluster.len() {
            for (from, to) in [(at, other), (other, at)] {
                let LinkOptions { delay, .. } = self.cluster.link(from, to);
                *delay = (delay.0, delay.0.max(longest));
            }
        }
        let later = self.time_within(2.0);
        self.schedule(later, Action::Heal, at);
    }

    fn refuse_falsely(&mut self, at: usize) {
        // Where a refusal proves a death, nobody may lie about it.
        if self.trusts_refused {
            return;
        }
        for one in (0..self.cluster.len()).filter(|one| *one != at) {
            if self.rng.chance(0.7) {
                self.cluster.refuse(one, at);
            }
        }
    }

    fn skew_clocks(&mut self, action: Action, at: usize) {
        for one in 0..self.cluster.len() {
            let ppm = match action {
                Action::SkewAgainst if one == at => -self.drift,
                Action::SkewAgainst => self.drift,
                _ => self.extreme_rate(),
            };
            self.cluster.set_rate(one, ppm);
        }
    }

    fn send_command(&mut self, action: Action, at: usize) {
        let input = match action {
            Action::Campaign => Input::Campaign,
            Action::Resign => Input::Resign,
            Action::Transfer => {
                let to = self.rng.index(2 * self.cluster.len());
                Input::Transfer((to < self.cluster.len()).then(|| self.cluster.name(to).clone()))
            }
            Action::Shutdown => {
                let later = self.time_within(2.0);
                self.schedule_start(later, at);
                Input::Shutdown
            }
            Action::AskLong | Action::AskShort => {
                let promise = if action == Action::AskLong { self.longest } else { self.shortest };
                self.cluster.input(at, Input::AskPromise(promise));
                Input::Heartbeat
            }
            Action::Heartbeat => Input::Heartbeat,
            _ => Input::Proclaim(Bytes::from_static(b"x")),
        };
        self.cluster.input(at, input);
    }

    /// Some time up to `promises` times the promise.
    pub(super) fn random_duration(&mut self, promises: f64) -> Duration {
        self.promise.mul_f64(promises * self.rng.fraction())
    }

    fn time_within(&mut self, promises: f64) -> Time {
        self.cluster.now() + self.random_duration(promises)
    }

    /// A rate that is as far off as it may be, or none.
    pub(super) fn extreme_rate(&mut self) -> i32 {
        [-self.drift, self.drift, 0][self.rng.index(3)]
    }
}
