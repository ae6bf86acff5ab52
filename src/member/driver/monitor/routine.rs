//! Recognizes the steps that only replicate an update of the job table, promptly and in an
//! unchanged group. A run of a job takes two such commits, so journals and spans summarize them.
//!
//! **Invariant:** an event that could show a broken rule is never routine. The exception is
//! `Committed`, whose record the summaries keep.
//!
//! All other events are recorded in full.

use std::sync::Arc;

use crate::observe::job_table::is_table;
use crate::observe::observer::RoutineEvents;
use crate::raft::event::{CallId, Event, EventKind, PersistCause, WriteId};
use crate::raft::message::RequestId;
use crate::raft::message::RequestKind::AppendEntries;
use crate::raft::node::Node;
use crate::raft::record::{Record, RecordId};
use crate::raft::types::NodeId;

#[derive(Debug, Clone, Default)]
pub(super) struct RoutineSteps {
    /// The node's record after its last step with events.
    record: Option<Arc<Record>>,
    kept: Kept,
}

/// The newest record, request, call, write and vote whose events were not routine, and so were
/// kept. If the start of an operation was kept, its end is kept too. Ids only rise, so an id above
/// the one here belongs to an operation that began as routine. A request is outgoing, and a call
/// incoming.
#[derive(Debug, Clone, Default)]
struct Kept {
    record: Option<RecordId>,
    request: Option<RequestId>,
    call: CallId,
    write: WriteId,
    vote: Option<NodeId>,
}

impl RoutineSteps {
    /// Returns a marker for the observers if all `events` of one step are routine.
    pub(super) fn classify(&mut self, node: &Node, events: &[Event]) -> Option<RoutineEvents> {
        let last = events.last()?;
        let record = node.hard_state().record.as_ref()?;

        let before = self.record.replace(record.clone());
        if !before.is_some_and(|before| only_updates_table(&before, record)) {
            self.kept.record = Some(record.id);
        }

        let is_only_table_update = Some(record.id) > self.kept.record
            && record.id.term == node.term()
            && !node.is_changing_members();
        if is_only_table_update && events.iter().all(|event| self.is_routine(node, event)) {
            return Some(RoutineEvents { who: last.who.clone(), last: last.sequence });
        }

        events.iter().for_each(|event| self.keep(event));
        None
    }

    fn is_routine(&self, node: &Node, event: &Event) -> bool {
        use EventKind as E;
        let kept = &self.kept;
        if event.leader.is_none() || event.voted_for != kept.vote {
            return false;
        }

        // From this duration on, `why` calls a disk slow.
        let slow = node.timing().election_timeout_min / 3;
        match &event.kind {
            E::RecordAppended { id, .. } | E::RecordAccepted { id, .. } | E::Committed { id } => {
                id.term == event.term && Some(*id) > kept.record
            }
            E::RequestSent { kind, .. } | E::RequestReceived { kind, .. } => *kind == AppendEntries,
            E::ReplyReceived { id, verdict, processing_time, .. } => {
                Some(*id) > kept.request && verdict.is_granted() && *processing_time < slow
            }
            // A follower may be down for days. As for heartbeats, `PeerLost` reports that once.
            E::CallFailed { id, .. } => Some(*id) > kept.request,
            E::RequestAnswered { call, verdict, .. } => *call > kept.call && verdict.is_granted(),
            E::PersistStarted { causes, .. } => causes.iter().all(|cause| {
                matches!(cause, PersistCause::OwnRecord | PersistCause::Record { .. })
            }),
            E::PersistEnded { write, took } => *write > kept.write && *took < slow,
            _ => false,
        }
    }

    fn keep(&mut self, event: &Event) {
        self.kept.vote.clone_from(&event.voted_for);
        match event.kind {
            EventKind::RequestSent { id, .. } => self.kept.request = Some(id),
            EventKind::RequestReceived { call, .. } => self.kept.call = call,
            EventKind::PersistStarted { write, .. } | EventKind::PersistStalled { write, .. } => {
                self.kept.write = write;
            }
            _ => {}
        }
    }
}

fn only_updates_table(before: &Record, after: &Record) -> bool {
    is_table(&after.proclaimed)
        && before.id.term == after.id.term
        && before.members == after.members
}
