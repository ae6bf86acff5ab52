//! Counts the rare sequences of events that endanger a lease.

use std::time::Duration;

use crate::raft::types::Time;
use crate::sim::cluster::triggers::{Trigger, TriggerEvent};

/// Coverage counters of an adversary run: how often each of the rare event sequences that endanger
/// a lease occurred, such as three elections in quick succession, or the restart of a voter that
/// has just granted a lease. A run without any of them says little about the safety of leases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Chains {
    /// Elections with at least two others less than one lease grant earlier.
    three_leaders: u64,
    /// Elections while an earlier leader was still exclusive by its own clock: isolated, and alive.
    rivals: u64,
    /// Votes cast while a lease grant to another node was in force.
    early_votes: u64,
    /// Leaders that were exclusive only after the lease of a former one had ended.
    waits: u64,
    /// Leaderships that ended within a tenth of a lease grant.
    quick_resignations: u64,
    /// Restarts while a lease grant of the previous process was in force.
    restarts_in_grant: u64,
    /// Transfers followed by a crash or a partition within one lease grant.
    broken_transfers: u64,
    /// Leaders that stepped down with work running.
    step_downs_with_work: u64,
    /// Votes of a former leader whose work was still running under its own lease.
    votes_in_own_lease: u64,
    /// Leaders elected while longer lease grants to earlier leaders were in force.
    short_after_long: u64,
    /// Disks lost while their lease grants were in force.
    wipes_in_grant: u64,
}

impl Chains {
    /// Returns a short description of each kind of event sequence, with the number of occurrences.
    #[must_use]
    pub fn all(&self) -> [(&'static str, u64); 11] {
        [
            ("three leaders within one promise", self.three_leaders),
            ("elected while another was exclusive", self.rivals),
            ("early grants", self.early_votes),
            ("leaders that waited for a former lease", self.waits),
            ("resigned right after the election", self.quick_resignations),
            ("restarted while a promise held", self.restarts_in_grant),
            ("transfers that were interrupted", self.broken_transfers),
            ("stepped down with work running", self.step_downs_with_work),
            ("votes within the voter's own lease", self.votes_in_own_lease),
            ("a short promise after a long one", self.short_after_long),
            ("disks lost while a promise held", self.wipes_in_grant),
        ]
    }

    /// Adds each event sequence count of `other`, from another simulated run, to this one's.
    pub fn add(&mut self, other: &Chains) {
        self.three_leaders += other.three_leaders;
        self.rivals += other.rivals;
        self.early_votes += other.early_votes;
        self.waits += other.waits;
        self.quick_resignations += other.quick_resignations;
        self.restarts_in_grant += other.restarts_in_grant;
        self.broken_transfers += other.broken_transfers;
        self.step_downs_with_work += other.step_downs_with_work;
        self.votes_in_own_lease += other.votes_in_own_lease;
        self.short_after_long += other.short_after_long;
        self.wipes_in_grant += other.wipes_in_grant;
    }
}

#[derive(Debug, Default)]
pub(super) struct ChainCounter {
    promise: Duration,
    pub(super) chains: Chains,
    elected: Vec<Time>,
    nodes: Vec<NodeHistory>,
}

#[derive(Debug, Clone, Copy, Default)]
struct NodeHistory {
    elected: Option<Time>,
    waits: bool,
    granted_until: Time,
    working_until: Time,
    transfer_at: Option<Time>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Context {
    pub(super) now: Time,
    /// Whether another node is the exclusive leader by its own clock.
    pub(super) rival: bool,
    /// The latest end of the node's exclusive work, in true time.
    pub(super) works_until: Time,
    /// Whether the new leader must wait for the lease of a former one.
    pub(super) must_wait: bool,
}

impl ChainCounter {
    pub(super) fn new(nodes: usize, promise: Duration) -> ChainCounter {
        let nodes = vec![NodeHistory::default(); nodes];
        ChainCounter { promise, nodes, ..ChainCounter::default() }
    }

    pub(super) fn record(&mut self, event: TriggerEvent, context: &Context) {
        let now = context.now;
        let chains = &mut self.chains;
        let node = &mut self.nodes[event.at];
        match event.trigger {
            Trigger::Elected => {
                let recent = self
                    .elected
                    .iter()
                    .rev()
                    .take_while(|time| **time + self.promise > now)
                    .count();
                chains.three_leaders += u64::from(recent >= 2);
                chains.rivals += u64::from(context.rival);
                self.elected.push(now);
                *node = NodeHistory { elected: Some(now), waits: context.must_wait, ..*node };
                let longest =
                    self.nodes.iter().map(|node| node.granted_until).max().unwrap_or_default();
                chains.short_after_long += u64::from(longest > now + self.promise * 5 / 4);
            }
            Trigger::Exclusive => chains.waits += u64::from(std::mem::take(&mut node.waits)),
            Trigger::PromiseGiven => {
                node.granted_until = node.granted_until.max(now + event.length);
            }
            Trigger::VoteGivenEarly => {
                chains.early_votes += 1;
                chains.votes_in_own_lease += u64::from(node.working_until > now);
            }
            Trigger::GuardRevoked | Trigger::LeadershipEnded => {
                let quick = node.elected.take().is_some_and(|time| time + self.promise / 10 > now);
                chains.quick_resignations += u64::from(quick);
            }
            Trigger::LeadershipEndedWorking => {
                chains.step_downs_with_work += 1;
                node.working_until = context.works_until;
            }
            Trigger::TransferSent => node.transfer_at = Some(now),
            Trigger::Started => {
                chains.restarts_in_grant += u64::from(node.granted_until > now);
                node.working_until = Time::ZERO;
            }
            Trigger::Established
            | Trigger::Campaigns
            | Trigger::VoteGiven
            | Trigger::EvidenceFound
            | Trigger::DiskAdmitted => {}
        }
    }

    pub(super) fn record_fault(&mut self, now: Time) {
        let recent =
            |node: &NodeHistory| node.transfer_at.is_some_and(|time| time + self.promise > now);
        if self.nodes.iter().any(recent) {
            self.chains.broken_transfers += 1;
            self.nodes.iter_mut().for_each(|node| node.transfer_at = None);
        }
    }

    pub(super) fn record_wipe(&mut self, now: Time, at: usize) {
        self.chains.wipes_in_grant += u64::from(self.nodes[at].granted_until > now);
    }
}
