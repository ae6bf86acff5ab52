//! Defines the zero-length spans that report a member's liveness, peers, conditions (lasting
//! problems), handovers and work (the application code that runs only on the leader).
//!
//! These are only declarations: `telemetry/spans/reports.rs` emits the spans. The exception is
//! `raft.job`, which has a duration and comes from `telemetry/job_span.rs`. The arguments of `span`
//! are the name, the kind, the parent (empty for a root), when it is emitted, its attributes and
//! its link types.

use super::span;
use crate::telemetry::registry::Kind::Internal;
use crate::telemetry::registry::Span;

pub(super) const ALIVE: Span = span(
    "raft.alive",
    Internal,
    "",
    "a liveness report: at startup, one second after the leader or a peer's reachability changes, \
     and every 5 s; less often with several groups",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.alive.interval",
        "raft.alive.exclusive",
        "raft.work.running",
        "raft.work.idle",
        "raft.transport.custom",
        "raft.work.first_progress.age",
        "raft.work.last_progress.age",
        "raft.work.renewal.age",
        "raft.peers",
        "raft.timeout.min",
        "raft.driver.lag",
        "raft.conditions",
    ],
    &[],
);

pub(super) const PEER_LOST: Span = span(
    "raft.peer.lost",
    Internal,
    "",
    "a follower or a voter is unreachable, or silent for an election timeout; repeated when the \
     cause changes",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.peer.id",
        "raft.peer.cause",
        "raft.peer.silence",
    ],
    &[],
);

pub(super) const PEER_REGAINED: Span = span(
    "raft.peer.regained",
    Internal,
    "",
    "a lost peer answers again",
    &["raft.election.id", "raft.role", "raft.leader.id", "raft.peer.id"],
    &[],
);

pub(super) const CONDITION: Span = span(
    "raft.condition",
    Internal,
    "",
    "a condition began, changed or ended",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.condition.kind",
        "raft.condition.holds",
        "raft.condition.text",
        "raft.peers",
    ],
    &[],
);

pub(super) const WORK_DROPPED: Span = span(
    "raft.work.dropped",
    Internal,
    "",
    "work was ended by force: `while_leader` dropped it, or `hustings run` killed the command; \
     always has an error status",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.term.work",
        "raft.work.drop_cause",
        "raft.work.drain_limit",
        "error.type",
    ],
    &[],
);

pub(super) const WORK_FINISHED: Span = span(
    "raft.work.finished",
    Internal,
    "",
    "work ended by itself, without an error",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.term.work",
        "raft.work.duration",
        "raft.work.first_progress.age",
        "raft.work.last_progress.age",
        "raft.work.renewal.age",
    ],
    &[],
);

pub(super) const WORK_FAILED: Span = span(
    "raft.work.failed",
    Internal,
    "",
    "work failed, or was stopped because it stalled; always has an error status",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.term.work",
        "raft.work.duration",
        "raft.work.first_progress.age",
        "raft.work.last_progress.age",
        "raft.work.renewal.age",
        "raft.work.failure",
        "raft.work.error",
        "raft.work.exit_status",
        "raft.work.signal",
        "error.type",
    ],
    &[],
);

pub(super) const COMMAND_STARTED: Span = span(
    "raft.command.started",
    Internal,
    "",
    "the command of `hustings run --standby` started",
    &["raft.election.id", "raft.role", "raft.leader.id"],
    &[],
);

pub(super) const COMMAND_EXITED: Span = span(
    "raft.command.exited",
    Internal,
    "",
    "the command of `hustings run --standby` ended unasked, or could not be started",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.work.duration",
        "raft.work.failure",
        "raft.work.error",
        "raft.work.exit_status",
        "raft.work.signal",
    ],
    &[],
);

const PROGRESS: &[&str] = &[
    "raft.election.id",
    "raft.role",
    "raft.leader.id",
    "raft.term.work",
    "raft.work.silence",
    "raft.work.first_progress.age",
    "raft.work.last_progress.age",
    "raft.work.renewal.age",
];

pub(super) const JOB_FAILED: Span = span(
    "raft.job.failed",
    Internal,
    "",
    "an attempt of a job failed, timed out or was interrupted, or a new leader found it without an \
     outcome",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.job.name",
        "raft.job.due",
        "raft.job.attempt",
        "raft.job.outcome",
        "raft.job.gave_up",
        "raft.job.reason",
        "raft.job.late",
        "raft.job.order.id",
        "raft.work.duration",
        "raft.work.error",
    ],
    &[],
);

pub(super) const JOB_LOST: Span = span(
    "raft.job.lost",
    Internal,
    "",
    "a run ended without success, or due times passed without a run",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.job.name",
        "raft.job.due",
        "raft.job.reason",
        "raft.job.loss.first",
        "raft.job.loss.count",
        "raft.job.loss.uncertain",
        "raft.work.error",
    ],
    &[],
);

pub(super) const JOB_ORDERED: Span = span(
    "raft.job.ordered",
    Internal,
    "",
    "the leader committed an operator's order about a job",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.job.name",
        "raft.job.due",
        "raft.job.order.id",
        "raft.job.order.action",
        "raft.job.order.by",
    ],
    &["triggered_by"],
);

pub(super) const WORK_STALLED: Span = span(
    "raft.work.stalled",
    Internal,
    "",
    "work has shown no progress within the `work_timeout`, or a socket's holder has let its lease run out",
    PROGRESS,
    &[],
);

pub(super) const WORK_RESUMED: Span =
    span("raft.work.resumed", Internal, "", "stalled work shows progress again", PROGRESS, &[]);

pub(super) const HANDOVER: Span = span(
    "raft.handover",
    Internal,
    "",
    "a leader gives up leadership that it could have kept",
    &["raft.election.id", "raft.role", "raft.leader.id", "raft.handover.reason"],
    &[],
);

pub(super) const HANDOVER_RECEIVED: Span = span(
    "raft.handover.received",
    Internal,
    "",
    "a follower learns why its leader gave up leadership",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.peer.id",
        "raft.handover.reason",
        "raft.work.failure",
    ],
    &[],
);

pub(super) const JOB: Span = span(
    "raft.job",
    Internal,
    "",
    "one attempt of a job, and the parent of the job's own spans; it carries its links itself, \
     and has no `raft.event.sequence`",
    &[
        "raft.election.id",
        "raft.fence",
        "raft.job.name",
        "raft.job.due",
        "raft.job.attempt",
        "raft.job.outcome",
        "raft.job.gave_up",
        "raft.job.reason",
        "raft.job.late",
        "raft.job.order.id",
        "error.type",
    ],
    &["authorized_by", "previous_attempt"],
);

pub(super) const STEP_LOST: Span = span(
    "raft.step.lost",
    Internal,
    "",
    "the leader found a stored attempt of a task's step that has no outcome",
    &[
        "raft.election.id",
        "raft.role",
        "raft.leader.id",
        "raft.step.task",
        "raft.step.name",
        "raft.step.attempt",
        "raft.step.gave_up",
    ],
    &[],
);
