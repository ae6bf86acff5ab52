//! Checks the rules of `src/properties.md` after every step, against the whole history of a run.
//!
//! The checkers see true time (the simulator's own clock), all disks and every message. They share
//! types with the node but no logic, so that they do not share its bugs. `at` is a host's index.

use std::fmt;
use std::time::Duration;

use super::host::Host;
use super::host::disk::Disk;
use super::host::user::Work;
use crate::raft::config::Timing;
use crate::raft::event::{CallId, Role};
use crate::raft::message::{Instance, Reply, Request};
use crate::raft::node::{Input, Node, Output};
use crate::raft::promise::Lease;
use crate::raft::record::{HardState, RecordId};
use crate::raft::types::{DiskId, NodeId, Term, Time};

pub(crate) mod arithmetic;
mod claims;
mod elections;
mod promises;
mod records;
mod starts;

use claims::Claims;
use elections::Elections;
use promises::Grants;
use records::Records;
use starts::Starts;

/// A violation of a safety or liveness rule, found in a simulated run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The rule's id in `src/properties.md`, such as `E1`, or a check's name, such as `shutdown`.
    pub property: &'static str,
    /// The time of the violation on the simulator's clock.
    pub time: Time,
    /// A description of the violation.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} violated at {}: {}", self.property, self.time, self.text)
    }
}

/// The result of a check. An error holds the id of the violated rule and a description.
pub(crate) type CheckResult = Result<(), (&'static str, String)>;

/// Returns a violation from the enclosing function unless the condition holds.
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

/// One call of `Node::step`, with the state `before` it and the `node` afterwards.
#[derive(Debug)]
pub(crate) struct Step<'a> {
    pub(crate) host: usize,
    pub(crate) true_time: Time,
    /// The time on the node's clock.
    pub(crate) now: Time,
    pub(crate) before: Snapshot,
    pub(crate) input: &'a Input,
    pub(crate) node: &'a Node,
    pub(crate) out: &'a Output,
}

impl Step<'_> {
    /// The identity of the process that took the step.
    pub(crate) fn instance(&self) -> Instance {
        self.node.identity().instance()
    }

    /// Whether the node entered this role, or entered it anew in another term.
    pub(crate) fn entered(&self, role: Role) -> bool {
        self.node.role() == role
            && (self.before.role != role || self.before.state.term != self.node.term())
    }
}

#[derive(Debug)]
pub(crate) struct Counts {
    /// Terms with an exclusive leader.
    pub(crate) exclusive: usize,
    /// Terms with a leader.
    pub(crate) elections: usize,
    pub(crate) commits: usize,
}

#[derive(Debug)]
pub(crate) struct Checker {
    members: Vec<NodeId>,
    elections: Elections,
    records: Records,
    grants: Vec<Grants>,
    claims: Claims,
    starts: Starts,
    /// Whether only the checks between steps are reported: E1 and F1 in true time.
    overlaps_only: bool,
    violation: Option<Violation>,
    pub(crate) is_off: bool,
    /// The rules that do not apply to this run.
    exempt: Vec<&'static str>,
}

impl Checker {
    pub(crate) fn new(members: Vec<NodeId>, timing: Timing) -> Checker {
        Checker {
            elections: Elections::new(members.len()),
            records: Records::default(),
            grants: members.iter().map(|_| Grants::new(timing.clone())).collect(),
            claims: Claims::new(members.clone(), timing),
            starts: Starts::new(members.len()),
            members,
            overlaps_only: false,
            violation: None,
            is_off: false,
            exempt: Vec::new(),
        }
    }

    /// Stops reporting these rules, because they are not guaranteed in this run.
    pub(crate) fn exempt(&mut self, properties: &[&'static str]) {
        self.exempt.extend_from_slice(properties);
    }

    pub(crate) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Records a violation. Only the first is kept, because later ones may follow from it.
    pub(crate) fn report(&mut self, time: Time, property: &'static str, text: String) {
        if !self.is_off && !self.exempt.contains(&property) {
            self.violation.get_or_insert(Violation { property, time, text });
        }
    }

    pub(crate) fn check_overlaps_only(&mut self) {
        self.overlaps_only = true;
    }

    pub(crate) fn report_err(&mut self, time: Time, result: CheckResult) {
        if let Err((property, text)) = result
            && !self.overlaps_only
        {
            self.report(time, property, text);
        }
    }

    fn report_errs<const N: usize>(&mut self, time: Time, at: usize, all: [CheckResult; N]) {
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

    /// Checks the start of a process with its recovered state. `least` is its configured
    /// `promise_max`: the time that a new disk must wait for lease grants of the disk it replaces.
    pub(crate) fn started(
        &mut self,
        true_time: Time,
        at: usize,
        local: Time,
        state: &HardState,
        least: Duration,
    ) {
        let name = self.members[at].clone();
        self.grants[at].started(local, state, least);
        self.claims.ended(at);
        self.records.written(&name, state).ok();
        let result = self.elections.started(at, &name, state);
        self.report_err(true_time, result);
        let result = self.starts.started(at, &name, state, least);
        self.report_err(true_time, result);
    }

    /// Forgets the history of a disk after a backup of it was restored.
    pub(crate) fn restored(&mut self, name: &NodeId, disk: DiskId) {
        self.elections.forget(name, disk);
        self.records.forget(name, disk);
        self.starts.forget(name, disk);
    }

    /// Records a crash. A write in progress may have reached the disk.
    pub(crate) fn died(&mut self, true_time: Time, at: usize, disk: &Disk) {
        self.claims.ended(at);
        self.wrote(true_time, at, disk);
    }

    pub(crate) fn wrote(&mut self, true_time: Time, at: usize, disk: &Disk) {
        if let Some(state) = disk.durable() {
            let result = self.records.written(&self.members[at], state);
            self.report_err(true_time, result);
        }
    }

    /// Checks a step of a node, before any of its messages are sent.
    pub(crate) fn step(&mut self, step: &Step<'_>, disk: &Disk) {
        // Run all checkers even after a violation: it may be exempt, and each tracks state.
        let result = [
            self.elections.step(step, disk, &self.grants[step.host]),
            self.records.step(step, disk),
            self.grants[step.host].step(step),
            self.claims.step(step),
            self.starts.step(step),
        ];
        self.report_errs(step.true_time, step.host, result);
    }

    /// Records the intervals in which the host may act as exclusive leader from now on.
    pub(crate) fn publish_claims(&mut self, true_time: Time, at: usize, host: &Host) {
        self.claims.published(true_time, at, host);
    }

    /// Checks the interval from `from` to `to`, in which no node takes a step.
    pub(crate) fn time_passes(&mut self, from: Time, to: Time) {
        for (property, (time, text)) in self.claims.time_passes(from, to) {
            self.report(time, property, text);
        }
    }

    pub(crate) fn on_request_sent(
        &mut self,
        true_time: Time,
        at: usize,
        request: &Request,
        host: &Host,
    ) {
        let result = self
            .elections
            .on_request_sent(at, request)
            .and_then(|()| self.records.on_request_sent(at, request, host.disk.durable()))
            .and_then(|()| self.claims.on_request_sent(at, request, host));
        self.report_err(true_time, result);
    }

    /// The term of the request that an unanswered call carried.
    pub(crate) fn asked(&self, at: usize, call: CallId) -> Term {
        self.grants[at].asked(call)
    }

    pub(crate) fn on_reply_sent(&mut self, at: usize, outgoing: &OutgoingReply<'_>) {
        let result = [
            self.elections.on_reply_sent(outgoing),
            self.records.on_reply_sent(outgoing),
            self.grants[at].on_reply_sent(outgoing),
            self.starts.on_reply_sent(at, outgoing),
        ];
        self.report_errs(outgoing.true_time, at, result);
    }
}

/// A reply that is being sent, with the state of its sender.
#[derive(Debug)]
pub(crate) struct OutgoingReply<'a> {
    pub(crate) true_time: Time,
    /// The time on the node's clock.
    pub(crate) now: Time,
    pub(crate) call: CallId,
    /// The term of the request.
    pub(crate) asked: Term,
    pub(crate) reply: &'a Reply,
    pub(crate) name: &'a NodeId,
    /// The node's state in memory.
    pub(crate) state: &'a HardState,
    /// The state on its disk.
    pub(crate) durable: Option<&'a HardState>,
    pub(crate) work: Option<&'a Work>,
}

pub(crate) fn term_of(id: Option<RecordId>) -> Term {
    id.map(|id| id.term).unwrap_or_default()
}
