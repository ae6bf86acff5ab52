//! One step of a group: passes an input to the core, and executes its output. The files below are
//! the handlers of the group's events. Each is followed by `settle.rs`.

mod commands;
mod controls;
mod deadline;
mod drain;
mod handover;
mod membership;
mod probes;
mod record;
mod shutdown;
mod stuck;
mod transfer;
mod work;

use super::disk_check::DiskCheck;
use super::group::Group;
use super::io::Io;
use super::mailbox::Mail;
use super::monitor::observers::begins_trace;
use super::peers::members;
use super::policy::advertisement::Advertisement;
use super::writer::Job;
use crate::raft::event::{Event, EventKind, Role, StopCause};
use crate::raft::message::{ReplyBody, RequestBody};
use crate::raft::node::{Control, Input, Output, Persist};
use crate::raft::types::Time;

/// One group, borrowed together with the I/O that all groups share.
pub(super) struct GroupMut<'a> {
    pub(super) group: &'a mut Group,
    pub(super) io: &'a mut Io,
}

/// The group has stopped permanently, and must be removed.
#[derive(Debug)]
pub(super) struct HasLeft;

impl GroupMut<'_> {
    /// Handles an input from a peer, the transport or the disk.
    pub(super) fn receive(&mut self, input: Input) -> Result<(), HasLeft> {
        // A drained member or a witness that is asked for a vote probes its leader, which learns
        // from this that the candidate is cut off from it.
        if let Some(leader) =
            self.group.plans.maintenance.leader_to_notify(&self.group.node, &input)
        {
            self.probe(&leader);
        }

        self.step(input)
    }

    /// Steps the core and executes its output.
    pub(super) fn step(&mut self, input: Input) -> Result<(), HasLeft> {
        self.revoke_lapsed()?;
        self.step_once(input)
    }

    /// Tells the core if the work has already seen its lease end, which ends the leadership.
    pub(super) fn revoke_lapsed(&mut self) -> Result<(), HasLeft> {
        // E11: revoke first, or an acknowledgement would renew a lease that the work saw end.
        self.group.work.revocation(&self.group.node).map_or(Ok(()), |input| self.step_once(input))
    }

    fn step_once(&mut self, input: Input) -> Result<(), HasLeft> {
        let now = self.step_core(input);
        self.process_output(now)
    }

    /// Returns the time of the step. The caller must process the output.
    pub(super) fn step_core(&mut self, input: Input) -> Time {
        // Read once, after the input was taken and before any send (rule E9, src/properties.md).
        let now = self.io.clock.now();
        self.update_work_activity(now, &input);

        let GroupMut { group, io } = self;
        let deadline = io.deadlines.get(group.index);
        io.has_paused |= group.pause.notice(now, deadline, &mut group.node, &mut io.out);
        self.record_input(now, &input);
        self.update_controls(now, &input);

        let GroupMut { group, io } = self;
        // The text that the leader's application advertises, if this input carries it.
        let announcement = Advertisement::announced_in(&input);
        // After a pause of its process, a follower first listens for the next heartbeat. A tick
        // would start a campaign, so drop one that a command queued during the pause has asked for.
        if !(matches!(input, Input::Tick) && group.pause.is_listening(now, &group.node)) {
            group.node.step(now, input, &mut io.out);
        }

        group.plans.advertisement.accept(&group.node, announcement);
        now
    }

    /// Executes the core's output, in the order that [`Output`] requires.
    pub(super) fn process_output(&mut self, now: Time) -> Result<(), HasLeft> {
        // Discard what the shorter step for heartbeats (`settle/steady.rs`) has cached.
        self.group.steady = None;
        let mut out = std::mem::take(&mut self.io.out);

        // E5: publish before any message can show that this node no longer leads.
        self.group.publish(&out.events);
        self.write(out.persist.take());
        self.io.bootstrap.is_stale |=
            !out.events.is_empty() || self.group.node.hard_state().record.is_none();
        self.publish_health(&out.events);

        if self.group.node.stopped() == Some(StopCause::DuplicateNode) {
            self.report_stop(super::StopReason::DuplicateNode);
        }
        self.io.observers.push_output(now, &mut self.group.observed(), &out);
        self.report_handover(&out.events);
        self.record_output(now, &out);
        self.group.published.send_events(&out.events);

        self.transmit_requests(now, &mut out);
        self.transmit_replies(now, &mut out);

        self.group.answer_waiters(&out.events);
        self.forget_departed(&out.events);
        out.clear();
        self.io.out = out;

        self.publish_members();
        if self.group.node.role() == Role::Stopped {
            return Err(HasLeft);
        }
        Ok(())
    }

    fn write(&mut self, persist: Option<Persist>) {
        if let Some(Persist { write, state, afresh }) = persist {
            let group = self.group.index;
            let id = self.group.id.clone();
            let is_intact = self.group.node.resets_intact_storage();
            self.io.writer.write(Job { group, id, write, state, afresh, is_intact }, &self.io.mail);
        }
    }

    /// Handles the result of checking the disk. A hung disk is reported like a failed one. But it
    /// has lost nothing, so the core treats it as stalled: the member still grants leases, and as
    /// leader stays unless it can be replaced.
    pub(super) fn receive_disk_check(&mut self, check: DiskCheck) -> Result<(), HasLeft> {
        let (now, index) = (self.io.clock.now(), self.group.index);
        self.group.monitors.diagnosis.record_disk_check(&self.group.node, check);

        match check {
            DiskCheck::Took(_) => {}
            DiskCheck::Hangs(_) => {
                self.group.control(now, Control::StorageBlocked(true));
                self.io.note_storage_failed(index);

                // The other disks may hang too. A leader finds out by proclaiming its value again,
                // which makes every follower write.
                if let Some(value) = self.group.node.newest_proposal().cloned() {
                    self.step(Input::Proclaim(value))?;
                }
            }
            DiskCheck::Resumed => {
                self.group.control(now, Control::StorageBlocked(false));
                if !self.group.node.has_failed_storage() {
                    self.io.note_storage_healed(index);
                }
            }
        }
        Ok(())
    }

    fn publish_health(&mut self, events: &[Event]) {
        for event in events {
            match event.kind {
                EventKind::PersistFailed { .. } => self.io.note_storage_failed(self.group.index),
                EventKind::StorageHealed { .. } => self.io.note_storage_healed(self.group.index),
                _ => {}
            }
        }
    }

    pub(super) fn transmit_requests(&mut self, now: Time, out: &mut Output) {
        let GroupMut { group, io } = self;
        for mut request in out.requests.drain(..) {
            let is_heartbeat = request.is_heartbeat();
            if let RequestBody::AppendEntries { election, .. } = &mut request.body {
                *election = io.observers.election(group.index);
            }
            group.plans.advertisement.attach(&mut request);
            if let (Some((_, ended)), Some((term, note))) =
                (request.ended_leadership(), group.plans.handover)
            {
                request.handover = (ended == term).then_some(note);
            }

            // The observer thread builds the spans, so a request gets its trace context from ids
            // that were reserved in advance, or else asks that thread. An unsampled heartbeat needs
            // none.
            let is_unsampled = is_heartbeat && !group.monitors.heartbeats.is_sampled(request.id);
            let contexts = if is_unsampled {
                None
            } else if let Some(reserved) = io.observers.reserved(group.index, request.id) {
                Some(reserved)
            } else {
                let begins_trace = begins_trace(&request, &out.events);
                io.observers.query_contexts(group.index, &request, begins_trace)
            };

            // Other calls may wait for a disk, so a shortened heartbeat must not cut their timeout.
            let timing =
                if is_heartbeat { group.node.timing() } else { group.node.slowest_timing() };
            io.calls.send(&group.route, request, contexts, now, timing);
        }

        io.observers.flush_if_awaited();
    }

    /// Stamps replies with what the core cannot read, a trace context and the wall clock, and sends
    /// them.
    pub(super) fn transmit_replies(&mut self, now: Time, out: &mut Output) {
        for (call, mut reply) in out.replies.drain(..) {
            if let ReplyBody::TimeoutNow { election } = &mut reply.body {
                *election = self.io.observers.election(self.group.index);
            }

            let Some(request) = self.io.open_requests.remove(&call) else { continue };
            if let ReplyBody::Append { clock, .. } = &mut reply.body {
                self.review_links(now);
                if self.group.monitors.heartbeats.take_clock_due(now) || request.is_traced {
                    *clock = self.io.clock.comparable_wall();
                }
            }
            request.reply.send(Ok(reply));
        }

        for call in out.dropped.drain(..) {
            self.io.open_requests.remove(&call);
        }
    }

    /// Schedules the removal of former members from the transport, after their last messages.
    fn forget_departed(&mut self, events: &[Event]) {
        for node in self.group.published.departed(events) {
            let delay = self.group.node.slowest_timing().election_timeout_max;
            let mail = self.io.mail.clone();
            let clock = self.io.clock.clone();
            self.io.clock.spawn(async move {
                clock.sleep(delay).await;
                mail.send(Mail::Forget(node));
            });
        }
    }

    /// Updates the inbox's member list if the record has changed. The inbox queues the requests of
    /// members apart from those of other senders.
    fn publish_members(&mut self) {
        let record = self.group.node.hard_state().record.as_ref().map(|record| record.id);
        if self.group.published.in_inbox != record {
            self.group.published.in_inbox = record;
            self.list_members();
        }
    }

    pub(super) fn list_members(&mut self) {
        let members = members(&self.group.node).map(|(name, _)| name);
        if self.io.inbox.admission().set_members(&self.group.id, members) {
            self.io.addresses.reset_received();
            self.io.attach_addresses();
        }
    }
}
