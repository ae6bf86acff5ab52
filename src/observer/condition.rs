//! Conditions: lasting problems, such as a lost quorum. Each is logged at once, again while it
//! lasts, and when it ends.
//!
#![doc = include_str!("conditions.md")]

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use crate::config::Timing;
use crate::message::{CallError, Identity, Reason};
use crate::observer::ClockOffset;
use crate::types::{ClusterId, Millis, NodeId, Time};

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident $code:literal $words:literal,)*) => {
        /// The kind of a condition: a lasting problem that an operator should know of.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
        #[serde(rename_all = "snake_case")]
        #[non_exhaustive]
        pub enum ConditionKind { $($(#[$doc])* $name,)* }

        impl ConditionKind {
            /// Every kind of condition.
            pub const ALL: &[ConditionKind] = &[$(ConditionKind::$name,)*];

            /// Returns a stable name for the kind of condition, such as `no_quorum`.
            #[must_use]
            pub fn code(self) -> &'static str {
                match self { $(ConditionKind::$name => $code,)* }
            }

            /// Returns a short description of the problem, for log lines.
            #[must_use]
            pub fn words(self) -> &'static str {
                match self { $(ConditionKind::$name => $words,)* }
            }
        }
    };
}

kinds! {
    /// Bootstrap is waiting for members.
    WaitsForMembers "waits_for_members" "waiting for all members: bootstrapping a cluster needs every one of them",
    /// The membership record does not list this node.
    NotAMember "not_a_member" "this node is not a member of the cluster: ask the leader to add it",
    /// The membership record lists another disk for this node, which therefore cannot vote.
    DiskNotAdmitted "disk_not_admitted" "this disk has no vote until a leader has admitted it",
    /// A write to this node's storage failed, so it does not vote.
    StorageFailed "storage_failed" "a write to storage failed: this node does not vote",
    /// Too few voters answer.
    NoQuorum "no_quorum" "no quorum is reachable, so no leader can be elected",
    /// No leader is known, although a quorum answers.
    NoLeader "no_leader" "no leader is known",
    /// Round trips to other members are too long for the timing.
    TooFar "too_far" "round trips between members are too long for the timing, so no leader can keep its lease",
    /// The disk of this node is slow.
    StorageSlow "storage_slow" "the disk of this node is slow, and elections wait for it",
    /// Too few members still have their disks to give a member's new disk the right to vote.
    DiskAdmissionImpossible "disk_admission_impossible" "too few members with their disks are left to admit a new disk",
    /// This node leads, but the application runs no leader-only work on it.
    LeadsWithoutWork "leads_without_work" "this node leads, and no work runs or waits here",
    /// The work of this leader is stalled.
    WorkStalled "work_stalled" "the work of this leader has not reported progress within its timeout",
    /// Another member answers at a member's address, or this node receives requests for another
    /// member.
    WrongAddress "wrong_address" "member addresses are mixed up, or several replicas have the same id",
    /// Requests or replies arrive from another cluster.
    OtherCluster "other_cluster" "a node of another cluster answers at a member's address, or sends requests to this node",
    /// Requests or replies arrive from another cluster with the same name.
    OtherBootstrap "other_bootstrap" "another cluster with the same name was bootstrapped separately",
    /// A member is configured with different timing.
    OtherTiming "other_timing" "members are configured with different timing, and use the leader's",
    /// The wall clock of a member is off by more than 50 ms. The protocol does not read it, so that
    /// elections and leases hold all the same.
    ClocksDiffer "clocks_differ" "the wall clocks of members differ, so their logs and traces may appear out of order",
    /// A node that is not a member sends requests.
    UnknownNode "unknown_node" "a node that is not a member sends requests to this node",
    /// A message has an implausibly high term.
    AbsurdTerm "absurd_term" "messages with implausibly high terms are arriving",
    /// The term numbers are exhausted.
    TermExhausted "term_exhausted" "term numbers are exhausted: bootstrap a new cluster",
    /// This node has no state, and another node holds the record of a cluster with this name.
    ClusterExists "cluster_exists" "this node has no state and does not bootstrap a cluster, because one exists",
    /// New certificate files failed validation.
    CertificateRejected "certificate_rejected" "the new certificate files were rejected, and the previous ones stay in use",
    /// A certificate in the chain of this node is near its expiry, or past it.
    CertificateExpiring "certificate_expiring" "the certificate chain needs renewal",
    /// The work of this node failed, and that was not the only recent failure in the group.
    WorkFailing "work_failing" "the work keeps failing",
    /// A run of a scheduled job has used up its attempts, and no repeat or later run has succeeded.
    JobGaveUp "job_gave_up" "a scheduled run gave up",
    /// A run of a scheduled job, or its retry, has not started in time.
    JobOverdue "job_overdue" "a scheduled run is overdue",
    /// A continuous job has failed twice, or a scheduled one in two runs, and has not recovered.
    JobFailing "job_failing" "a job keeps failing",
    /// A job has run for a due time that is far ahead of a later leader's clock.
    JobClock "job_clock" "a job ran for a future time, so a leader's clock is or was wrong",
    /// This leader cannot read or extend the job table.
    JobTable "job_table" "jobs do not run, because the job table is unusable",
    /// The command of `hustings run --standby`, or a client of the socket, keeps exiting.
    CommandFailing "command_failing" "the command keeps exiting",
    /// This member serves a socket or a `Service`, and no work has asked to lead for a long time.
    WorkAbsent "work_absent" "no work waits here, so this member cannot take over",
    /// Voters with healthy disks answer this leader's heartbeats, but do not receive its record.
    CommitStalled "commit_stalled" "this leader cannot commit although its heartbeats are answered, as when the network drops large packets",
    /// A voter answers this leader's heartbeats, but does not receive its records. The others do.
    ReplicationStalled "replication_stalled" "a voter receives heartbeats but no records, as when the network drops large packets, so it cannot replace another",
    /// Work runs on although it was cancelled, so its process cannot run that work again.
    WorkStuck "work_stuck" "a run is stuck and cannot be stopped: restart its process",
    /// Three or more attempts of a run have failed, and it has not given up yet.
    JobRetrying "job_retrying" "a run keeps failing, and is still being retried",
    /// This member declares a job that the leader does not.
    JobUndeclared "job_undeclared" "this member declares a job that the leader does not run",
    /// The job table holds a pause or an ordered run, and the leader does not apply it.
    JobOrderIgnored "job_order_ignored" "the leader does not apply an operator's order about a job",
}

impl ConditionKind {
    /// Returns what an operator should do about this condition, as plain text.
    #[must_use]
    pub fn advice(self) -> String {
        let row = format!("| `{}` |", self.code());
        let rows = include_str!("conditions.md").lines();
        let cells = rows.filter_map(|line| line.strip_prefix(&row)).next().unwrap_or_default();
        let advice = cells.split('|').nth(1).unwrap_or_default().trim();
        without_links(&advice.replace('`', ""))
    }
}

fn without_links(markdown: &str) -> String {
    let mut plain = String::new();
    let mut rest = markdown;
    while let Some((before, link)) = rest.split_once('[') {
        let Some((text, target)) = link.split_once("](") else { break };
        let Some((_, after)) = target.split_once(')') else { break };
        plain.extend([before, text]);
        rest = after;
    }
    plain + rest
}

impl fmt::Display for ConditionKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.code())
    }
}

/// An active condition: a lasting problem, such as a lost quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Condition {
    /// The kind of problem.
    pub kind: ConditionKind,
    /// The time at which it began, on this node's clock.
    pub since: Time,
    /// The peers involved, each with its state.
    pub peers: Vec<PeerState>,
    /// Further details; may be empty.
    pub detail: String,
}

/// The state of this node's contact with a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerState {
    /// The other node.
    pub node: NodeId,
    /// Its address, where this node has one.
    pub address: Option<Arc<str>>,
    /// The outcome of the latest attempt to reach the peer.
    pub cause: PeerCause,
}

/// A diagnosis of one peer: whether it answers and, if something is wrong, what. It comes from this
/// node's latest attempt to reach the peer, or from a request that the peer sent.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum PeerCause {
    /// No attempt has completed yet.
    Untried,
    /// The peer answers normally.
    Answers,
    /// The peer's host name does not resolve.
    Unresolved,
    /// The connection was refused.
    Refused,
    /// There is no route to the address.
    NoRoute,
    /// The request timed out.
    Silent,
    /// The peer answers, but the round trip is too long for a leader to renew its lease.
    Far {
        /// The measured round trip.
        round_trip: Duration,
        /// The longest round trip that this node's timing allows.
        permitted: Duration,
    },
    /// The connection broke.
    Closed,
    /// The peer is a member, but this node has no address for it.
    NoAddress,
    /// The TLS handshake failed.
    Tls(String),
    /// The peer is unreachable for another reason.
    Unreachable(String),
    /// The server at the address does not speak this protocol.
    Malformed(String),
    /// Another member of the same cluster answers at its address.
    AnsweredBy(NodeId),
    /// The peer sends this node requests that are meant for the given member.
    Means(NodeId),
    /// A node of another cluster.
    OtherCluster {
        /// The name of that cluster.
        cluster: ClusterId,
        /// The node's name in it.
        node: NodeId,
    },
    /// A node of a cluster with the same name that was bootstrapped separately.
    OtherBootstrap,
    /// The peer is configured with different timing.
    OtherTiming(TimingSeen),
    /// Its wall clock differs from this node's.
    Clock(ClockOffset),
    /// The peer is not a member.
    NotListed,
    /// The peer sent an implausibly high term.
    AbsurdTerm,
    /// The peer refuses requests, for this reason.
    Refuses(Reason),
    /// The peer does not run this group.
    NoSuchGroup,
    /// The peer holds a cluster's membership record, and this node holds none.
    HoldsRecord,
}

/// The timing settings of a member that is configured differently from this node. Members send only
/// a hash of their timing, from which the heartbeat interval can sometimes be recovered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimingSeen {
    /// The fingerprint of the other member's timing.
    pub theirs: u32,
    /// Its heartbeat interval, if all of its timing is [`Timing::of`] a whole number of
    /// milliseconds.
    pub heartbeat: Option<Duration>,
    /// The heartbeat interval of this node.
    pub own_heartbeat: Duration,
}

/// The longest heartbeat interval that is tried when matching a fingerprint.
const HEARTBEAT_SEARCH_MAX_MS: u64 = 2_000;

impl TimingSeen {
    pub(crate) fn of(theirs: u32, own: &Timing) -> TimingSeen {
        let fits = |heartbeat: &Duration| Timing::of(*heartbeat).fingerprint() == theirs;
        let heartbeat = (1..=HEARTBEAT_SEARCH_MAX_MS).map(Duration::from_millis).find(fits);
        TimingSeen { theirs, heartbeat, own_heartbeat: own.heartbeat }
    }
}

impl fmt::Display for TimingSeen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let own = Millis(self.own_heartbeat);
        match self.heartbeat {
            Some(heartbeat) if heartbeat != self.own_heartbeat => {
                write!(f, "has a heartbeat of {}, this node has {own}", Millis(heartbeat))
            }
            Some(_) => write!(
                f,
                "has the default timeouts for a heartbeat of {own}, this node has different ones"
            ),
            None => write!(f, "has different timing from this node, whose heartbeat is {own}"),
        }
    }
}

/// The error of a call to a member that does not run the group.
pub(crate) const NO_SUCH_GROUP: &str = "it does not run this group";

impl PeerCause {
    pub(crate) fn of(error: &CallError) -> PeerCause {
        let mentions = |text: &str, words: &[&str]| words.iter().any(|word| text.contains(word));
        match error {
            CallError::Timeout => PeerCause::Silent,
            CallError::Refused => PeerCause::Refused,
            CallError::Closed => PeerCause::Closed,
            CallError::Tls(text) => PeerCause::Tls(text.clone()),
            CallError::Malformed(text) => PeerCause::Malformed(text.clone()),
            CallError::Unreachable(text) if mentions(text, &["no connection yet"]) => {
                PeerCause::Untried
            }
            CallError::Unreachable(text)
                if mentions(text, &["does not resolve", "lookup address"]) =>
            {
                PeerCause::Unresolved
            }
            CallError::Unreachable(text) if text == NO_SUCH_GROUP => PeerCause::NoSuchGroup,
            CallError::Unreachable(text) if mentions(text, &["no address of"]) => {
                PeerCause::NoAddress
            }
            CallError::Unreachable(text)
                if mentions(text, &["no route", "No route", "etwork is unreachable"]) =>
            {
                PeerCause::NoRoute
            }
            CallError::Unreachable(text) if mentions(text, &["no answer"]) => PeerCause::Silent,
            CallError::Unreachable(text) => PeerCause::Unreachable(text.clone()),
        }
    }

    /// Checks the identity `who` that replied to a call for `asked`; `None` if it is that node.
    pub(crate) fn of_wrong_identity(
        me: &Identity,
        asked: &NodeId,
        who: &Identity,
    ) -> Option<PeerCause> {
        if who.cluster != me.cluster {
            return Some(PeerCause::OtherCluster {
                cluster: who.cluster.clone(),
                node: who.node.clone(),
            });
        }
        if who.node != *asked {
            return Some(PeerCause::AnsweredBy(who.node.clone()));
        }
        // Each group has a hash of its own.
        (who.group == me.group && !same_bootstrap(me, who)).then_some(PeerCause::OtherBootstrap)
    }

    /// Returns a stable name for this outcome of contacting a peer, such as `untried`.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            PeerCause::Untried => "untried",
            PeerCause::Answers => "answers",
            PeerCause::Unresolved => "unresolved",
            PeerCause::Refused => "connection_refused",
            PeerCause::NoRoute => "no_route",
            PeerCause::Silent => "silent",
            PeerCause::Far { .. } => "too_far",
            PeerCause::Closed => "connection_closed",
            PeerCause::NoAddress => "no_address",
            PeerCause::Tls(_) => "tls",
            PeerCause::Unreachable(_) => "unreachable",
            PeerCause::Malformed(_) => "malformed_reply",
            PeerCause::AnsweredBy(_) => "answered_by_another",
            PeerCause::Means(_) => "means_another",
            PeerCause::OtherCluster { .. } => "other_cluster",
            PeerCause::OtherBootstrap => "other_bootstrap",
            PeerCause::OtherTiming(_) => "other_timing",
            PeerCause::Clock(_) => "clock_offset",
            PeerCause::NotListed => "not_listed",
            PeerCause::AbsurdTerm => "absurd_term",
            PeerCause::Refuses(reason) => reason.code(),
            PeerCause::NoSuchGroup => "no_such_group",
            PeerCause::HoldsRecord => "holds_record",
        }
    }
}

/// Whether two nodes may stem from the same bootstrap. A node without a record matches any.
pub(crate) fn same_bootstrap(a: &Identity, b: &Identity) -> bool {
    a.cluster_hash == b.cluster_hash || a.cluster_hash.0 == 0 || b.cluster_hash.0 == 0
}

impl fmt::Display for PeerCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PeerCause::Untried => f.write_str("not reached yet"),
            PeerCause::Answers => f.write_str("answers"),
            PeerCause::Unresolved => f.write_str("the name does not resolve"),
            PeerCause::Refused => f.write_str("connection refused"),
            PeerCause::NoRoute => f.write_str("there is no route to it"),
            PeerCause::Silent => f.write_str("no answer in time"),
            PeerCause::Far { round_trip, permitted } => {
                let [round_trip, permitted] = [round_trip, permitted].map(|time| time.as_millis());
                write!(f, "answers in {round_trip}ms, the timing permits {permitted}ms")
            }
            PeerCause::Closed => f.write_str("the connection was closed"),
            PeerCause::NoAddress => {
                f.write_str("is a member, but is missing from this node's peer list")
            }
            PeerCause::Tls(text) => write!(f, "TLS: {text}"),
            PeerCause::Unreachable(text) => write!(f, "cannot be reached: {text}"),
            PeerCause::Malformed(text) => {
                write!(f, "the server at that address uses another protocol: {text}")
            }
            PeerCause::AnsweredBy(other) => {
                write!(f, "that address is answered by {other} of this cluster")
            }
            PeerCause::Means(other) => {
                write!(
                    f,
                    "sends requests for {other} to this node: correct the address of {other} in its peer list"
                )
            }
            PeerCause::OtherCluster { cluster, node } => {
                write!(f, "is {node} of the cluster {cluster:?}")
            }
            PeerCause::OtherBootstrap => {
                f.write_str("belongs to another cluster with the same name")
            }
            PeerCause::OtherTiming(seen) => write!(f, "{seen}"),
            PeerCause::Clock(offset) => write!(f, "its clock is {offset}"),
            PeerCause::NotListed => f.write_str("sends requests but is not a member"),
            PeerCause::AbsurdTerm => f.write_str("sent an implausibly high term"),
            PeerCause::Refuses(reason) => write!(f, "answers: {}", reason.words()),
            PeerCause::NoSuchGroup => f.write_str(NO_SUCH_GROUP),
            PeerCause::HoldsRecord => f.write_str("belongs to the existing cluster"),
        }
    }
}

/// `b (127.0.0.1:7301): connection refused`
impl fmt::Display for PeerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.address {
            Some(address) => write!(f, "{} ({address}): {}", self.node, self.cause),
            None => write!(f, "{}: {}", self.node, self.cause),
        }
    }
}

/// `no quorum is reachable, so no leader can be elected: b: no answer in time; c: ... (12 campaigns)`
impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.words())?;
        for (at, peer) in self.peers.iter().enumerate() {
            write!(f, "{}{peer}", if at == 0 { ": " } else { "; " })?;
        }
        if self.detail.is_empty() { Ok(()) } else { write!(f, " ({})", self.detail) }
    }
}

/// The details of this node's certificate conditions; `None` where a condition does not hold.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CertificateReport {
    pub(crate) rejected: Option<String>,
    pub(crate) expiring: Option<String>,
}

/// A notification that a lasting problem, such as a lost quorum, began, still lasts, or ended.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConditionNews {
    /// The reporting node.
    pub who: Arc<Identity>,
    /// The time of the notification, on this node's clock.
    pub at: Time,
    /// The condition.
    pub condition: Condition,
    /// Whether it began, lasts, or has ended.
    pub stage: ConditionStage,
}

/// Whether a notification reports the beginning, continuation or end of a lasting problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ConditionStage {
    /// The condition is reported for the first time.
    Began,
    /// The condition was reported before, and still holds.
    Lasts,
    /// The condition has ended.
    Ended,
}

impl ConditionNews {
    /// Returns how long the condition has lasted.
    #[must_use]
    pub fn lasted(&self) -> Duration {
        self.at.since(self.condition.since)
    }
}
