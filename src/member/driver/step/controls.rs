//! Tells the core what only the driver knows, ahead of the step that may act on it.

use super::GroupMut;
use crate::member::driver::group::{Group, Switches};
use crate::raft::node::{Control, Input};
use crate::raft::types::Time;

impl Group {
    /// Gives the core a control that is checked with each heartbeat, if its value has changed.
    #[inline]
    fn switch(
        &mut self,
        now: Time,
        sent: impl FnOnce(&mut Switches) -> &mut bool,
        value: bool,
        control: impl FnOnce(bool) -> Control,
    ) {
        if std::mem::replace(sent(&mut self.switches), value) != value {
            self.control_before_step(now, control(value));
        }
    }
}

impl GroupMut<'_> {
    /// Any step can end a leadership, and its event says whether the application runs anything. The
    /// answer takes a lock, so the granted replies to a round of heartbeats keep that of the round.
    pub(super) fn update_work_activity(&mut self, now: Time, input: &Input) {
        let is_routine = self.group.steady.is_some()
            && matches!(input, Input::Reply(reply) if reply.verdict.is_granted());
        if !is_routine && self.group.node.working().is_some() {
            let is_idle = !self.group.work.link.running_work.runs_application();
            self.group.switch(now, |sent| &mut sent.is_work_idle, is_idle, Control::WorkIsIdle);
        }
    }

    pub(super) fn update_controls(&mut self, now: Time, input: &Input) {
        self.update_consent(now);

        let group = &mut *self.group;
        if matches!(input, Input::PeerLost { .. }) || group.node.suspects_leader() {
            group.control_before_step(now, Control::EarlyElection(group.wants_early_election()));
        }
        if group.node.lease().is_some() {
            let defers =
                !group.plans.willingness.has_other_fault() && group.work.defers_stall_handover(now);
            group.switch(
                now,
                |sent| &mut sent.defers_stall,
                defers,
                Control::DeferStallResignation,
            );
        }

        // Only these inputs lead to a reply that the leader reads.
        if matches!(input, Input::Request { .. } | Input::Persisted(_)) {
            self.update_report(now);
        }
        if let Input::Request { request, .. } = input
            && request.asks_standing
        {
            self.answer_stuck_member(now, &request.from.node);
        }
    }

    /// Tells a core without a record whether it may bootstrap.
    pub(in crate::member::driver) fn update_consent(&mut self, now: Time) {
        let Group { node, monitors, .. } = &mut *self.group;
        if node.hard_state().record.is_none() {
            let has_unheard_caller = self.io.inbox.admission().has_unheard_caller();
            self.io.bootstrap.extend_listening(now, has_unheard_caller);

            let holders = monitors.diagnosis.record_holders();
            let consent = self.io.bootstrap.consent(now, node, holders, &self.io.addresses);
            self.group.node.set_consent(now, consent);
        }
    }

    /// Updates what the core's replies tell of this member.
    fn update_report(&mut self, now: Time) {
        let group = &mut *self.group;
        let avoids = group.monitors.diagnosis.has_slow_disk(&group.node)
            || group.plans.commits.has_resigned_recently(now);
        group.switch(now, |sent| &mut sent.avoids_succession, avoids, Control::AvoidSuccession);

        if let Some(status) = group.monitors.members.take_new_status() {
            group.control_before_step(now, Control::Status(status));
        }
        if let Some(health) = group.monitors.members.take_new_health() {
            group.node.set_health(health);
        }
    }
}
