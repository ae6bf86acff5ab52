//! A member's status report (leader, members, problems and remedies), and admin commands.
//!
//! An application gets the report from [`Elector::status`](crate::Elector::status). With the gRPC
//! transport, the member's port also serves it as JSON, and `hustings status ADDRESS` shows it as a
//! table:
//!
//! ```sh
//! curl http://127.0.0.1:7300/status
//! ```
//!
//! The same port accepts an [`Order`] (admin command) as an HTTP/2 `POST` to `/order`: on a
//! loopback listener, or over TLS from a client with an operator's certificate
//! ([`Tls::operators`](crate::transport::grpc::Tls::operators)). With
//! [`insecure`](crate::ElectorBuilder::insecure) anyone may read the status, and admin commands
//! need [`local_admin`](crate::ElectorBuilder::local_admin).
//!
//! Releases add fields and never remove them. A reader ignores unknown fields.

mod job_order;
pub(crate) mod job_wait;
mod jobs;
pub(crate) mod order;
mod rating;
mod requests;
mod waiting_move;
mod withheld;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use job_order::JobOrder;
pub use jobs::{
    JobLossStatus, JobOrderStatus, JobPauseStatus, JobStatus, JobSuccessStatus, OrderedRunStatus,
    OwnJobStatus,
};
pub(crate) use order::{NotDone, Order};
pub use requests::{OwnRequestsStatus, RequestsStatus};
pub use waiting_move::{AwaitedJobStatus, MoveStatus};
pub(crate) use withheld::Reader;

pub use crate::observe::code::Code;
pub use crate::observe::codes::{
    ApplicationCode, ConditionCause, JobAction, JobOutcome, JobReason, MoveCode, RequestsCode,
    WaitCode, WorkCode, Working,
};
use crate::observe::conditions::{ConditionKind, Severity};
use crate::observe::observer::DiskState;
pub use crate::observe::telemetry_status::TelemetryStatus;
pub use crate::raft::codes::Coded;
use crate::raft::event::Role;
use crate::raft::message::{FaultKind, Willingness};
use crate::raft::types::{ClusterId, GroupId, NodeId};

/// A member's report on itself and its group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// The release of this library.
    pub version: String,
    /// The cluster's name.
    pub cluster: ClusterId,
    /// The group's name.
    pub group: GroupId,
    /// The member's groups. [`Elector::status`](crate::Elector::status) lists only its own; the
    /// member's port lists all. `GET /status?group=NAME` selects a group other than the first.
    #[serde(default)]
    pub groups: Vec<GroupId>,
    /// The reporting member.
    pub node: NodeId,
    /// Its role.
    pub role: Code<Role>,
    /// Its term.
    pub term: u64,
    /// The leader that it knows.
    pub leader: Option<NodeId>,
    /// The time since this member learned of that leader, in milliseconds.
    pub leader_ms: Option<u64>,
    /// The trace id of that leader's election. Absent in JSON unless that trace is exported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub election_trace_id: Option<String>,
    /// Whether this member leads, and the leases of all former leaders have ended. `None` if its
    /// driver does not answer.
    pub exclusive: Option<bool>,
    /// The leader's advertised text:
    /// [`ElectorBuilder::advertise`](crate::ElectorBuilder::advertise).
    pub advertised: Option<String>,
    /// The interval between heartbeats that is in force, in milliseconds:
    /// [`ElectorBuilder::fastest_heartbeat`](crate::ElectorBuilder::fastest_heartbeat). `None` if
    /// its driver does not answer.
    pub heartbeat_ms: Option<u64>,
    /// The current lease grant, in milliseconds: the longest that work waits after the leader
    /// crashes.
    pub promise_ms: Option<u64>,
    /// The member's health, as a [`Health::code`](crate::Health::code).
    pub health: String,
    /// `healthy` if the member has no condition, and else `degraded`. `None` if its driver does not
    /// answer.
    #[serde(default)]
    pub verdict: Option<String>,
    /// Whether the member passes its readiness check: [`Readiness`](crate::Readiness).
    pub ready: bool,
    /// The reason why it is not ready, as a sentence.
    pub unready: Option<String>,
    /// Whether the application's work runs here.
    pub working: Code<Working>,
    /// The state of its work.
    #[serde(default)]
    pub work: Option<WorkStatus>,
    /// Whether it admits requests. Absent in JSON without a `Requests`, and until it first leads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests: Option<RequestsStatus>,
    /// The group's [jobs](crate::guide::schedules), sorted by name. Absent in JSON if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<JobStatus>,
    /// The open orders about jobs and the latest others, oldest first. Absent in JSON if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub job_orders: Vec<JobOrderStatus>,
    /// The move of its leadership that waits for the jobs. Absent in JSON if none does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_move: Option<MoveStatus>,
    /// Its [drain limit](crate::ElectorBuilder::drain_limit), in milliseconds.
    #[serde(default)]
    pub drain_limit_ms: Option<u64>,
    /// The number of log lines that its process dropped because the log was blocked or closed.
    #[serde(default)]
    pub log_lines_dropped: u64,
    /// Why its journal cannot be written. Absent in JSON while it can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal_error: Option<String>,
    /// Whether the application supplies its transport. Absent in JSON otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub custom_transport: bool,
    /// Whether an operator told it to run no work: [`Elector::drain`](crate::Elector::drain).
    #[serde(default)]
    pub drained: bool,
    /// Whether it only votes: [`ElectorBuilder::witness`](crate::ElectorBuilder::witness).
    #[serde(default)]
    pub witness: bool,
    /// The milliseconds until the first certificate of its chain expires; `None` without TLS.
    pub certificate_remaining_ms: Option<u64>,
    /// Whether its elections are exported as traces.
    #[serde(default)]
    pub telemetry: Option<TelemetryStatus>,
    /// The last known state of each member. Empty if this member's driver does not answer.
    pub members: Vec<MemberStatus>,
    /// The active conditions: ongoing problems, such as `no_quorum`.
    pub conditions: Vec<ConditionStatus>,
    /// The addresses of nodes that belong to another cluster with the same name.
    #[serde(default)]
    pub other_clusters: Vec<String>,
    /// The last elections that it has seen, the oldest first.
    pub elections: Vec<ElectionStatus>,
    /// Whether a notice stands in the place of each error text, because another user of the host
    /// has asked on a loopback port. Absent in JSON otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub texts_withheld: bool,
}

/// The last known state of one member, as seen by the reporting member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberStatus {
    /// Its name.
    pub node: NodeId,
    /// Its address for other members, or that of its admin port if that differs; `None` if unknown.
    pub address: Option<String>,
    /// Whether it votes.
    pub voter: bool,
    /// Its role; `None` if it was never heard from.
    pub role: Option<Code<Role>>,
    /// The time since it was last heard from, in milliseconds; `None` if never.
    pub heard_ms: Option<u64>,
    /// The reporting member's connection to it: `open` or `lost`. `None` for that member itself, and
    /// if the transport has reported neither.
    #[serde(default)]
    pub connection: Option<String>,
    /// Why that connection is lost. Absent in JSON otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection_error: Option<String>,
    /// The state of its disk.
    pub disk: Code<DiskState>,
    /// Whether it would grant a vote now. Only the leader knows that, of the voters in contact with
    /// it. Absent in JSON otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub can_vote: Option<bool>,
    /// The number of records by which its disk is behind; `None` if unknown.
    pub lag: Option<u64>,
    /// Whether it is willing to lead, or why not.
    pub willingness: Option<Code<Willingness>>,
    /// The application's status text ([`Elector::set_status`](crate::Elector::set_status)). A
    /// member knows its own, and the leader knows everyone's.
    pub says: Option<String>,
    /// The fault of its application, if that is on the socket of `hustings run`. This field and the
    /// next two are known like `says`, and are absent in JSON if there is nothing to report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<FaultStatus>,
    /// The jobs that it declares and its leader lacks, as a phrase such as `job backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undeclared_jobs: Option<String>,
    /// Whether its restart quarantine outlasts the present lease, and would delay a failover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub long_quarantine: bool,
}

/// A fault of a member's application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FaultStatus {
    /// The kind of fault.
    pub kind: Code<FaultKind>,
    /// The details, such as `exit status 1`.
    pub detail: String,
}

/// The state of a member's work, and its failures since the member started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WorkStatus {
    /// The work's state.
    pub state: Code<WorkCode>,
    /// The number of failures.
    pub failures: u64,
    /// The newest failure.
    pub last_failure: Option<FailureStatus>,
    /// The milliseconds since work was last killed for stopping too slowly or outlasting its lease.
    pub killed_ago_ms: Option<u64>,
    /// The milliseconds since the running work last reported progress; of several jobs, the longest
    /// time. `None` if none has reported any.
    #[serde(default)]
    pub progress_ago_ms: Option<u64>,
    /// Whether a timeout limits the work's time without progress. Absent in JSON if none does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub must_progress: bool,
    /// The command of `hustings run --standby`. Absent in JSON if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<CommandStatus>,
    /// The application's state, even on a drained member.
    #[serde(default)]
    pub application: Option<Code<ApplicationCode>>,
    /// The jobs that this member declares, by name. Absent in JSON if empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub jobs: BTreeMap<String, OwnJobStatus>,
    /// What this member has seen of its `Requests`. Absent in JSON if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests: Option<OwnRequestsStatus>,
}

/// The state of the command that `hustings run --standby` keeps running on a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CommandStatus {
    /// Whether its process runs.
    pub running: bool,
    /// The number of times that it has ended unasked since the member started.
    pub exits: u64,
    /// The newest of those exits. Its status may be 0.
    pub last_exit: Option<FailureStatus>,
}

/// A failure of a member's work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailureStatus {
    /// The kind of failure, as a [`WorkFailure::code`](crate::observer::WorkFailure::code).
    pub kind: String,
    /// The error, exit status or signal as text.
    pub message: String,
    /// The command's exit status, if it exited.
    pub exit_status: Option<i32>,
    /// The number of the signal that ended the command, if one did.
    pub signal: Option<i32>,
    /// The job whose failure it is. Absent in JSON if the whole work has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// The term under which the work ran.
    pub term: u64,
    /// The time since the failure, in milliseconds.
    pub ago_ms: u64,
}

/// An ongoing problem that a member reports, such as a lost quorum, with advice for the operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConditionStatus {
    /// The kind of problem.
    pub kind: Code<ConditionKind>,
    /// The time since it began, in milliseconds.
    pub for_ms: u64,
    /// A description of the problem, with details of each affected node.
    pub message: String,
    /// The remedies for its kind. `hustings status` prints the one that fits the group's state.
    pub advice: String,
    /// How urgent it is on this member.
    #[serde(default)]
    pub severity: Option<Code<Severity>>,
    /// Whether a rollout must wait for its end.
    #[serde(default)]
    pub blocks_rollout: Option<bool>,
    /// The jobs that it concerns. Absent in JSON if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<String>,
    /// The overdue jobs that wait for their own previous run. Absent in JSON if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked_jobs: Vec<String>,
    /// A case that has its own remedy. Absent in JSON if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Code<ConditionCause>>,
    /// The jobs whose attempts were in progress each time that the work died or fell silent. Absent
    /// in JSON if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub in_progress: Vec<String>,
    /// For blocked work that has time left: when that time ends, in RFC 3339. Absent in JSON
    /// otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// The other nodes that it names. Absent in JSON if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<NodeId>,
}

/// An election, as one member saw it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ElectionStatus {
    /// The candidate.
    pub candidate: NodeId,
    /// The term.
    pub term: u64,
    /// The time since the election began, in milliseconds.
    pub ago_ms: u64,
    /// A one-sentence summary of the outcome, then each request, and each reply with its reason.
    pub told: String,
}

impl Status {
    /// Returns the status of the member named `node`.
    #[must_use]
    pub fn member(&self, node: &NodeId) -> Option<&MemberStatus> {
        self.members.iter().find(|member| member.node == *node)
    }

    /// Serializes the status as one line of JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        // Serializing strings and numbers cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }
}
