//! A fast path for heartbeats while nothing else happens in a group.
//!
//! A *full step* (`process_output` in `step.rs`, and then `settle`) updates all that depends on the
//! Raft core. The *short step* here updates only the lease, the peer table and the metrics, sends
//! messages, and asks a few policies. It skips the public view of leader and term, the waiting
//! API calls, the state of the application's work, and the *diagnosis*, which derives the member's
//! readiness and conditions.
//!
//! A group is *at rest* if no API call, transfer or shutdown waits for something that a heartbeat
//! may bring. Its work may be running. It becomes *steady* when the full step of a heartbeat leaves
//! it at rest and diagnosed as ready. It then takes short steps until one of these changes:
//!
//! | a change of | is noticed because |
//! |---|---|
//! | the core | it emits an event, asks for a disk write, or changes its willingness or distance |
//! | the work or a waiting call | it arrives as a command, which goes to [`Policies::handle`] |
//! | a peer or a certificate | `needs_diagnosis` polls for it in each short step |
//! | the time | [`Steady::until`] has passed |

use super::Policies;
use crate::member::driver::group::{Group, Steady};
use crate::member::driver::monitor::view;
use crate::member::driver::step::{GroupMut, HasLeft};
use crate::raft::message::{ReplyBody, RequestBody};
use crate::raft::node::Input;
use crate::raft::types::Time;

impl Policies {
    /// Handles an input that may be a heartbeat or its reply.
    pub(in crate::member::driver) fn receive(
        &mut self,
        group: &mut GroupMut<'_>,
        input: Input,
    ) -> Result<(), HasLeft> {
        if is_of_heartbeat(&input) {
            return self.receive_heartbeat(group, input);
        }
        self.handle(group, |group| group.receive(input))
    }

    /// Handles a deadline that may be that of the next heartbeat.
    pub(in crate::member::driver) fn serve_deadline(
        &mut self,
        group: &mut GroupMut<'_>,
    ) -> Result<(), HasLeft> {
        let now = group.io.clock.now();
        let only_core_is_due = group.group.steady.is_some_and(|steady| now < steady.until)
            && group.group.node_deadline() <= now
            && now < group.group.work.lease_deadline(&group.group.node);

        // Only a leader has a lease. Its tick sends heartbeats, while a follower's may campaign.
        if only_core_is_due && group.group.node.lease().is_some() {
            return self.receive_heartbeat(group, Input::Tick);
        }
        self.handle(group, |group| group.serve_deadline())
    }

    /// Steps the core with a heartbeat, its reply, or the input that sends a round of them. Takes
    /// the short step if the group is still steady, and otherwise a full one.
    fn receive_heartbeat(&mut self, group: &mut GroupMut<'_>, input: Input) -> Result<(), HasLeft> {
        group.revoke_lapsed()?;
        let now = group.step_core(input);

        let Some(steady) = group.group.steady.filter(|steady| group.is_unchanged(now, *steady))
        else {
            group.process_output(now)?;
            let now = self.settle(group)?;
            group.group.steady = self.steady_state(group.group, now);
            return Ok(());
        };
        group.process_heartbeats(now);

        // A plain reply can show a policy that a successor is ready. Its step ends the steady state.
        if group.needs_diagnosis(now) {
            group.group.steady = None;
        } else if steady.heeding != 0 {
            let heeding = (0..self.0.len()).filter(|index| steady.heeding & (1 << index) != 0);
            self.apply_first(group, now, heeding)?;
        }
        if group.group.steady.is_none() {
            return self.settle(group).map(drop);
        }

        debug_assert_eq!(self.deadline(group.group, now), steady.policy_deadline);
        group.debug_assert_steady(now);
        group.schedule(now, group.group.heartbeat_deadline().min(steady.policy_deadline));
        Ok(())
    }

    /// Returns the values that short steps rely on, or `None` if the group cannot be steady. Call
    /// right after a full step.
    fn steady_state(&self, group: &Group, now: Time) -> Option<Steady> {
        if !group.is_at_rest() || group.monitors.diagnosis.may_change_readiness() {
            return None;
        }

        let heeding =
            self.0.iter().enumerate().filter(|(_, policy)| policy.heeds_heartbeats(group));
        let policy_deadline = self.deadline(group, now);
        Some(Steady {
            heeding: heeding.map(|(index, _)| 1 << index).sum(),
            until: policy_deadline.min(group.monitors.diagnosis.jobs_due_at()),
            policy_deadline,
            willingness: group.node.willingness(),
            round_trip_max: group.node.timing().round_trip_max,
        })
    }
}

impl GroupMut<'_> {
    /// Whether the group is still steady after the core's step, whose output is in `io.out`.
    fn is_unchanged(&self, now: Time, steady: Steady) -> bool {
        now < steady.until
            && self.io.out.events.is_empty()
            && self.io.out.persist.is_none()
            && self.group.node.willingness() == steady.willingness
            && self.group.node.timing().round_trip_max == steady.round_trip_max
    }

    /// The short step: [`GroupMut::process_output`] for an output that has only messages.
    fn process_heartbeats(&mut self, now: Time) {
        let mut out = std::mem::take(&mut self.io.out);
        self.group.work.publish_lease(&self.group.node, &[]);
        self.io.observers.push_output(now, &mut self.group.observed(), &out);
        self.record_output(now, &out);
        self.transmit_requests(now, &mut out);
        self.transmit_replies(now, &mut out);
        self.io.out = out;
    }

    /// Returns whether the diagnosis must run after all: a certificate or the contact with a peer
    /// has changed, or the loop is over a heartbeat late. No event or command announces these, so
    /// they are polled and recorded here.
    fn needs_diagnosis(&mut self, now: Time) -> bool {
        let Group { index, node, peers, monitors, .. } = &mut *self.group;
        let diagnosis = &mut monitors.diagnosis;
        let lag = now.since(self.io.deadlines.get(*index));
        diagnosis.reports.record_lag(lag);
        diagnosis.record_certificates(&self.io.gauges);
        diagnosis.is_stale |= peers.take_contact_changed();

        diagnosis.is_stale || peers.needs_review() || lag > node.timing().heartbeat
    }

    /// Checks that the parts of a full step that were skipped would have changed nothing.
    fn debug_assert_steady(&self, now: Time) {
        let group = &*self.group;
        let Group { node, monitors, plans, .. } = group;
        debug_assert!(
            view::is_current(
                &group.published.view.borrow(),
                node,
                plans.advertisement.of_leader(node)
            ),
            "the view changed without an event"
        );
        debug_assert_eq!(group.published.committed, node.committed().map(|record| record.id));
        debug_assert_eq!(group.published.in_inbox, node.hard_state().last());
        debug_assert!(group.is_at_rest() && !monitors.diagnosis.is_due(now));
    }
}

/// Whether the input is a plain heartbeat, its reply, or the order to send a round of them.
fn is_of_heartbeat(input: &Input) -> bool {
    match input {
        Input::Heartbeat => true,
        // An advertised value changes the view without an event.
        Input::Request { request, .. } => matches!(
            request.body,
            RequestBody::AppendEntries { record: None, advertised: None, .. }
        ),
        Input::Reply(reply) => matches!(reply.body, ReplyBody::Append { .. }),
        _ => false,
    }
}
