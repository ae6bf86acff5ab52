//! What the groups of a driver share: everything through which a step reaches the world.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::calls::Calls;
use super::deadlines::Deadlines;
use super::mailbox::MailSender;
use super::observers::Observers;
use super::writer::Writer;
use crate::clock::Clock;
use crate::event::CallId;
use crate::node::Output;
use crate::observer::DriverGauges;
use crate::transport::{Health, Inbox, Responder};
use crate::types::Time;

pub(super) struct Io {
    pub(super) clock: Clock,
    pub(super) mail: MailSender,
    pub(super) inbox: Inbox,
    pub(super) writer: Writer,
    pub(super) calls: Calls,
    pub(super) observers: Observers,
    pub(super) gauges: Arc<DriverGauges>,
    pub(super) deadlines: Deadlines,
    /// Requests that wait for this node's reply.
    pub(super) open_requests: BTreeMap<CallId, OpenRequest>,
    next_call: CallId,
    /// Groups that were not told to leave.
    staying: BTreeSet<usize>,
    /// Groups whose newest write failed.
    storage_failed: BTreeSet<usize>,
    /// A pause was noticed, and what arrived in it has not been read yet.
    pub(super) has_paused: bool,
    /// Emptied after each step, its memory kept.
    pub(super) out: Output,
}

/// A request that waits for this node's reply.
#[derive(Debug)]
pub(super) struct OpenRequest {
    pub(super) group: usize,
    pub(super) reply: Responder,
    /// Whether the asker traces it, and so compares the clocks.
    pub(super) is_traced: bool,
}

impl Io {
    pub(super) fn new(
        groups: usize,
        (clock, mail, inbox): (Clock, MailSender, Inbox),
        (writer, calls, observers): (Writer, Calls, Observers),
    ) -> Io {
        Io {
            gauges: inbox.driver_gauges().clone(),
            clock,
            mail,
            inbox,
            writer,
            calls,
            observers,
            deadlines: Deadlines::of(groups),
            open_requests: BTreeMap::new(),
            next_call: CallId(0),
            staying: (0..groups).collect(),
            storage_failed: BTreeSet::new(),
            has_paused: false,
            out: Output::default(),
        }
    }

    /// Gives a request its number, under which the core answers it.
    pub(super) fn open_request(&mut self, request: OpenRequest) -> CallId {
        let call = self.next_call;
        self.next_call = CallId(call.0.wrapping_add(1));
        self.open_requests.insert(call, request);
        call
    }

    /// A group was told to leave. The member leaves once all of its groups do.
    pub(super) fn note_leaving(&mut self, group: usize) {
        self.staying.remove(&group);
        if self.staying.is_empty() {
            self.inbox.condition().worsen(Health::Stopping);
        }
    }

    pub(super) fn note_storage_failed(&mut self, group: usize) {
        self.storage_failed.insert(group);
        self.inbox.condition().worsen(Health::StorageFailed);
    }

    /// The member is well again once no write of any group has failed since.
    pub(super) fn note_storage_healed(&mut self, group: usize) {
        self.storage_failed.remove(&group);
        if self.storage_failed.is_empty() {
            self.inbox.condition().heal();
        }
    }

    /// Removes what is left of a group that has left. Requests that wait for it go unanswered.
    pub(super) fn remove(&mut self, group: usize) {
        self.deadlines.set(group, Time::NEVER);
        self.open_requests.retain(|_, request| request.group != group);
        self.storage_failed.remove(&group);
        self.note_leaving(group);
    }
}
