//! Declares each report of a member: its liveness, its contact with peers, its conditions and the
//! outcomes of its work. With them, a reader can distinguish an idle member from a dead one.
//!
//! The member builds these structs. The writers and readers of journals and spans, thinning and the
//! telemetry registry all work from their declarations:
//!
//! ```text
//! /// when the member reports it
//! Name = report("span name", "journal key that identifies it", TERM_KEY) => {
//!     /// what the attribute means
//!     field: Type = "journal key" "span attribute" Form;
//!     ..field: Group;
//! }
//! ```
//!
//! The comments are the registry's texts. A field has none if its attribute is defined elsewhere:
//! by another report, or in the registry's table, which has those of groups, events and metrics,
//! and those with a closed set of values.
//!
//! Older records lack a new field, so it must be an `Option`, a list, or a `Sparse` flag. A
//! journal has durations in whole milliseconds, so round them to those: a span must agree with it.

#![allow(missing_docs, reason = "public only for `hustings-trace`, through `internal`")]

mod declaration;

use std::sync::Arc;
use std::time::Duration;

use self::declaration::Form::{Item, Nested, OrNull, Plain, Seconds, Sparse};
pub use self::declaration::{Declaration, Field, Form, Kind, Source, Value, Values};
use self::declaration::{FieldType, fields, report, reports};
use crate::raft::event::Role;
use crate::raft::message::Identity;
use crate::raft::types::{NodeId, Term, Time, TraceContext};

/// The default interval between signs of life.
///
/// A member lengthens it so that they add at most 0.3 MB an hour to a journal. That happens with
/// long names, more than five members, or several groups in one process: three groups report every
/// 15 s each. The longest interval is five minutes, reached at 60 groups.
pub const ALIVE_INTERVAL: Duration = Duration::from_secs(5);

// The journal's keys for the term. Stored journals have each of them, so a kind keeps its key.
pub const TERM: &str = "term";
pub const IN_TERM: &str = "in_term";
/// The key for new kinds: every release skips an unknown report that has it.
pub const AT_TERM: &str = "at_term";
/// The key in a line that may also summarize commits of the job table.
pub const JOBS_TERM: &str = "jobs_term";

/// A report as observers receive it, with the member's Raft state at that moment.
#[derive(Debug, Clone)]
pub struct MemberReport {
    /// The time of the report, on the member's clock.
    pub at: Time,
    pub who: Arc<Identity>,
    pub term: Term,
    pub role: Role,
    pub leader: Option<NodeId>,
    pub voted_for: Option<NodeId>,
    /// The span that caused the report, such as that of an order's sender. Usually invalid.
    pub trigger: TraceContext,
    pub content: Report,
}

fields! {
    /// The time since a run of the work first and last showed progress, and since a socket's holder
    /// got or last renewed its lease.
    #[derive(Copy, Default)]
    Progress {
        first_ago: Option<Duration> = "ago_ms" "raft.work.first_progress.age" Item(0);
        last_ago: Option<Duration> = "ago_ms" "raft.work.last_progress.age" Item(1);
        renewed_ago: Option<Duration> = "ago_ms" "raft.work.renewal.age" Item(2);
    }

    /// The way in which work or a command failed.
    Failure {
        code: Option<String> = "failure" "raft.work.failure" Plain;
        exit_status: Option<i32> = "exit_status" "raft.work.exit_status" Plain;
        signal: Option<i32> = "signal" "raft.work.signal" Plain;
        text: String = "text" "raft.work.error" Plain;
        has_died: Option<bool> = "died" "raft.work.died" Plain;
    }
}

reports! {
    /// a liveness report: at startup, one second after the leader or a peer's reachability changes,
    /// and every 5 s; less often with several groups
    Alive = report("raft.alive", "alive", TERM) => {
        /// whether the node leads and holds the exclusive lease
        is_exclusive: Option<bool> = "exclusive" "raft.alive.exclusive" Plain;
        is_working: Option<bool> = "working" "raft.work.running" Plain;
        idle: Option<String> = "idle" "raft.work.idle" Plain;
        /// the next `raft.alive` is due within this time
        interval: Option<Duration> = "interval_s" "raft.alive.interval" Seconds;
        election_timeout: Duration = "timeout_ms" "raft.timeout.min" Plain;
        stall: Duration = "stall_ms" "raft.driver.lag" Plain;
        /// the other members, as `b=140 c=silent d=non_voter,ok e`: the round-trip time in
        /// microseconds, `ok` if unmeasured, or why the peer is lost; only the name if nothing is
        /// known
        peers: Vec<String> = "peers" "raft.peers" Plain;
        /// the codes of the active conditions, separated by spaces
        conditions: Vec<String> = "conditions" "raft.conditions" Sparse;
        /// those of `raft.conditions` that the member has lowered to a ticket that blocks no rollout
        minor_conditions: Vec<String> = "minor" "raft.conditions.minor" Sparse;
        /// on a leader: the voters in contact that would grant no vote, separated by spaces
        cannot_vote: Vec<String> = "cannot_vote" "raft.members.cannot_vote" Sparse;
        /// why the member's journal cannot be written
        journal_error: Option<String> = "journal_error" "raft.journal.error" Plain;
        /// present if the application supplies the transport
        has_custom_transport: Option<bool> = "custom_transport" "raft.transport.custom" Plain;
        /// the member's release and main settings, as `release=X.Y.Z priority=100`; only in the first
        /// report of a process
        settings: Vec<String> = "settings" "raft.settings" Sparse;
        /// whether the group has a job table, and the member's application runs and declares no job
        declares_no_job: bool = "no_jobs" "raft.jobs.none_declared" Sparse;
        /// the number of continuous jobs that run; absent if none does
        continuous_jobs: Option<u64> = "continuous" "raft.jobs.continuous" Plain;
        requests: Option<String> = "requests" "raft.requests.state" Plain;
        check_error: Option<String> = "check_error" "raft.requests.error" Plain;
        ..progress: Progress;
    }

    /// a follower or a voter is unreachable, or silent for an election timeout; repeated when the
    /// cause changes
    PeerLost = report("raft.peer.lost", "peer_lost", TERM) => {
        peer: String = "peer_lost" "raft.peer.id" Plain;
        /// why the peer is lost: `silent`, `connection_refused`, `tls` and others
        cause: String = "cause" "raft.peer.cause" Plain;
        /// time since the peer was last heard; absent if this process never heard it
        silent_for: Option<Duration> = "silent_ms" "raft.peer.silence" OrNull;
        /// the error in words, if it says more than the cause
        error: Option<String> = "error" "raft.peer.error" Plain;
    }

    /// a lost peer answers again
    PeerRegained = report("raft.peer.regained", "peer_regained", TERM) => {
        peer: String = "peer_regained" "raft.peer.id" Plain;
    }

    /// a condition began, changed or ended
    Condition = report("raft.condition", "condition", TERM) => {
        kind: String = "condition" "raft.condition.kind" Plain;
        /// `false` if the condition ended
        holds: bool = "holds" "raft.condition.holds" Plain;
        peers: Vec<String> = "peers" "raft.peers" Plain;
        /// the condition's message, with addresses
        text: String = "text" "raft.condition.text" Plain;
        severity: Option<String> = "severity" "raft.condition.severity" Plain;
        blocks_rollout: bool = "blocks_rollout" "raft.condition.blocks_rollout" Sparse;
        /// the time since the condition began; for `work_silent`, since the last progress
        lasted: Option<Duration> = "lasted_ms" "raft.condition.duration" Plain;
        /// a case with its own remedy: `replaced_disk`, `follower_disk`, `expired`, `socket_lost`,
        /// `finished`, `standby`, `died`, `blocked` or `recovered`
        cause: Option<String> = "cause" "raft.condition.cause" Plain;
        /// the jobs that the condition concerns, separated by spaces
        jobs: Vec<String> = "jobs" "raft.condition.jobs" Sparse;
        /// the overdue jobs that wait for their own previous run
        blocked_jobs: Vec<String> = "blocked_jobs" "raft.condition.blocked_jobs" Sparse;
        /// the jobs whose attempts were in progress each time that the work died or fell silent
        in_progress: Vec<String> = "in_progress" "raft.condition.in_progress" Sparse;
        /// for blocked work that has time left: when that time ends, in RFC 3339
        until: Option<String> = "until" "raft.condition.until" Plain;
        /// the broken links between followers, as `b=c` if `b` does not reach `c`
        links: Vec<String> = "links" "raft.condition.links" Sparse;
        /// the milliseconds by which the peers' wall clocks are ahead, as `b=2000 c=-90`
        clocks_ahead_ms: Vec<String> = "clocks_ms" "raft.condition.clocks" Sparse;
    }

    /// work was ended by force: `while_leader` dropped it, or `hustings run` killed the command;
    /// always has an error status
    WorkDropped = report("raft.work.dropped", "work_dropped", TERM).error("work_dropped") => {
        cause: String = "work_dropped" "raft.work.drop_cause" Plain;
        term: u64 = "work_term" "raft.term.work" Plain;
        /// the time that work has to finish after it is asked to stop
        drain_limit: Duration = "drain_limit_ms" "raft.work.drain_limit" Plain;
    }

    /// work ended by itself, without an error
    WorkFinished = report("raft.work.finished", "work", IN_TERM).tagged("finished") => {
        term: u64 = "work_term" "raft.term.work" Plain;
        /// how long the work ran
        ran: Duration = "ran_ms" "raft.work.duration" Plain;
        ..progress: Progress;
    }

    /// work failed, or was stopped because it stalled; always has an error status
    WorkFailed = report("raft.work.failed", "work", IN_TERM).tagged("failed").error("work_failed") => {
        term: u64 = "work_term" "raft.term.work" Plain;
        ran: Duration = "ran_ms" "raft.work.duration" Plain;
        ..failure: Failure;
        ..progress: Progress;
    }

    /// an attempt of a job failed, timed out or was interrupted, or a new leader found it without an
    /// outcome
    JobAttempt = report("raft.job.failed", "job", JOBS_TERM) => {
        /// the name of the job
        job: String = "job" "raft.job.name" Plain;
        /// the run's due time in RFC 3339; absent for a continuous job
        due: Option<String> = "due" "raft.job.due" Plain;
        /// the number of the attempt, from 1
        attempt: u64 = "attempt" "raft.job.attempt" Plain;
        outcome: String = "outcome" "raft.job.outcome" Plain;
        ran: Option<Duration> = "ran_ms" "raft.work.duration" Plain;
        error: Option<String> = "error" "raft.work.error" Plain;
        /// whether the run gave up after this attempt
        gave_up: bool = "gave_up" "raft.job.gave_up" Sparse;
        /// the number of due times that were missed just before this one; absent if none were
        missed: Option<u64> = "missed" "raft.job.missed_before" Plain;
        reason: Option<String> = "reason" "raft.job.reason" Plain;
        /// whether the attempt returned without an error after it was cancelled
        late: bool = "late" "raft.job.late" Sparse;
        order: Option<String> = "order" "raft.job.order.id" Plain;
        /// whether the failure is the death of a process, as opposed to an error that it reported
        has_died: Option<bool> = "died" "raft.work.died" Plain;
        silent_for: Option<Duration> = "silent_ms" "raft.work.silence" Plain;
    }

    /// a run ended without success, or due times passed without a run
    JobLost = report("raft.job.lost", "job_lost", AT_TERM) => {
        job: String = "job_lost" "raft.job.name" Plain;
        /// the first lost due time; `raft.job.due` is the last
        first: String = "first" "raft.job.loss.first" Plain;
        due: String = "due" "raft.job.due" Plain;
        count: u64 = "count" "raft.job.loss.count" Plain;
        reason: String = "reason" "raft.job.reason" Plain;
        /// whether the last attempt may have done all its work
        uncertain: bool = "uncertain" "raft.job.loss.uncertain" Plain;
        error: Option<String> = "error" "raft.work.error" OrNull;
    }

    /// a job has waited for a second for something other than its due time, or that wait has ended
    JobWaiting = report("raft.job.waiting", "job_waiting", AT_TERM) => {
        job: String = "job_waiting" "raft.job.name" Plain;
        /// what the job waits for, such as `due_time`, `backoff` or `clock`; `nothing` once it runs
        waits_for: String = "waits_for" "raft.job.waits_for" Plain;
        /// the end of the wait in RFC 3339, if the scheduler knows it
        until: Option<String> = "until_time" "raft.job.waits_until" Plain;
    }

    /// a new leader's schedule for a job differs from that in the job table
    JobDeclared = report("raft.job.declared", "job_declared", AT_TERM) => {
        job: String = "job_declared" "raft.job.name" Plain;
        /// the job's schedule, or `continuous`; absent if this leader lacks the job
        schedule: Option<String> = "schedule" "raft.job.declared.schedule" Plain;
        /// the schedule under the leader before; absent if the job is new
        before: Option<String> = "before" "raft.job.declared.previous" Plain;
    }

    /// a leader with a `Requests` begins or ceases to admit requests, or has another reason to admit
    /// none; not repeated while its health check flaps
    Requests = report("raft.requests.changed", "admission", AT_TERM) => {
        /// `admitted`, or why the leader admits no requests: `starting`, `setting_up`,
        /// `check_failing`, `check_flapping`, `stopping`, `paused` or `ended`
        state: String = "admission" "raft.requests.state" Plain;
        term: u64 = "work_term" "raft.term.work" Plain;
        /// the error of a health check that fails or flaps
        error: Option<String> = "error" "raft.requests.error" Plain;
    }

    /// the leader committed an operator's order about a job
    JobOrdered = report("raft.job.ordered", "job_order", AT_TERM).linked(&["triggered_by"]) => {
        /// the id of an operator's order, or of the one that started the run
        id: String = "id" "raft.job.order.id" Nested;
        job: String = "job" "raft.job.name" Nested;
        action: String = "action" "raft.job.order.action" Nested;
        /// the operator who gave the order
        by: String = "by" "raft.job.order.by" Nested;
        at: Option<String> = "at" "" Nested;
        due: Option<String> = "due" "raft.job.due" Nested;
        result: Option<String> = "result" "" Nested;
        error: Option<String> = "error" "" Nested;
    }

    /// work has shown no progress within the `work_timeout`, or a socket's holder has let its lease
    /// run out
    WorkStalled = report("raft.work.stalled", "work", IN_TERM).tagged("stalled") => {
        term: u64 = "work_term" "raft.term.work" Plain;
        /// the time since the work last showed progress
        silent_for: Duration = "silent_ms" "raft.work.silence" Plain;
        ..progress: Progress;
    }

    /// stalled work shows progress again
    WorkResumed = report("raft.work.resumed", "work", IN_TERM).tagged("resumed") => {
        term: u64 = "work_term" "raft.term.work" Plain;
        silent_for: Duration = "silent_ms" "raft.work.silence" Plain;
        ..progress: Progress;
    }

    /// the command of `hustings run --standby` started
    CommandStarted = report("raft.command.started", "command", AT_TERM).tagged("started") => {}

    /// the command of `hustings run --standby` ended unasked, or could not be started
    CommandExited = report("raft.command.exited", "command", AT_TERM).tagged("exited") => {
        ran: Option<Duration> = "ran_ms" "raft.work.duration" Plain;
        ..exit: Failure;
    }

    /// `hustings run` killed a client whose cancelled work had not ended after its own time; always
    /// has an error status
    HolderKilled = report("raft.holder.killed", "holder_killed", AT_TERM).error("holder_killed") => {
        /// the id of the killed process
        pid: i32 = "holder_killed" "raft.holder.pid" Plain;
        term: u64 = "work_term" "raft.term.work" Plain;
        /// the jobs whose attempts had not been seen to end, separated by spaces; absent for plain
        /// work, and if no attempt was in progress
        jobs: Vec<String> = "jobs" "raft.holder.jobs" Sparse;
        /// the number of its descendants that were killed with it
        descendants: u64 = "descendants" "raft.holder.descendants" Plain;
    }

    /// the leader found a stored attempt of a task's step that has no outcome
    StepLost = report("raft.step.lost", "step_lost", AT_TERM) => {
        /// the name of the step
        step: String = "step_lost" "raft.step.name" Plain;
        /// the id of the task
        task: String = "task" "raft.step.task" Plain;
        /// the number of the lost attempt, from 1
        attempt: u64 = "attempt" "raft.step.attempt" Plain;
        /// whether the step has used up its attempts
        gave_up: bool = "gave_up" "raft.step.gave_up" Plain;
    }

    /// a leader gives up leadership that it could have kept
    Handover = report("raft.handover", "handover", IN_TERM) => {
        reason: String = "handover" "raft.handover.reason" Plain;
    }

    /// a follower learns why its leader gave up leadership
    HandoverReceived = report("raft.handover.received", "handover_from", IN_TERM) => {
        from: String = "handover_from" "raft.peer.id" Plain;
        reason: String = "reason" "raft.handover.reason" Plain;
        has_stalled: Option<bool> = "stalled" "" Plain;
        failure: Option<String> = "" "raft.work.failure" Plain;
    }

    /// the member begins to stop
    Stopping = report("raft.member.stopping", "stopping", AT_TERM) => {
        /// why the member stops: `signal`, `shutdown`, `dropped`, `work_ended`, `work_failed`,
        /// `removed`, `duplicate_node` or `error`
        reason: String = "stopping" "raft.stop.reason" Plain;
        /// the signal or the error, as text
        detail: Option<String> = "text" "raft.stop.detail" Plain;
    }

    /// the member could not start; its incarnation and its term are 0
    StartFailed = report("raft.member.start_failed", "start_failed", AT_TERM) => {
        /// what kept the member from starting: `transport`, `storage`, `certificate`, `settings`, or
        /// another `error`
        reason: String = "start_failed" "raft.start.reason" Plain;
        /// the error of the start, with its remedy
        error: String = "text" "raft.start.error" Plain;
    }
}
