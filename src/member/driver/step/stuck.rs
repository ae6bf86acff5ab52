//! Acts on stuck work: raises the condition, asks the other members for their state, and fails the
//! health checks when it is this member's turn to restart. `work/supervisor/stuck.rs` decides.

use super::GroupMut;
use crate::member::driver::group::Group;
use crate::member::driver::peers::{is_member, members};
use crate::member::work::supervisor::stuck::Turn;
use crate::net::transport::StuckProbes;
use crate::observe::conditions::Severity;
use crate::raft::message::{Reply, ReplyBody, Request, Standing};
use crate::raft::node::Control;
use crate::raft::types::{NodeId, Time};

impl GroupMut<'_> {
    pub(super) fn judge_stuck_work(&mut self, now: Time) {
        let Some(mut detail) = self.group.work.judge_stuck(now) else {
            if self.group.work.end_survey() {
                self.io.inbox.condition().set_stuck(self.group.index, None);
            }

            let ticket = self.group.work.describe_suspicion();
            return self
                .group
                .monitors
                .diagnosis
                .record_stuck(ticket.map(|it| (Severity::Ticket, it)));
        };

        // Only `hustings run` can end the work of a socket's client.
        if !self.group.work.lifecycle.application.has_clients() {
            let turn = self.check_turn(now);
            let work = &self.group.work;
            let probes = if work.is_service() { StuckProbes::Liveness } else { StuckProbes::Work };
            let failing = turn.verdict.is_ok().then_some(probes);
            self.io.inbox.condition().set_stuck(self.group.index, failing);

            detail += &work.describe_turn(&turn, self.io.gauges.has_custom_transport());
        }
        self.group.monitors.diagnosis.record_stuck(Some((Severity::Page, detail)));
    }

    /// Decides on the answers so far, and asks the other voters for their state if that is due.
    fn check_turn(&mut self, now: Time) -> Turn {
        let Group { node, peers, work, .. } = &mut *self.group;
        let others = members(node).filter(|(name, votes)| *votes && **name != node.config().node);
        let others = others.map(|(name, _)| name.clone()).collect();
        let turn = work.check_turn(now, node, others, || {
            let failed = peers.histories(now).into_iter().filter(|peer| peer.failed_at.is_some());
            failed.map(|peer| peer.node).collect()
        });

        for voter in &turn.to_ask {
            let Some(probe) = self.probe_request(voter) else { continue };
            let query = Request { asks_standing: true, ..probe };
            self.io.calls.probe(self.group.index, query, self.group.node.timing());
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

        let work = self.group.work.ability(&self.group.node);
        let is_ready = self.io.inbox.health().unready().is_none();
        self.group.control_before_step(now, Control::Standing(Standing { is_ready, work }));
    }

    /// Records the reply to this member's question for another's standing.
    pub(super) fn record_answer(&mut self, now: Time, reply: &Reply) {
        // A member that has stopped, or does not know this one, tells nothing and counts as down.
        if let (ReplyBody::Vote { .. }, Some(standing)) = (&reply.body, &reply.standing) {
            self.group.work.record_standing(now, &reply.from.node, **standing);
        }
    }
}
