//! Judges work that does not end, and a runtime that runs no task. `work/restart.rs` says when it is
//! this member's turn to be restarted for that.
//!
//! A runtime that runs no task may only be in a long computation, so it is judged in two stages:
//!
//! 1. *Blocked*, after 30 s: `work_stuck` is a ticket. A member without work leaves leadership to
//!    the others. A leader's work is not stopped, unless it has a `Requests`, whose health check
//!    fails after 3.5 s.
//! 2. *Failed*, once a job's `timeout` or the `work_timeout` has passed too. Any work may be the
//!    cause, so the member waits for the timeouts of all that ran when the block began, and five
//!    minutes for a scheduled run without one. Then it pages, hands over and fails `/live`. It
//!    cancels the async runs, which uses up one attempt of each. From then on, SIGTERM stops the
//!    member and ends the process, without a return to `main`.

use std::time::Duration;

use super::Supervisor;
use crate::member::work::lease_cell::CUT_OFF_LIMIT;
use crate::member::work::news::RuntimeState;
use crate::member::work::restart::{FailedRuntime, Own, RUNTIME_BLOCKED, Survey, Wait};
use crate::member::work::running::Overrun;
use crate::raft::message::{Ability, Standing, Willingness};
use crate::raft::node::{Control, Node};
use crate::raft::types::{NodeId, Term, Time};

#[derive(Debug, Default)]
pub(super) struct Stuck {
    /// The time for which the tokio runtime of a `Service` had run no task when that was reported.
    runtime_blocked_for: Option<Duration>,
    failed_runtime: Option<FailedRuntime>,
    /// The other members' states, while work is stuck here or the runtime is blocked.
    survey: Option<Box<Survey>>,
    /// The term whose work the core no longer waits for.
    abandoned: Option<Term>,
}

/// Whether it is this member's turn to be restarted.
#[derive(Debug)]
pub(crate) struct Turn {
    pub(crate) verdict: Result<(), Wait>,
    /// The voters to ask for their standing now.
    pub(crate) to_ask: Vec<NodeId>,
}

impl Supervisor {
    /// Returns the controls for the core. Async work cannot finish without its runtime, so the
    /// handover for a failed one does not wait for the drain limit.
    pub(crate) fn record_runtime(&mut self, state: RuntimeState, term: Term) -> Vec<Control> {
        let mut controls = Vec::new();
        match state {
            RuntimeState::Running => {
                self.stuck.runtime_blocked_for = None;
                self.stuck.failed_runtime = None;
            }
            RuntimeState::Blocked(after) => self.stuck.runtime_blocked_for = Some(after),
            RuntimeState::Failed(after) => {
                self.stuck.failed_runtime = Some(FailedRuntime { term, after });
                if let Some(work) = &self.work {
                    work.lease.cut_off_for_block();
                }
            }
            RuntimeState::ShutDown => {
                controls.push(Control::LimitLinger(CUT_OFF_LIMIT));
                if let Some(work) = &self.work {
                    work.lease.cut_off_for_exit();
                    controls.push(Control::AbandonWork);
                }
            }
        }
        controls
    }

    pub(super) fn has_failed_runtime(&self) -> bool {
        self.stuck.failed_runtime.is_some()
    }

    /// Whether the runtime makes this member unfit to lead. Work that runs may be what blocks it,
    /// and so keeps its leadership.
    pub(crate) fn is_runtime_unfit(&self) -> bool {
        let is_blocked_and_idle = self.stuck.runtime_blocked_for.is_some() && self.work.is_none();
        is_blocked_and_idle || self.has_failed_runtime()
    }

    /// Returns `true` once for the work of a `Service` that has outlasted its leadership and a drain
    /// limit. Waiting for another would only delay a restart or a stop.
    pub(crate) fn take_abandonment(&mut self, node: &Node) -> bool {
        let Some(term) = former_work(node) else { return false };
        if self.stuck.abandoned == Some(term) || !self.is_service() {
            return false;
        }

        let overruns = [Overrun::Overdue, Overrun::Stuck];
        let has_overrun = overruns.iter().any(|it| self.link.running_work.names_of(*it).is_some());
        if has_overrun || self.has_failed_runtime() {
            self.stuck.abandoned = Some(term);
        }
        self.stuck.abandoned == Some(term)
    }

    /// Describes what is stuck, if anything is.
    pub(crate) fn judge_stuck(&mut self, now: Time) -> Option<String> {
        let names = match self.stuck.failed_runtime {
            Some(FailedRuntime { after, .. }) => Some(format!(
                "{RUNTIME_BLOCKED}: it has run no task for {} s or more, and the work has timed out",
                after.as_secs()
            )),
            None => self.link.running_work.names_of(Overrun::Stuck),
        };
        self.lifecycle.judge_stuck(now, names)
    }

    /// Describes what looks hung but has time left, if anything does.
    pub(crate) fn describe_suspicion(&self) -> Option<String> {
        if let Some(after) = self.stuck.runtime_blocked_for {
            return Some(self.describe_block(after));
        }

        let overdue = self.link.running_work.names_of(Overrun::Overdue);
        let names = self.lifecycle.application.overdue_work(overdue.as_deref())?;
        Some(format!(
            "{names} was cancelled, and still runs. It counts as stuck after its timeout, or \
             five minutes"
        ))
    }

    fn describe_block(&self, after: Duration) -> String {
        let next = if self.link.running_work.has_time_limit() {
            "It counts as stuck once the work's timeout has passed"
        } else {
            "To have a deadlock restart this replica, set a timeout for each job, or work_timeout"
        };
        format!(
            "{RUNTIME_BLOCKED}: it has run no task for {} s or more, as in a deadlock or a long \
             computation. {next}",
            after.as_secs()
        )
    }

    /// Decides on the answers so far. `failed` lists the members whose work has recently failed.
    pub(crate) fn check_turn(
        &mut self,
        now: Time,
        node: &Node,
        other_voters: Vec<NodeId>,
        failed: impl FnOnce() -> Vec<NodeId>,
    ) -> Turn {
        let Some(term) = self.stuck_term(node) else {
            self.end_survey();
            return Turn { verdict: Err(Wait::Handover), to_ask: Vec::new() };
        };

        let own = Own {
            node: node.config().node.clone(),
            term,
            may_tie: self.has_failed_runtime(),
            restarts: self.is_service(),
            is_volatile: node.config().volatile,
            other_voters,
            silence_max: node.slowest_timing().election_timeout_max,
        };
        let begin = || Box::new(Survey::new(now, failed().into_iter().collect()));
        let survey = self.stuck.survey.get_or_insert_with(begin);

        let verdict = survey.check_turn(now, &own);
        Turn { verdict, to_ask: if survey.take_due(now) { own.other_voters } else { Vec::new() } }
    }

    /// Says what `/live` does, as the end of a sentence on the stuck work. Only a `Service` has that.
    pub(crate) fn describe_turn(&self, turn: &Turn, has_custom_transport: bool) -> String {
        match &turn.verdict {
            _ if !self.is_service() => String::new(),
            Ok(()) => "; /live fails, so that the platform restarts this replica".into(),
            Err(Wait::NoQuorum) if self.has_failed_runtime() && has_custom_transport => {
                "; /live passes, because too few members answer. If the transport uses that \
                 runtime, restart this replica yourself"
                    .into()
            }
            Err(wait) => format!("; /live passes {wait}"),
        }
    }

    /// Returns whether there was a survey of the other members.
    pub(crate) fn end_survey(&mut self) -> bool {
        self.stuck.survey.take().is_some()
    }

    pub(crate) fn survey_due(&self) -> Time {
        self.stuck.survey.as_deref().map_or(Time::NEVER, Survey::ask_at)
    }

    pub(crate) fn record_standing(&mut self, now: Time, of: &NodeId, standing: Standing) {
        if let Some(survey) = &mut self.stuck.survey {
            survey.record(now, of, standing);
        }
    }

    /// Whether this member could run the work, for a stuck member that asks.
    pub(crate) fn ability(&self, node: &Node) -> Ability {
        match (self.stuck_term(node), node.willingness()) {
            (Some(term), _) => Ability::Stuck { term, restarts: self.is_service() },
            (_, Willingness::Witness) => Ability::Witness,
            (_, Willingness::Idle | Willingness::Quarantined) => Ability::Starting,
            (_, Willingness::Drained | Willingness::StorageStalled) => Ability::Barred,
            _ if node.is_promotable() => Ability::Able,
            _ => Ability::Barred,
        }
    }

    /// The term that decides this member's turn. `None` while work runs under its leadership.
    fn stuck_term(&self, node: &Node) -> Option<Term> {
        match node.working() {
            Some(_) => former_work(node),
            None => self.stuck.failed_runtime.map(|blocked| blocked.term),
        }
    }

    pub(crate) fn is_service(&self) -> bool {
        self.link.running_work.is_service()
    }
}

/// The term of work that has outlasted its leadership.
fn former_work(node: &Node) -> Option<Term> {
    node.working().filter(|term| node.lease().is_none() || *term != node.term())
}
