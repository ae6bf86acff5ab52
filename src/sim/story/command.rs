//! The commands of a simulator script, as data. `Story::parse` documents each one.

use std::time::Duration;

use crate::raft::config::Timing;
use crate::raft::event::Role;
use crate::raft::message::{Reason, RequestBody};
use crate::raft::node::Input;
use crate::raft::record::RecordId;
use crate::raft::types::{NodeId, Term, Time};
use crate::sim::Death;
use crate::sim::member::MemberSettings;
use crate::sim::options::{DiskOptions, FaultOptions, LinkOptions, UserOptions};

/// The configuration of the cluster, which precedes a story's commands.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Setting {
    pub(crate) nodes: Vec<String>,
    /// The number of bootstrap members, which are the first of `nodes`. `None` means all.
    pub(crate) founders: Option<usize>,
    pub(crate) seed: u64,
    pub(crate) timing: Timing,
    /// The settings of real members, from which `timing` was derived.
    pub(crate) settings: Option<MemberSettings>,
    pub(crate) witnesses: Vec<usize>,
    /// Pairs of a host's index and its election priority.
    pub(crate) priorities: Vec<(usize, u8)>,
    /// Whether a refused connection proves that the peer has crashed.
    pub(crate) trust_refused: bool,
    /// Whether storage is empty after a restart.
    pub(crate) volatile: bool,
    pub(crate) misconfigured: Vec<Misconfigured>,
}

/// A host whose configuration differs from the cluster's.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Misconfigured {
    pub(crate) node: usize,
    pub(crate) cluster: Option<String>,
    pub(crate) timing: Option<Timing>,
}

impl Setting {
    pub(crate) fn new() -> Setting {
        Setting { seed: 1, ..Setting::default() }
    }

    pub(crate) fn names(&self) -> Vec<&str> {
        self.nodes.iter().map(String::as_str).collect()
    }

    pub(crate) fn founders(&self) -> usize {
        self.founders.unwrap_or(self.nodes.len()).min(self.nodes.len())
    }
}

/// One direction of a link: the indices of the sender and the receiver.
pub(crate) type Edge = (usize, usize);

pub(crate) fn all_edges(machines: usize) -> Vec<Edge> {
    let all = 0..machines;
    all.clone().flat_map(|a| all.clone().map(move |b| (a, b))).filter(|(a, b)| a != b).collect()
}

/// Rounds down to whole microseconds, the resolution of a script.
pub(crate) fn micros(duration: Duration) -> Duration {
    Duration::from_micros(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
}

/// One command of a story. A `usize` is the index of a host.
#[derive(Debug, Clone)]
pub(crate) enum Command {
    /// A line that only changes the [`Setting`].
    Set,
    Start(Vec<usize>),
    Kill(Vec<usize>, Death),
    /// Kills the process, and replaces its disk with an empty one.
    Wipe(usize),
    /// Wipes the disk, unless too few admitted disks would remain to admit a new one (D2, D4).
    Lose(usize),
    /// Kills the process, and restores a backup of its disk.
    Restore(usize),
    /// Kills the process, and exchanges its disk for the one that it had before.
    Return(usize),
    /// Sets the timing of all later starts.
    Retime(Timing),
    Pause(usize, Duration),
    Input(usize, Input),
    Links(Vec<Edge>, LinkChange),
    /// Closes the connections, like a TCP reset.
    Reset(Vec<Edge>),
    /// Closes the connection and refuses the reconnect: evidence of a crash, which may be false.
    Refuse(Vec<Edge>),
    Disk(Vec<usize>, DiskChange),
    /// Sets a clock's drift, in parts per million.
    Clock(usize, i32),
    /// Sets the clock reading and the drift (ppm) of a host that is down.
    Boot(usize, Time, i32),
    /// Sets when the hosts' work starts and ends.
    Work(Vec<usize>, UserOptions),
    /// Sets the random faults of all processes and messages.
    Faults(FaultOptions),
    /// Sets the protocol version that the host's messages claim.
    Version(usize, u16),
    /// Ends all faults except cut and stalled links.
    Calm,
    Require(Require),
    Inject(Inject),
    Run(Duration),
    RunUntil(Expectation, Duration),
    Mark,
    Show(Show),
    Expect(Expectation),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum LinkChange {
    Cut,
    /// Resets the link to its initial options.
    Heal,
    /// Ends a cut or a stall, and keeps the other options.
    Open,
    /// Drops messages, but keeps connections open.
    Stall,
    /// Replaces all options except `cut` and `stalled`.
    Options(LinkOptions),
    Delay(Duration),
    Loss(f64),
    Duplicate(f64),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum DiskChange {
    Options(DiskOptions),
    /// Sets the time that each write takes.
    Write(Duration),
    Fail,
    Heal,
}

/// A check of a liveness rule. It passes if the rule's premises are not met. A string is the rule's
/// id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Require {
    /// V1 and V11: an exclusive leader emerges within this time.
    LeaderElected(&'static str, Duration),
    /// V2, V3 and V8: the leader is not replaced, and its lease does not lapse, for this time.
    LeaderKept(&'static str, Duration),
    /// V3: the leader is the same as at the mark.
    SameLeader,
    /// V4: terms do not grow for this time.
    NoTermGrowth(Duration),
    /// V5: without a quorum, no node leads.
    NoLeader,
    /// V6: a node knows the leader if it can reach a node that does.
    LeaderKnown,
    /// V7: a transfer completes or is cancelled within this time.
    HandedOver(Duration),
    /// V9: a leader whose disk fails resigns within this time.
    Resigned(Duration),
    /// V10: the size of each node's state is bounded.
    MemoryBounded,
    /// V12: the leader changes at most once per 1,000 election timeouts of this time.
    FewChanges(Duration),
    /// V15: the leader of the mark has an exclusive successor within this time and two terms.
    FailedOver(Duration),
    /// D2: every voter's disk is admitted within this time.
    DisksAdmitted(Duration),
    /// V17: once there is a leader, every voter can vote within this time.
    Healed(Duration),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Show {
    All,
    Brief,
    Nothing,
    /// Each node's role, once.
    Nodes,
}

/// A forged request, which appears to come from a node.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Inject {
    pub(crate) edge: Edge,
    pub(crate) body: RequestBody,
    pub(crate) term: Term,
    pub(crate) from: Option<String>,
    pub(crate) cluster: Option<String>,
    pub(crate) incarnation: Option<u64>,
    /// The record id: `last` of a vote request, or `committed` of a heartbeat. With `members`, the
    /// heartbeat also carries a record with this id.
    pub(crate) last: Option<RecordId>,
    /// The members of the record that a heartbeat brings.
    pub(crate) members: Vec<NodeId>,
}

impl Inject {
    /// A request under the sender's own identity, with no record given.
    pub(crate) fn new(edge: Edge, body: RequestBody, term: Term) -> Inject {
        let (from, cluster, incarnation, last, members) = Default::default();
        Inject { edge, body, term, from, cluster, incarnation, last, members }
    }
}

/// A condition, perhaps negated, over all events or those since the mark.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Expectation {
    pub(crate) not: bool,
    pub(crate) fact: Fact,
    pub(crate) since_mark: bool,
    pub(crate) text: String,
}

/// A condition on the state of the cluster or on its events.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Fact {
    /// This node leads; with `None`, any node.
    Leader(Option<usize>),
    NoLeader,
    /// This node is exclusive; with `None`, no node is.
    Exclusive(Option<usize>),
    /// The term of this node, or the highest of all.
    Term(Option<usize>, Compare),
    Role(usize, Role),
    /// The first node follows the second.
    Follows(usize, usize),
    /// A peer has told the first node that the second leads.
    Hears(usize, usize),
    /// The first node has voted for the second.
    Voted(usize, usize),
    /// The node's disk is not admitted.
    Amnesiac(usize),
    /// The voters in the node's committed record.
    Members(usize, Vec<usize>),
    Working(usize),
    /// The proclaimed value in the node's committed record.
    Holds(usize, String),
    /// The number of elections that this node, or any node, has started.
    Elections(Option<usize>, Compare),
    /// The number of leaders elected.
    Changes(Compare),
    Refused(usize, Reason),
    Event(EventText),
    /// The first event with the one text comes before the first with the other.
    Before(EventText, EventText),
}

/// A text in an event, perhaps of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EventText {
    pub(crate) node: Option<usize>,
    pub(crate) text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Compare {
    pub(crate) comparison: Comparison,
    pub(crate) number: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    AtMost,
    AtLeast,
}

impl Compare {
    pub(crate) fn holds(self, seen: u64) -> bool {
        match self.comparison {
            Comparison::Equal => seen == self.number,
            Comparison::AtMost => seen <= self.number,
            Comparison::AtLeast => seen >= self.number,
        }
    }
}
