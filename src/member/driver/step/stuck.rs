//! Acts on stuck work: raises the condition, asks the other members for their state, and fails the
//! health checks when `policy/restart.rs` says that it is this member's turn to restart.

use std::time::Duration;

use super::GroupMut;
use crate::member::driver::peers::{is_member, members};
use crate::member::driver::policy::restart::{FailedRuntime, Own, RUNTIME_BLOCKED, Survey, Wait};
use crate::member::work::lease_cell::CUT_OFF_LIMIT;
use crate::member::work::news::RuntimeState;
use crate::member::work::running::Overrun;
use crate::net::transport::StuckProbes;
use crate::observe::conditions::Severity;
use crate::raft::message::{Ability, Reply, ReplyBody, Request, Standing, Willingness};
use crate::raft::node::Control;
use crate::raft::types::{NodeId, Term, Time};

impl GroupMut<'_> {
    /// Async work cannot finish without its runtime, so the handover for a failed one does not wait
    /// for the drain limit.
    pub(super) fn record_runtime(&mut self, state: RuntimeState) {
        match state {
            RuntimeState::Running => {
                self.group.runtime_blocked_for = None;
                self.group.failed_runtime = None;
            }
            RuntimeState::Blocked(after) => self.group.runtime_blocked_for = Some(after),
            RuntimeState::Failed(after) => {
                let term = self.group.node.term();
                self.group.failed_runtime = Some(FailedRuntime { term, after });
                if let Some(lease) = self.group.work_lease() {
                    lease.cut_off_for_block();
                }
            }
            RuntimeState::ShutDown => {
                let now = self.io.clock.now();
                self.group.control(now, Control::LimitLinger(CUT_OFF_LIMIT));
                if let Some(lease) = self.group.work_lease() {
                    lease.cut_off_for_exit();
                    self.group.control(now, Control::AbandonWork);
                }
            }
        }
    }

    pub(super) fn judge_stuck_work(&mut self, now: Time) {
        let overdue = self.group.running_work.names_of(Overrun::Overdue);
        let stuck_names = match self.group.failed_runtime {
            Some(FailedRuntime { after, .. }) => Some(format!(
                "{RUNTIME_BLOCKED}: it has run no task for {} s or more, and the work has timed out",
                after.as_secs()
            )),
            None => self.group.running_work.names_of(Overrun::Stuck),
        };
        let Some(mut detail) = self.group.lifecycle.judge_stuck(now, stuck_names) else {
            if self.group.survey.take().is_some() {
                self.io.inbox.condition().set_stuck(self.group.index, None);
            }

            let ticket = self.describe_suspicion(overdue.as_deref());
            return self.group.diagnosis.record_stuck(ticket.map(|it| (Severity::Ticket, it)));
        };

        // Only `hustings run` can end the work of a socket's client.
        if !self.group.lifecycle.application.has_clients() {
            let turn = self.check_turn(now);
            let probes = if self.is_service() { StuckProbes::Liveness } else { StuckProbes::Work };
            self.io.inbox.condition().set_stuck(self.group.index, turn.is_ok().then_some(probes));

            match turn {
                _ if !self.is_service() => {}
                Ok(()) => detail += "; /live fails, so that the platform restarts this replica",
                Err(Wait::NoQuorum) if self.may_lack_transport() => {
                    detail += "; /live passes, because too few members answer. If the transport \
                        uses that runtime, restart this replica yourself";
                }
                Err(wait) => detail += &format!("; /live passes {wait}"),
            }
        }
        self.group.diagnosis.record_stuck(Some((Severity::Page, detail)));
    }

    /// Describes what looks hung but has time left, if anything does.
    fn describe_suspicion(&self, overdue: Option<&str>) -> Option<String> {
        if let Some(after) = self.group.runtime_blocked_for {
            return Some(self.describe_block(after));
        }

        let names = self.group.lifecycle.application.overdue_work(overdue)?;
        Some(format!(
            "{names} was cancelled, and still runs. It counts as stuck after its timeout, or \
             five minutes"
        ))
    }

    fn describe_block(&self, after: Duration) -> String {
        let next = if self.group.running_work.has_time_limit() {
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

    /// Asks the other voters for their state if that is due, and decides on the answers so far.
    fn check_turn(&mut self, now: Time) -> Result<(), Wait> {
        let Some(term) = self.stuck_term() else {
            self.group.survey = None;
            return Err(Wait::Handover);
        };

        let node = &self.group.node;
        let others = members(node).filter(|(name, votes)| *votes && **name != node.config().node);
        let own = Own {
            node: node.config().node.clone(),
            term,
            may_tie: self.group.failed_runtime.is_some(),
            restarts: self.is_service(),
            is_volatile: node.config().volatile,
            other_voters: others.map(|(name, _)| name.clone()).collect(),
            silence_max: self.group.slowest_timing().election_timeout_max,
        };

        let survey = self.group.survey.get_or_insert_with(|| {
            let peers = self.group.peers.histories(now).into_iter();
            let failed = peers.filter(|peer| peer.failed_at.is_some());
            Box::new(Survey::new(now, failed.map(|peer| peer.node).collect()))
        });
        let turn = survey.check_turn(now, &own);

        if survey.take_due(now) {
            for voter in &own.other_voters {
                let Some(probe) = self.probe_request(voter) else { continue };
                let query = Request { asks_standing: true, ..probe };
                self.io.calls.probe(self.group.index, query, self.group.node.timing());
            }
        }
        turn
    }

    /// Gives the core this member's standing, for its reply to the stuck member `asker`.
    pub(super) fn answer_stuck_member(&mut self, now: Time, asker: &NodeId) {
        if !is_member(&self.group.node, asker) {
            return;
        }

        // The sender stepped down without a message, so only its query shows that its work failed.
        self.group.peers.record_failed_work(now, asker);

        let work = match (self.stuck_term(), self.group.node.willingness()) {
            (Some(term), _) => Ability::Stuck { term, restarts: self.is_service() },
            (_, Willingness::Witness) => Ability::Witness,
            (_, Willingness::Idle | Willingness::Quarantined) => Ability::Starting,
            (_, Willingness::Drained | Willingness::StorageStalled) => Ability::Barred,
            _ if self.group.node.is_promotable() => Ability::Able,
            _ => Ability::Barred,
        };

        let is_ready = self.io.inbox.health().unready().is_none();
        self.group.control_before_step(now, Control::Standing(Standing { is_ready, work }));
    }

    /// Records the reply to this member's question for another's standing.
    pub(super) fn record_answer(&mut self, now: Time, reply: &Reply) {
        // With another body, the member has stopped, or does not accept this one.
        let (Some(survey), ReplyBody::Vote { .. }) = (&mut self.group.survey, &reply.body) else {
            return;
        };

        // A member that does not tell is taken as able to work only if it leads.
        let leads = self.group.node.leader() == Some(&reply.from.node);
        let work = if leads { Ability::Able } else { Ability::Barred };
        let assumed = Standing { is_ready: !reply.from.amnesiac, work };
        survey.record(now, &reply.from.node, reply.standing.as_deref().copied().unwrap_or(assumed));
    }

    /// The term that decides this member's turn. `None` while work runs under its leadership.
    fn stuck_term(&self) -> Option<Term> {
        match self.group.node.working() {
            Some(_) => self.former_work(),
            None => self.group.failed_runtime.map(|blocked| blocked.term),
        }
    }

    fn may_lack_transport(&self) -> bool {
        self.group.failed_runtime.is_some() && self.io.gauges.has_custom_transport()
    }

    /// The term of work that has outlasted its leadership.
    pub(in crate::member::driver) fn former_work(&self) -> Option<Term> {
        let node = &self.group.node;
        node.working().filter(|term| node.lease().is_none() || *term != node.term())
    }

    fn is_service(&self) -> bool {
        self.group.running_work.is_service()
    }
}
