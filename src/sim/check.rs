//! The rules of the protocol, written a second time: checked after every step, over the whole history.
//!
//! The checkers see what no node sees: true time, all disks, and every message. They share types with
//! the machine, and none of its logic.

use std::fmt;
use std::time::Duration;

use super::cluster::disk::Disk;
use super::cluster::host::Host;
use super::cluster::user::Work;
use crate::config::Timing;
use crate::event::{CallId, Role};
use crate::message::{Instance, Reply, Request};
use crate::node::{Input, Node, Output};
use crate::promise::Lease;
use crate::record::{HardState, RecordId};
use crate::types::{DiskId, NodeId, Term, Time};

pub(crate) mod arithmetic;
mod claims;
mod elections;
mod promises;
mod records;
mod starts;

use claims::Claims;
use elections::Elections;
use promises::Debts;
use records::Records;
use starts::Starts;

/// A property that was violated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Which: `S1`, `E1`, `V1`.
    pub property: &'static str,
    /// When, in true time.
    pub time: Time,
    /// What was observed.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} violated at {}: {}", self.property, self.time, self.text)
    }
}

/// The result of a check: an error names the violated rule, and says how.
pub(crate) type Held = Result<(), (&'static str, String)>;

/// Returns a violated rule unless a condition holds.
macro_rules! hold {
    ($condition:expr, $property:literal, $($words:tt)+) => {
        if !$condition {
            return Err(($property, format!($($words)+)));
        }
    };
}
pub(crate) use hold;

/// A node as it was before a step.
#[derive(Debug, Clone)]
pub(crate) struct Snapshot {
    pub(crate) role: Role,
    pub(crate) leader: Option<NodeId>,
    pub(crate) deadline: Time,
    pub(crate) state: HardState,
    pub(crate) lease: Option<Lease>,
    pub(crate) committed: Option<RecordId>,
}

impl Snapshot {
    pub(crate) fn of(node: &Node) -> Snapshot {
        Snapshot {
            role: node.role(),
            leader: node.leader().cloned(),
            deadline: node.deadline(),
            state: node.hard_state().clone(),
            lease: node.lease().cloned(),
            committed: node.committed().map(|record| record.id),
        }
    }
}

/// One step of one node.
#[derive(Debug)]
pub(crate) struct Step<'a> {
    pub(crate) host: usize,
    pub(crate) true_time: Time,
    /// The node's clock.
    pub(crate) now: Time,
    pub(crate) before: Snapshot,
    pub(crate) input: &'a Input,
    pub(crate) node: &'a Node,
    pub(crate) out: &'a Output,
}

impl Step<'_> {
    /// The process that steps.
    pub(crate) fn instance(&self) -> Instance {
        self.node.identity().instance()
    }

    /// Whether the node entered this role, or entered it anew in another term.
    pub(crate) fn entered(&self, role: Role) -> bool {
        self.node.role() == role
            && (self.before.role != role || self.before.state.term != self.node.term())
    }
}

/// Totals of a run so far.
#[derive(Debug)]
pub(crate) struct Counts {
    /// Terms with an exclusive leader.
    pub(crate) exclusive: usize,
    /// Terms with a leader.
    pub(crate) elections: usize,
    /// Committed records.
    pub(crate) commits: usize,
}

/// All checkers, and the first violation.
#[derive(Debug)]
pub(crate) struct Checker {
    members: Vec<NodeId>,
    elections: Elections,
    records: Records,
    debts: Vec<Debts>,
    claims: Claims,
    starts: Starts,
    /// Whether only overlaps in true time are judged.
    overlaps_only: bool,
    violation: Option<Violation>,
    /// Whether nothing is reported.
    pub(crate) is_off: bool,
    /// What is not promised in this run, and therefore not reported.
    exempt: Vec<&'static str>,
}

impl Checker {
    pub(crate) fn new(members: Vec<NodeId>, timing: Timing) -> Checker {
        Checker {
            elections: Elections::new(members.len()),
            records: Records::default(),
            debts: members.iter().map(|_| Debts::new(timing.clone())).collect(),
            claims: Claims::new(members.clone(), timing),
            starts: Starts::new(members.len()),
            members,
            overlaps_only: false,
            violation: None,
            is_off: false,
            exempt: Vec::new(),
        }
    }

    /// These properties go unchecked from now on: something has happened after which they are not
    /// promised.
    pub(crate) fn exempt(&mut self, properties: &[&'static str]) {
        self.exempt.extend_from_slice(properties);
    }

    pub(crate) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// The first violation is kept: the later ones may follow from it.
    pub(crate) fn report(&mut self, time: Time, property: &'static str, text: String) {
        if !self.is_off && !self.exempt.contains(&property) {
            self.violation.get_or_insert(Violation { property, time, text });
        }
    }

    /// From now on only E1 is judged, in true time: no two nodes lead exclusively at once.
    pub(crate) fn check_overlaps_only(&mut self) {
        self.overlaps_only = true;
    }

    /// Keeps the first violation.
    pub(crate) fn report_err(&mut self, time: Time, result: Held) {
        if let Err((property, text)) = result
            && !self.overlaps_only
        {
            self.report(time, property, text);
        }
    }

    fn report_errs<const N: usize>(&mut self, time: Time, at: usize, all: [Held; N]) {
        if self.overlaps_only {
            return;
        }
        for (property, text) in all.into_iter().filter_map(Result::err) {
            let text = format!("{}: {text}", self.members[at]);
            self.report(time, property, text);
        }
    }

    pub(crate) fn counts(&self) -> Counts {
        Counts {
            exclusive: self.claims.total(),
            elections: self.elections.total(),
            commits: self.records.total(),
        }
    }

    /// A process starts with that recovered state. A new disk may have promised `least`.
    pub(crate) fn started(
        &mut self,
        true_time: Time,
        at: usize,
        local: Time,
        state: &HardState,
        least: Duration,
    ) {
        let name = self.members[at].clone();
        self.debts[at].started(local, state, least);
        self.claims.ended(at);
        self.records.written(&name, state).ok();
        let result = self.elections.started(at, &name, state);
        self.report_err(true_time, result);
        let result = self.starts.started(at, &name, state, least);
        self.report_err(true_time, result);
    }

    /// An older image of a disk was restored: what the disk did since does not count any more.
    pub(crate) fn restored(&mut self, name: &NodeId, disk: DiskId) {
        self.elections.forget(name, disk);
        self.records.forget(name, disk);
        self.starts.forget(name, disk);
    }

    /// The process is gone; what its disk was writing may have reached it.
    pub(crate) fn died(&mut self, true_time: Time, at: usize, disk: &Disk) {
        self.claims.ended(at);
        self.wrote(true_time, at, disk);
    }

    /// A write has ended.
    pub(crate) fn wrote(&mut self, true_time: Time, at: usize, disk: &Disk) {
        if let Some(state) = disk.durable() {
            let result = self.records.written(&self.members[at], state);
            self.report_err(true_time, result);
        }
    }

    /// A node has taken a step; nothing has left yet.
    pub(crate) fn step(&mut self, step: &Step<'_>, disk: &Disk) {
        // All of them, even after a violation: it may be exempt, and each checker keeps count.
        let result = [
            self.elections.step(step, disk, &self.debts[step.host]),
            self.records.step(step, disk),
            self.debts[step.host].step(step),
            self.claims.step(step),
            self.starts.step(step),
        ];
        self.report_errs(step.true_time, step.host, result);
    }

    /// What a host may claim from now on.
    pub(crate) fn publish_claims(&mut self, true_time: Time, at: usize, host: &Host) {
        let result = self.claims.published(true_time, at, host);
        self.report_err(true_time, result);
    }

    /// Nothing happens from `from` to `to`.
    pub(crate) fn time_passes(&mut self, from: Time, to: Time) {
        for (property, (time, text)) in self.claims.time_passes(from, to) {
            self.report(time, property, text);
        }
    }

    /// A request leaves.
    pub(crate) fn request_leaves(
        &mut self,
        true_time: Time,
        at: usize,
        request: &Request,
        host: &Host,
    ) {
        let result = self
            .elections
            .request_leaves(at, request)
            .and_then(|()| self.records.request_leaves(at, request, host.disk.durable()))
            .and_then(|()| self.claims.request_leaves(at, request, host));
        self.report_err(true_time, result);
    }

    /// The term that an open call named.
    pub(crate) fn asked(&self, at: usize, call: CallId) -> Term {
        self.debts[at].asked(call)
    }

    /// A reply leaves.
    pub(crate) fn reply_leaves(&mut self, at: usize, leaving: &Leaving<'_>) {
        let result = [
            self.elections.reply_leaves(leaving),
            self.records.reply_leaves(leaving),
            self.debts[at].reply_leaves(leaving),
            self.starts.reply_leaves(at, leaving),
        ];
        self.report_errs(leaving.true_time, at, result);
    }
}

/// A reply on its way out.
#[derive(Debug)]
pub(crate) struct Leaving<'a> {
    pub(crate) true_time: Time,
    /// The node's clock.
    pub(crate) now: Time,
    pub(crate) call: CallId,
    /// The term that the request named.
    pub(crate) asked: Term,
    pub(crate) reply: &'a Reply,
    pub(crate) name: &'a NodeId,
    /// What the node has decided.
    pub(crate) state: &'a HardState,
    /// What the disk holds.
    pub(crate) durable: Option<&'a HardState>,
    pub(crate) work: Option<&'a Work>,
}

/// The number of a term.
pub(crate) fn term_of(id: Option<RecordId>) -> Term {
    id.map(|id| id.term).unwrap_or_default()
}
