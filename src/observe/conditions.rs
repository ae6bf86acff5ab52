//! Conditions: lasting problems, such as a lost quorum. Each is logged at once, again while it
//! lasts, and when it ends.
//!
//! [The manual](crate::guide::conditions) has the meaning, the severity and the remedy of each.
//!
//! The message of a condition of jobs names up to five jobs. While those stay the same, its due
//! times are updated at most every ten minutes.

mod remedies;
pub(crate) mod table;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::observe::clock_offset::ClockOffset;
use crate::observe::codes::ConditionCause;
use crate::observe::job_table::WallTime;
use crate::raft::config::Timing;
use crate::raft::message::{CallError, Identity, Reason};
use crate::raft::types::{ClusterId, Millis, NodeId, Time};
pub use table::{ConditionKind, Severity};
use table::{
    FOLLOWER_DISK_ADVICE, FOLLOWER_DISK_WORDS, REQUESTS_ADVICE, REQUESTS_JOB,
    SECOND_PROCESS_ADVICE, SECOND_PROCESS_WORDS,
};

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
    /// How urgent it is on this member: at most [`ConditionKind::severity`].
    pub severity: Severity,
    /// Whether a rollout must wait for its end: at most [`ConditionKind::blocks_rollout`].
    pub blocks_rollout: bool,
    /// The jobs that it concerns.
    pub jobs: Vec<String>,
    /// The overdue jobs that wait for their own previous run.
    pub blocked_jobs: Vec<String>,
    /// The jobs whose attempts were in progress when the work died or fell silent.
    pub(crate) in_progress: Vec<String>,
    pub(crate) cause: Option<ConditionCause>,
    /// For blocked work that has time left: when that time ends.
    pub(crate) until: Option<WallTime>,
    /// The broken links that it concerns, each from a follower to the one that it cannot reach.
    pub(crate) links: Vec<(NodeId, NodeId)>,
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

    /// Whether its text says more than its [code](PeerCause::code).
    pub(crate) fn has_details(&self) -> bool {
        use PeerCause::{AnsweredBy, Far, Malformed, OtherCluster, Tls, Unreachable};
        matches!(
            self,
            Far { .. }
                | Tls(_)
                | Unreachable(_)
                | Malformed(_)
                | AnsweredBy(_)
                | OtherCluster { .. }
        )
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

impl Condition {
    /// The words of its kind, unless its cause or a lower severity stands for another case.
    pub(crate) fn words(&self) -> &'static str {
        match (self.kind, self.severity) {
            (ConditionKind::NoLeader, Severity::Ticket) => {
                "the group has a leader, but the link between it and this node is broken"
            }
            (ConditionKind::WorkStuck, Severity::Ticket) => {
                "work does not respond, but has time left"
            }
            (ConditionKind::WorkStalled, Severity::Ticket) => {
                "the application is frozen or its event loop is blocked, but its work has time left"
            }
            _ if self.is_of_second_process() => SECOND_PROCESS_WORDS,
            _ if self.is_of_follower_disks() => FOLLOWER_DISK_WORDS,
            _ => self.kind.words(),
        }
    }

    /// The advice of its kind, unless its cause has another.
    pub(crate) fn advice(&self) -> String {
        if self.is_of_second_process() {
            SECOND_PROCESS_ADVICE.to_owned()
        } else if self.is_of_follower_disks() {
            FOLLOWER_DISK_ADVICE.to_owned()
        } else if self.kind == ConditionKind::JobFailing && self.jobs == [REQUESTS_JOB] {
            REQUESTS_ADVICE.to_owned()
        } else {
            self.kind.advice()
        }
    }

    fn is_of_second_process(&self) -> bool {
        self.is_of_follower_disks() && !self.blocks_rollout
    }

    fn is_of_follower_disks(&self) -> bool {
        self.cause == Some(ConditionCause::FollowerDisk)
    }
}

/// `no quorum is reachable, so no leader can be elected: b: no answer in time; c: ... (12 campaigns)`
impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.words())?;
        for (at, peer) in self.peers.iter().enumerate() {
            f.write_str(if at == 0 { ": " } else { "; " })?;
            if self.is_of_follower_disks() || self.kind == ConditionKind::ReplicationStalled {
                write!(f, "{}", peer.node)?;
            } else {
                write!(f, "{peer}")?;
            }
        }
        if self.detail.is_empty() { Ok(()) } else { write!(f, " ({})", self.detail) }
    }
}

/// The details of this node's certificate conditions; `None` where a condition does not hold.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CertificateReport {
    pub(crate) rejected: Option<String>,
    pub(crate) expiring: Option<String>,
    pub(crate) has_expired: bool,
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
