//! The checks of `require` in a simulator script: each tests a liveness rule of `src/properties.md`
//! if its premises are met. Premises depend on the state of the cluster, not on earlier commands,
//! so that a shrunk script keeps its meaning.
//!
//! The premises are in `premises.rs`. `settled` means that a leader was found and not disturbed.

use std::collections::BTreeSet;
use std::time::Duration;

use super::command::{Edge, Require, all_edges};
use super::engine::Engine;
use crate::raft::event::Role;
use crate::raft::node::Node;
use crate::raft::record::Record;
use crate::raft::types::{NodeId, Term};

/// V10: the limit of a process's state, in characters of its `Debug` text. It is many times the
/// size in an idle cluster of seven.
const STATE_SIZE_MAX: usize = 256 * 1024;

/// V1: the slowest write that the rule covers.
pub(crate) const WRITE_MAX: Duration = Duration::from_secs(8);
/// V1: how many such writes may delay an election between near members.
const NEAR_WRITES_MAX: u32 = 5;
/// V1: the writes beside those of the votes: the last record of the former leader, and the first of
/// the new one, on the leader and then on a quorum.
const RECORD_WRITES: u32 = 3;

/// V1: the most voters whose election takes no longer for distance and cut links together.
const SMALL_GROUP_MAX: usize = 5;

/// V1: the terms of any election on a stable network with fast disks.
pub(crate) const ELECTION_TERMS_MAX: u64 = 4;
/// V1: the same with slow disks, and with slow disks at a distance for which the timing cannot be
/// stretched, because it has no tolerance.
const SLOW_TERMS_MAX: u32 = 6;
const UNSTRETCHED_TERMS_MAX: u32 = 12;

/// V15: the terms of a failover between `hosts` whose messages take up to `delay`. The first may
/// split. If a detour is faster than a direct link, the leader cannot measure how far apart its
/// followers are. Chance then separates the candidates, as in any election (V1).
pub(crate) fn failover_terms_max(hosts: usize, delay: impl Fn(usize, usize) -> Duration) -> u64 {
    let has_detour = |(from, to): &Edge| {
        let mut others = (0..hosts).filter(|via| via != from && via != to);
        others.any(|via| delay(*from, via) + delay(via, *to) < delay(*from, *to))
    };
    if all_edges(hosts).iter().any(has_detour) { ELECTION_TERMS_MAX } else { 2 }
}

impl Engine {
    pub(super) fn require(&mut self, require: Require) {
        match require {
            Require::LeaderElected(property, limit) => self.require_leader(property, limit),
            Require::LeaderKept(property, length) => self.require_leader_kept(property, length),
            Require::SameLeader => self.require_same_leader(),
            Require::NoTermGrowth(length) => self.require_no_term_growth(length),
            Require::NoLeader => self.require_no_leader(),
            Require::LeaderKnown => self.require_leader_known(),
            Require::HandedOver(limit) => self.require_handover(limit),
            Require::Resigned(limit) => self.require_resignation(limit),
            Require::MemoryBounded => self.require_bounded_memory(),
            Require::FewChanges(length) => self.require_few_changes(length),
            Require::FailedOver(limit) => self.require_failover(limit),
            Require::DisksAdmitted(limit) => self.require_admitted(limit),
            Require::Healed(limit) => self.require_healing(limit),
        }
    }

    pub(super) fn report(&mut self, property: &'static str, text: String) {
        let now = self.cluster.now();
        self.cluster.checker().report(now, property, text);
    }

    fn in_timeouts(&self, duration: Duration) -> f64 {
        duration.as_secs_f64() / self.election_timeout.as_secs_f64()
    }

    /// Whether a lasting leader is possible.
    fn can_elect(&self) -> bool {
        // Bootstrap needs all members. After a lost disk, full connectivity is not enough: the
        // membership may have changed so that too few admitted disks remain.
        let can_bootstrap = self.is_fully_connected() && self.losses == 0;
        can_bootstrap || self.quorum_connected(&|a, b| self.cluster.is_open(a, b)).is_some()
    }

    /// V1 and V11: an exclusive leader emerges within `limit`, plus some writes on slow disks.
    fn require_leader(&mut self, property: &'static str, limit: Duration) {
        let write = self.slowest_write().unwrap_or_default();
        let applies =
            self.can_elect() && self.is_calm_except_for_slow_disks() && write <= WRITE_MAX;
        let (slow_terms_max, writes_max) = self.slow_election_limits();
        let delay = write * writes_max + self.excess_quarantine() + self.time_for_split_votes();
        let longest = if applies { limit + delay } else { limit };

        // E12: a witness that leads may admit the disks that a worker needs, and hand over afterwards.
        let could_elect_worker = self.can_elect_worker();

        // At least `limit` passes, even if a leader emerges sooner or the rule does not apply.
        let start = self.cluster.now();
        let (found, terms) = self.await_leader(longest);
        let took = self.cluster.now().since(start);
        self.cluster.run_for(limit.saturating_sub(took));
        if !applies || self.has_violation() {
            return;
        }
        // A membership change that was in flight may have removed the quorum meanwhile.
        if !self.can_elect() {
            self.settled = false;
            return;
        }
        let awaits_handover = !could_elect_worker && self.is_led_by_witness();
        self.settled = found && write.is_zero() && self.can_elect_worker() && !awaits_handover;
        if !found {
            let text = format!("no exclusive leader within {longest:?}: {}", self.roles());
            return self.report(property, text);
        }
        let terms_max = if write.is_zero() { ELECTION_TERMS_MAX } else { slow_terms_max.into() };
        if terms > terms_max && self.can_elect_worker() {
            return self.report(property, format!("an election took {terms} terms"));
        }
        if !self.settled {
            return;
        }

        let recovery_time = Some(self.in_timeouts(took));
        if property == "V11" {
            self.figures.healed = self.figures.healed.or(recovery_time);
        } else {
            self.figures.settled = self.figures.settled.or(recovery_time);
        }
    }

    /// V1: how long a restart quarantine that an earlier, longer timing has left outlasts a usual one.
    fn excess_quarantine(&self) -> Duration {
        let excess = self.cluster.hosts.iter().filter_map(|host| {
            let until = host.process.as_ref()?.node.promises().quarantine_until();
            let left = until.since(host.local(self.cluster.now()));
            left.checked_sub(host.config.timing.promise_max)
        });
        excess.max().unwrap_or_default()
    }

    /// V1: the extra time of a large group whose links are slow, and partly cut. Its rivals do not
    /// all hear each other, so they cannot agree on an order, and each split vote costs round trips.
    fn time_for_split_votes(&mut self) -> Duration {
        let is_large = self.memberships().iter().any(|voters| voters.len() > SMALL_GROUP_MAX);
        let mut edges = all_edges(self.cluster.len()).into_iter();
        let near_max = self.election_timeout / 20;
        let is_far = edges.any(|(from, to)| self.cluster.network.link(from, to).delay.1 > near_max);

        if is_large && is_far && !self.is_fully_connected() {
            self.election_timeout
        } else {
            Duration::ZERO
        }
    }

    /// V1: the most terms and writes of an election on slow disks. Distant voters can begin a new
    /// term just before a slow candidate wins, and each term costs a write.
    fn slow_election_limits(&mut self) -> (u32, u32) {
        let slot = self.cluster.timing.succession_slot;
        let mut edges = all_edges(self.cluster.len()).into_iter();
        if edges.all(|(from, to)| self.cluster.network.link(from, to).delay.1 * 2 <= slot) {
            return (SLOW_TERMS_MAX, NEAR_WRITES_MAX);
        }

        let is_stretched = self.cluster.timing.has_short_rounds();
        let terms = if is_stretched { SLOW_TERMS_MAX } else { UNSTRETCHED_TERMS_MAX };
        (terms, terms + RECORD_WRITES)
    }

    /// Runs until a leader is exclusive, for at most `limit`. Returns whether one is, and the number
    /// of terms that have had a candidate meanwhile.
    pub(super) fn await_leader(&mut self, limit: Duration) -> (bool, u64) {
        let mut terms = BTreeSet::new();
        let found = self.cluster.run_until(limit, |cluster| {
            let nodes = (0..cluster.len()).filter_map(|at| cluster.node(at));
            terms.extend(nodes.filter(|node| node.role() == Role::Candidate).map(Node::term));
            (0..cluster.len()).any(|at| cluster.is_exclusive(at))
        });
        (found, terms.len() as u64)
    }

    /// V15: the leader of the mark is gone, and a successor is exclusive within `limit`.
    fn require_failover(&mut self, limit: Duration) {
        let lost = self.marked.as_ref().and_then(|marked| marked.first().copied());
        let Some((leader, _)) = lost.filter(|(at, _)| self.can_replace(*at)) else {
            return self.cluster.run_for(limit);
        };

        let (found, terms) = self.await_leader(limit);
        if self.has_violation() {
            return;
        }

        let leader = self.cluster.name(leader);
        let delay = |from, to| self.cluster.network.link(from, to).delay.1;
        if !found {
            let text = format!("{leader} has no successor within {limit:?}: {}", self.roles());
            self.report("V15", text);
        } else if terms > failover_terms_max(self.cluster.len(), delay) {
            self.report("V15", format!("the failover from {leader} took {terms} terms"));
        }
    }

    /// V2, V3 and V8: the leader stays, and its lease does not lapse, for `length`.
    fn require_leader_kept(&mut self, property: &'static str, length: Duration) {
        let applies = self.settled;
        let before = self.cluster.leaders();
        let end = self.cluster.now() + length;
        let leader = before.first().map(|(at, _)| *at).unwrap_or_default();
        let lapsed =
            applies && self.cluster.run_until(length, |cluster| !cluster.is_exclusive(leader));
        if self.has_violation() {
            return;
        }
        if applies && (before.len() != 1 || lapsed || self.cluster.leaders() != before) {
            let text =
                format!("the leadership of {before:?} (host, term) did not last: {}", self.roles());
            return self.report(property, text);
        }
        let left = end.since(self.cluster.now());
        self.cluster.run_for(left);
    }

    /// V3: the leader is the same as at the last `mark` command.
    fn require_same_leader(&mut self) {
        let Some(marked) = self.marked.clone() else { return };
        let open = |a, b| self.cluster.is_open(a, b);
        let leads = |(at, _): &(usize, Term)| {
            self.is_quorum_connected(*at, &open) && !self.cluster.is_paused(*at)
        };
        let could_lead = marked.iter().all(leads);
        if !could_lead || !self.is_calm() {
            return;
        }
        if marked != self.cluster.leaders() {
            let text =
                format!("the leadership of {marked:?} (host, term) did not last: {}", self.roles());
            return self.report("V3", text);
        }
        self.settled = true;
    }

    /// V4: without a quorum, no term grows for `length`.
    fn require_no_term_growth(&mut self, length: Duration) {
        let applies = self.lacks_quorum();
        let before = self.terms();
        self.cluster.run_for(length);
        let after = self.terms();
        if applies && before != after && !self.has_violation() {
            self.report("V4", format!("terms grow without a quorum: {before:?} to {after:?}"));
        }
    }

    /// V5: no node leads without a quorum. Only leaders send heartbeats, so that covers them too.
    fn require_no_leader(&mut self) {
        if self.lacks_quorum() && !self.cluster.leaders().is_empty() {
            let text = format!("leads without a quorum: {}", self.roles());
            self.report("V5", text);
        }
    }

    /// V6: a node knows the leader if it can reach a node that does. It is exempt if its disk is
    /// not admitted or it is no voter in its own record, because it then sends no pre-votes and
    /// gets no leader hints. A node also asks only the voters of its own record.
    fn require_leader_known(&mut self) {
        let [(leader, term)] = self.cluster.leaders()[..] else { return };
        if !self.settled {
            return;
        }

        let name = self.cluster.name(leader).clone();
        let holds_as_voter = |at: usize, other: usize| {
            let held = self.cluster.node(at).and_then(|node| node.hard_state().record.as_deref());
            held.is_some_and(|record| lists_voter(record, self.cluster.name(other)))
        };
        let is_voter = |at: usize| {
            let record = self.cluster.node(leader).and_then(Node::committed);
            record.is_some_and(|record| lists_voter(record, self.cluster.name(at)))
                && holds_as_voter(at, at)
        };
        let follows_leader = |at: usize| {
            self.cluster.node(at).is_some_and(|n| n.leader() == Some(&name) && n.term() == term)
        };
        let has_hint = |at: usize| {
            self.cluster.node(at).and_then(Node::leader_hint).is_some_and(|of| of.leader == name)
        };
        let nodes = 0..self.cluster.len();
        let reaches_informed = |at: &usize| {
            let informs = |other: &usize| {
                follows_leader(*other)
                    && holds_as_voter(*at, *other)
                    && self.cluster.is_open(*at, *other)
            };
            nodes.clone().any(|other| informs(&other))
        };

        let uninformed = |at: &usize| {
            is_voter(*at) && self.may_vote(*at) && !follows_leader(*at) && !has_hint(*at)
        };
        if let Some(at) = nodes.clone().find(|at| uninformed(at) && reaches_informed(at)) {
            let text =
                format!("{} does not know of {name}: {}", self.cluster.name(at), self.roles());
            self.report("V6", text);
        }
    }

    /// V7: a transfer completes or is cancelled within `limit`.
    fn require_handover(&mut self, limit: Duration) {
        let Some((_, term)) = self.marked.as_ref().and_then(|marked| marked.first().copied())
        else {
            return self.cluster.run_for(limit);
        };

        let start = self.cluster.now();
        let has_successor = self.cluster.run_until(limit, |cluster| {
            (0..cluster.len()).any(|at| {
                cluster.node(at).is_some_and(|n| n.term() > term) && cluster.is_exclusive(at)
            })
        });
        let took = self.cluster.now().since(start);
        if self.has_violation() {
            return;
        }
        self.cluster.run_for(limit.saturating_sub(took));
        if has_successor {
            self.figures.handed_over = self.figures.handed_over.or(Some(self.in_timeouts(took)));
        }

        // Whether the transfer completed or was cancelled, some node must hold a lease again.
        let applies = self.is_calm() && self.is_fully_connected();
        let leads = |at: usize| {
            self.cluster.node(at).and_then(Node::lease).is_some_and(|lease| !lease.revoked)
        };
        if applies && !self.has_violation() && !(0..self.cluster.len()).any(leads) {
            let text = format!(
                "a transfer in {term} was neither completed nor cancelled: {}",
                self.roles()
            );
            return self.report("V7", text);
        }
        let terms = self.highest_term().0 - term.0;
        if applies && terms > 1 && !self.has_violation() {
            return self.report("V7", format!("a transfer in {term} took {terms} terms"));
        }
        self.settled = applies && self.cluster.leaders().len() == 1;
    }

    /// V9: a leader whose disk fails resigns within `limit`.
    fn require_resignation(&mut self, limit: Duration) {
        let Some((at, term)) = self.marked.as_ref().and_then(|marked| marked.first().copied())
        else {
            return self.cluster.run_for(limit);
        };
        let start = self.cluster.now();
        let resigned = self.cluster.run_until(limit, |cluster| {
            cluster.node(at).is_none_or(|node| node.lease().is_none() || node.term() != term)
        });
        let took = self.cluster.now().since(start);
        if self.has_violation() {
            return;
        }
        self.cluster.run_for(limit.saturating_sub(took));
        if resigned {
            self.figures.resigned = self.figures.resigned.or(Some(self.in_timeouts(took)));
        } else if self.cluster.disk_failed(at) {
            let text = format!(
                "{} still leads although its disk failed: {}",
                self.cluster.name(at),
                self.roles()
            );
            self.report("V9", text);
        }
    }

    /// V10: the size of each process's state is bounded.
    fn require_bounded_memory(&mut self) {
        for host in 0..self.cluster.len() {
            let Some(process) = &self.cluster.hosts[host].process else { continue };
            let size = format!("{:?}{:?}{:?}", process.node, process.calls, process.outbound).len();
            self.figures.kept_max = self.figures.kept_max.max(size);
            if size > STATE_SIZE_MAX {
                let text = format!("the state of {} has {size} bytes", self.cluster.name(host));
                self.report("V10", text);
            }
        }
    }

    /// V12: the leader changes at most once per 1,000 election timeouts of `length`.
    fn require_few_changes(&mut self, length: Duration) {
        let applies = self.is_fully_connected();
        let before = self.cluster.checker().counts().elections;
        self.cluster.run_for(length);
        let changes = self.cluster.checker().counts().elections - before;
        self.figures.changes = Some(changes);
        let allowed = (self.in_timeouts(length) / 1000.0).ceil();
        if applies && changes as f64 > allowed {
            self.report("V12", format!("{changes} changes of the leader within {length:?}"));
        }
    }

    fn highest_term(&self) -> Term {
        self.terms().into_iter().flatten().max().unwrap_or_default()
    }

    fn terms(&self) -> Vec<Option<Term>> {
        (0..self.cluster.len()).map(|at| self.cluster.node(at).map(Node::term)).collect()
    }

    /// Describes each node: role, term, record, and for each host `>` if messages reach it or `.`.
    pub(super) fn roles(&self) -> String {
        let mut text = String::new();
        for host in 0..self.cluster.len() {
            let name = self.cluster.name(host);
            let links: String = (0..self.cluster.len())
                .map(|to| if self.cluster.network.passes(host, to) { '>' } else { '.' })
                .collect();
            let entry = match self.cluster.node(host) {
                Some(node) => {
                    let last =
                        node.hard_state().last().map(|last| last.to_string()).unwrap_or_default();
                    format!("{name} {} {} {last} {links}; ", node.role(), node.term())
                }
                None => format!("{name} down {links}; "),
            };
            text.push_str(&entry);
        }
        text
    }
}

pub(super) fn lists_voter(record: &Record, node: &NodeId) -> bool {
    record.member(node).is_some_and(|member| member.voter)
}
