//! Member reports: liveness, peer contact, conditions and the outcomes of work. Journals and spans
//! record them, so that a reader can distinguish an idle member from a dead one.

use std::fmt::Write;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::observe::conditions::{Condition, ConditionKind, PeerCause, PeerState};
use crate::observe::gauges::WorkFailure;
use crate::observe::job_table::WallTime;
use crate::observe::observer::HandoverReason;
use crate::observe::reports::progress::Progress;
use crate::observe::reports::{self, ALIVE_INTERVAL, Report};
use crate::observe::status::{JobLossStatus, JobOrderStatus};
use crate::raft::event::Role;
use crate::raft::message::Identity;
use crate::raft::types::{NodeId, Term, Time, TraceContext, whole_millis};

/// A member's report of its liveness, peers, problems or work, with its Raft state at that moment.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberReport {
    /// The time of the report, on the member's clock.
    pub at: Time,
    /// The reporting member.
    pub who: Arc<Identity>,
    /// Its term.
    pub term: Term,
    /// Its role.
    pub role: Role,
    /// The leader that it knows.
    pub leader: Option<NodeId>,
    /// Its vote in the term.
    pub voted_for: Option<NodeId>,
    /// The content of the report.
    pub kind: ReportKind,
}

/// The content of a member's report.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReportKind {
    /// The driver's loop runs. A stalled or dead driver sends none.
    Alive(SignOfLife),
    /// A peer has not answered for the configured election timeout, or cannot be called. A leader
    /// reports its followers, and a member without a leader reports the voters. Repeated when the
    /// cause changes: after a burst of ten for one peer, at most every ten seconds.
    #[non_exhaustive]
    PeerLost {
        /// The peer.
        peer: NodeId,
        /// The outcome of the newest attempt.
        cause: PeerCause,
        /// The time since the last contact; `None` if this process has had none.
        silent_for: Option<Duration>,
    },
    /// Contact with a lost peer has resumed.
    #[non_exhaustive]
    PeerRegained {
        /// The peer.
        peer: NodeId,
    },
    /// A condition began, changed or ended. A change is reported with the next liveness report.
    #[non_exhaustive]
    Condition {
        /// The condition.
        condition: Condition,
        /// `false` if it ended.
        holds: bool,
    },
    /// Work was ended by force: `while_leader` dropped it, or `hustings run` killed the command.
    #[non_exhaustive]
    WorkDropped {
        /// The term under which the work began.
        work_term: Term,
        /// `drain_limit` if it was asked to stop and ran out of time, or else `lease_lost`.
        cause: &'static str,
        /// The time that work is given to finish after it is asked to stop, in whole milliseconds.
        drain_limit: Duration,
    },
    /// Work finished or failed. Work that stops because it was asked to has no such report.
    #[non_exhaustive]
    WorkOutcome {
        /// The term under which the work began.
        work_term: Term,
        /// The duration of the run, in whole milliseconds.
        ran: Duration,
        /// `None` if it finished.
        failure: Option<WorkFailure>,
        #[doc(hidden)]
        progress: Progress,
    },
    /// Work has shown no progress within the `work_timeout`, or shows progress again. Also a
    /// socket's holder that has let its lease run out, or renews it again.
    #[non_exhaustive]
    WorkStalled {
        /// The term under which the work began.
        work_term: Term,
        /// The time since its last progress, in whole milliseconds.
        silent_for: Duration,
        /// `false` if it shows progress again.
        holds: bool,
        #[doc(hidden)]
        progress: Progress,
    },
    /// The leader gives up leadership, and asks its work to stop. This cannot be called off.
    #[non_exhaustive]
    Handover {
        /// The reason.
        reason: HandoverReason,
    },
    /// This member's leader has given up leadership, and has sent the reason. Only the built-in
    /// transports carry it.
    #[non_exhaustive]
    HandoverReceived {
        /// The former leader.
        from: NodeId,
        /// The reason.
        reason: HandoverReason,
        /// Whether the failure of its work was a stall.
        has_stalled: bool,
    },
    /// An attempt of a job has ended, or a new leader has found one without an outcome.
    JobAttempt(Box<JobAttempt>),
    /// The command of `hustings run --standby` has started.
    #[non_exhaustive]
    CommandStarted,
    /// The command of `hustings run --standby` has ended unasked, or could not be started.
    #[non_exhaustive]
    CommandExited {
        /// The duration of the run, in whole milliseconds.
        ran: Duration,
        /// The exit status, which may be 0, or the signal or error.
        exit: WorkFailure,
    },
    /// The leader has found a stored attempt of a task's step that has no outcome.
    #[non_exhaustive]
    StepLost {
        /// The task's id.
        task: String,
        /// The step's name.
        step: String,
        /// The attempt's number, from 1.
        attempt: u32,
        /// Whether the step has used up its attempts.
        gave_up: bool,
    },
    /// A run has ended without success, or due times have passed without a run.
    #[non_exhaustive]
    JobLost {
        /// The job's name.
        job: String,
        /// The due times, and the reason.
        loss: Box<JobLossStatus>,
    },
    /// A new leader's schedule for a job differs from that in the job table.
    #[non_exhaustive]
    JobDeclared {
        /// The job's name.
        job: String,
        /// Its schedule, or `continuous`; `None` if this leader lacks the job.
        schedule: Option<String>,
        /// The same for the leader before.
        before: Option<String>,
    },
    /// A job has waited for a second for something other than its due time, or that wait has ended.
    #[non_exhaustive]
    JobWaiting {
        /// The job's name.
        job: String,
        /// A code of [`JobStatus::waits_for`](crate::status::JobStatus::waits_for), or `nothing`.
        waits_for: &'static str,
        /// The end of the wait, if the scheduler knows it.
        until: Option<SystemTime>,
    },
    /// A leader with a [`Requests`](crate::guide::service#answer-requests-on-the-leader) has begun
    /// or ceased to admit requests, or has another reason to admit none.
    #[non_exhaustive]
    Requests {
        /// The term of its leadership.
        work_term: Term,
        /// A code of [`RequestsStatus::state`](crate::status::RequestsStatus::state). The
        /// changes of a check that flaps are not reported.
        state: &'static str,
        /// The error of a check that fails or flaps.
        error: Option<String>,
    },
    /// The leader has committed an operator's order about a job.
    #[non_exhaustive]
    JobOrdered {
        /// The order.
        order: Box<JobOrderStatus>,
        /// The span of its sender.
        context: TraceContext,
    },
    /// The member begins to stop. Its work may still have to end.
    #[non_exhaustive]
    Stopping {
        /// A [code](crate::guide::formats#stops-and-failed-starts), such as `signal` or `removed`.
        reason: &'static str,
        /// The signal or the error, as text.
        detail: Option<String>,
    },
    /// The member could not start. Only its built-in journal and its telemetry get this report.
    #[non_exhaustive]
    StartFailed {
        /// A [code](crate::guide::formats#stops-and-failed-starts), such as `storage`.
        reason: &'static str,
        /// The error, with its remedy.
        error: String,
    },
}

/// The outcome of one attempt of a job. It is reported before it is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobAttempt {
    /// The job's name.
    pub job: String,
    /// The run's due time; `None` for a continuous job.
    pub due: Option<SystemTime>,
    /// The attempt's number, from 1.
    pub attempt: u32,
    /// `succeeded`, `failed`, `timed_out`, `interrupted`, `stopped` or `unknown`.
    pub outcome: &'static str,
    /// The text of the job's last failure.
    pub error: Option<String>,
    /// Whether the run has used up its attempts.
    pub gave_up: bool,
    /// The number of due times that were missed just before this one.
    pub missed: u64,
    /// The attempt's duration; `None` if it was an earlier leader's.
    pub ran: Option<Duration>,
    /// Why it ended, as in [`JobStatus::reason`](crate::status::JobStatus::reason).
    pub reason: &'static str,
    /// Whether it returned without an error after it was cancelled.
    pub late: bool,
    /// The id of the operator's order that started its run.
    pub order: Option<String>,
    /// Whether it failed because its process died.
    pub(crate) has_died: bool,
    /// The time for which it had shown no progress, if that is why it timed out.
    pub(crate) silent_for: Option<Duration>,
}

/// A liveness report that a member gives its observers: at its start, about a second after its
/// leader or its contact with a peer has changed, and otherwise every five seconds.
///
/// The interval is lengthened so that these reports add at most 0.3 MB an hour to a journal. That
/// happens with long names, more than five members, or several groups in one process: three groups
/// report every 15 s each. The longest interval is five minutes, reached at 60 groups.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SignOfLife {
    /// The time within which the next report is due, in whole seconds.
    pub interval: Duration,
    /// Whether the member leads and holds the exclusive lease.
    pub is_exclusive: bool,
    /// Whether work runs under its leadership.
    pub is_working: bool,
    /// The reason why it would run no work as leader: `drained`, `witness` or `finished`.
    pub(crate) idle: Option<&'static str>,
    /// The other voters, and the members without a vote if it leads. A follower's leader is first.
    pub peers: Vec<PeerContact>,
    /// The smallest election timeout in force: whole milliseconds.
    pub election_timeout: Duration,
    /// The longest delay of its timers since the previous report, in whole milliseconds.
    pub stall: Duration,
    /// The conditions that hold.
    pub conditions: Vec<ConditionKind>,
    /// Those of them that are less serious here than the table of conditions says.
    pub(crate) minor_conditions: Vec<ConditionKind>,
    pub(crate) progress: Progress,
    /// The number of continuous jobs that run.
    pub(crate) continuous_jobs: usize,
    /// The state and the error of [`ReportKind::Requests`], on a leader that serves requests.
    pub(crate) requests: Option<(&'static str, Option<String>)>,
    pub(crate) has_custom_transport: bool,
    /// The release and the settings, as `name=value`. Only the first report has them.
    pub(crate) settings: Vec<String>,
}

/// The state of a member's contact with a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerContact {
    /// The other member.
    pub node: NodeId,
    /// Whether it votes.
    pub votes: bool,
    /// [`PeerCause::Answers`] if they are in contact, [`PeerCause::Untried`] if nothing is known, as
    /// between two followers, and otherwise why it is lost.
    pub cause: PeerCause,
    /// The median round trip since the previous report, without the peer's processing time, in
    /// whole microseconds.
    pub round_trip: Option<Duration>,
}

/// The place where a report is recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// It omits default values, because reports are all that an idle member writes.
    Journal,
    Span,
}

impl MemberReport {
    /// Converts the content to the form that `src/observe/reports.rs` declares.
    #[allow(clippy::too_many_lines, reason = "a table")]
    pub(crate) fn recorded(&self, target: Target) -> Report {
        match self.kind.clone() {
            ReportKind::Alive(sign) => Report::Alive(self.recorded_sign(&sign, target)),
            ReportKind::PeerLost { peer, cause, silent_for } => {
                Report::PeerLost(reports::PeerLost {
                    peer: peer.to_string(),
                    cause: cause.code().into(),
                    silent_for,
                    error: cause.has_details().then(|| cause.to_string()),
                })
            }
            ReportKind::PeerRegained { peer } => {
                Report::PeerRegained(reports::PeerRegained { peer: peer.to_string() })
            }
            ReportKind::Condition { condition, holds } => Report::Condition(reports::Condition {
                kind: condition.kind.code().into(),
                holds,
                peers: condition.peers.iter().map(cause_word).collect(),
                text: condition.to_string(),
                severity: Some(condition.severity.code().into()),
                blocks_rollout: condition.blocks_rollout,
                lasted: Some(whole_millis(self.at.since(condition.since))),
                cause: condition.cause.map(Into::into),
                jobs: condition.jobs,
                blocked_jobs: condition.blocked_jobs,
                clocks_ahead_ms: condition.peers.iter().filter_map(clock_word).collect(),
            }),
            ReportKind::WorkDropped { work_term: Term(term), cause, drain_limit } => {
                Report::WorkDropped(reports::WorkDropped { cause: cause.into(), term, drain_limit })
            }
            ReportKind::WorkOutcome { work_term: Term(term), ran, failure, progress } => {
                let progress = progress.recorded();
                match failure.as_ref().map(recorded_failure) {
                    Some(failure) => {
                        Report::WorkFailed(reports::WorkFailed { term, ran, failure, progress })
                    }
                    None => Report::WorkFinished(reports::WorkFinished { term, ran, progress }),
                }
            }
            ReportKind::WorkStalled { work_term: Term(term), silent_for, holds, progress } => {
                let progress = progress.recorded();
                if holds {
                    Report::WorkStalled(reports::WorkStalled { term, silent_for, progress })
                } else {
                    Report::WorkResumed(reports::WorkResumed { term, silent_for, progress })
                }
            }
            ReportKind::Handover { reason } => {
                Report::Handover(reports::Handover { reason: reason.code().into() })
            }
            ReportKind::HandoverReceived { from, reason, has_stalled } => {
                Report::HandoverReceived(reports::HandoverReceived {
                    from: from.to_string(),
                    reason: reason.code().into(),
                    has_stalled: Some(has_stalled),
                    failure: has_stalled.then(|| WorkFailure::Stalled.code().into()),
                })
            }
            ReportKind::JobAttempt(attempt) => Report::JobAttempt(reports::JobAttempt {
                job: attempt.job,
                due: attempt.due.map(|due| WallTime::from(due).to_string()),
                attempt: attempt.attempt.into(),
                outcome: attempt.outcome.into(),
                ran: attempt.ran.map(whole_millis),
                has_died: attempt.error.is_some().then_some(attempt.has_died),
                silent_for: attempt.silent_for.map(whole_millis),
                error: attempt.error,
                gave_up: attempt.gave_up,
                missed: (attempt.missed > 0).then_some(attempt.missed),
                reason: target.omit_if(attempt.reason == attempt.outcome, attempt.reason.into()),
                late: attempt.late,
                order: attempt.order,
            }),
            ReportKind::CommandStarted => Report::CommandStarted(reports::CommandStarted {}),
            ReportKind::CommandExited { ran, exit } => {
                let exit = recorded_failure(&exit);
                Report::CommandExited(reports::CommandExited { ran: Some(ran), exit })
            }
            ReportKind::StepLost { task, step, attempt, gave_up } => {
                Report::StepLost(reports::StepLost { step, task, attempt: attempt.into(), gave_up })
            }
            ReportKind::JobLost { job, loss } => {
                let JobLossStatus { first, due, count, reason, uncertain, error } = *loss;
                let loss = reports::JobLost { job, first, due, count, reason, uncertain, error };
                Report::JobLost(loss)
            }
            ReportKind::JobWaiting { job, waits_for, until } => {
                let until = until.map(|until| WallTime::from(until).to_string());
                Report::JobWaiting(reports::JobWaiting { job, waits_for: waits_for.into(), until })
            }
            ReportKind::Requests { work_term: Term(term), state, error } => {
                Report::Requests(reports::Requests { state: state.into(), term, error })
            }
            ReportKind::JobDeclared { job, schedule, before } => {
                Report::JobDeclared(reports::JobDeclared { job, schedule, before })
            }
            ReportKind::JobOrdered { order, .. } => {
                let JobOrderStatus { id, job, action, by, at, due, result, error } = *order;
                let order =
                    reports::JobOrdered { id, job, action, by, at: Some(at), due, result, error };
                Report::JobOrdered(order)
            }
            ReportKind::Stopping { reason, detail } => {
                Report::Stopping(reports::Stopping { reason: reason.into(), detail })
            }
            ReportKind::StartFailed { reason, error } => {
                Report::StartFailed(reports::StartFailed { reason: reason.into(), error })
            }
        }
    }

    fn recorded_sign(&self, sign: &SignOfLife, target: Target) -> reports::Alive {
        // A line names the leader anyway, so its entry is omitted if it has only default values.
        let omits_leader = target == Target::Journal
            && sign.peers.first().is_some_and(|first| {
                self.leader.as_ref() == Some(&first.node)
                    && (first.votes, first.round_trip) == (true, None)
                    && first.cause == PeerCause::Answers
            });

        // A leader is exclusive and working by default, and no other member is.
        let follows = self.role != Role::Leader;
        reports::Alive {
            is_exclusive: target.omit_if(follows || sign.is_exclusive, sign.is_exclusive),
            is_working: target.omit_if(follows || sign.is_working, sign.is_working),
            idle: sign.idle.map(Into::into),
            interval: target.omit_if(sign.interval == ALIVE_INTERVAL, sign.interval),
            election_timeout: sign.election_timeout,
            stall: sign.stall,
            peers: sign.peers.iter().skip(omits_leader.into()).map(contact_word).collect(),
            conditions: sign.conditions.iter().map(|kind| kind.code().into()).collect(),
            minor_conditions: sign.minor_conditions.iter().map(|kind| kind.code().into()).collect(),
            has_custom_transport: sign.has_custom_transport.then_some(true),
            settings: sign.settings.clone(),
            continuous_jobs: (sign.continuous_jobs > 0).then_some(sign.continuous_jobs as u64),
            requests: sign.requests.as_ref().map(|(state, _)| (*state).into()),
            check_error: sign.requests.as_ref().and_then(|(_, error)| error.clone()),
            progress: sign.progress.recorded(),
        }
    }
}

impl Target {
    /// Returns `None` for a default value in a journal. Spans record every value.
    fn omit_if<T>(self, is_default: bool, value: T) -> Option<T> {
        (self == Target::Span || !is_default).then_some(value)
    }
}

fn recorded_failure(failure: &WorkFailure) -> reports::Failure {
    reports::Failure {
        code: Some(failure.code().into()),
        exit_status: failure.exit_status(),
        signal: failure.signal(),
        text: failure.to_string(),
        has_died: Some(failure.is_death()),
    }
}

/// Formats `b=140`, `c=silent`, `d=non_voter,ok` or `e`. Names contain no space, `=` or `,`.
fn contact_word(peer: &PeerContact) -> String {
    let contact = match peer.cause {
        PeerCause::Untried => None,
        PeerCause::Answers => peer.round_trip.is_none().then_some("ok"),
        ref cause => Some(cause.code()),
    };
    let micros = peer.round_trip.map(|round_trip| round_trip.as_micros().to_string());
    let parts = [(!peer.votes).then_some("non_voter"), contact, micros.as_deref()];

    let mut word = peer.node.to_string();
    for (at, part) in parts.into_iter().flatten().enumerate() {
        let _ = write!(word, "{}{part}", if at == 0 { '=' } else { ',' });
    }
    word
}

/// Formats a peer of a condition: `b=connection_refused`.
fn cause_word(peer: &PeerState) -> String {
    format!("{}={}", peer.node, peer.cause.code())
}

/// Formats the milliseconds by which a peer's clock is ahead: `b=-90`.
fn clock_word(peer: &PeerState) -> Option<String> {
    let PeerCause::Clock(offset) = peer.cause else { return None };
    let sign = if offset.as_secs_f64() < 0.0 { "-" } else { "" };
    Some(format!("{}={sign}{}", peer.node, offset.size().as_millis()))
}
