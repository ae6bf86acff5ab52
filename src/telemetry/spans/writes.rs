//! Records disk writes: a `raft.hard_state.persist` span under each operation that waits for one.
//!
//! `start`, `end` and `fail` return the trace context for the event's log line.

use std::collections::BTreeMap;

use opentelemetry::trace::SpanKind;
use opentelemetry::{Array, KeyValue, StringValue, Value};

use super::trace::Trace;
use super::tree::{EarlyEnd, Key};
use crate::raft::event::{Event, PersistCause, WriteId};
use crate::raft::types::TraceContext;
use crate::telemetry::keys::{self, span};

#[derive(Debug, Default)]
pub(super) struct Writes {
    open: BTreeMap<WriteId, Vec<Key>>,
}

impl Writes {
    /// Opens a span under each operation that waits for the write. `waiting` pairs each cause with
    /// its operation, if it has one; a raised term has none.
    pub(super) fn start(
        &mut self,
        trace: &mut Trace,
        event: &Event,
        write: WriteId,
        waiting: Vec<(PersistCause, Option<Key>)>,
    ) -> TraceContext {
        let mut causes_by_parent: Vec<(Key, Vec<&'static str>)> = Vec::new();
        let mut unattached = Vec::new();
        for (cause, parent) in waiting {
            let Some(parent) = parent.filter(|key| trace.tree.is_open(*key)) else {
                unattached.push(cause.code());
                continue;
            };
            match causes_by_parent.iter_mut().find(|(key, _)| *key == parent) {
                Some((_, codes)) => codes.push(cause.code()),
                None => causes_by_parent.push((parent, vec![cause.code()])),
            }
        }

        // If no operation waits, the write goes under the span that takes this instant's events.
        if causes_by_parent.is_empty() {
            let parent = trace.operation(event.at).or_else(|| trace.current_transition(event.at));
            causes_by_parent.extend(parent.map(|parent| (parent, Vec::new())));
        }

        // Causes without an operation are listed on every span.
        let mut keys = Vec::with_capacity(causes_by_parent.len());
        for (parent, mut codes) in causes_by_parent {
            codes.extend(&unattached);
            let mut plan = trace.plan(event, span::PERSIST, SpanKind::Internal);
            // The write goes on even if its operation ends.
            let unfinished = keys::flag("raft.hard_state.unfinished", true);
            plan.early_end = EarlyEnd { outlives_parent: true, ..[unfinished].into() };
            plan.attributes.extend(keys::in_term(&event.who, event.term));
            plan.attributes.extend([keys::count("raft.hard_state.write", write.0), causes(codes)]);
            keys.push(trace.tree.child(parent, plan));
        }
        let log_context = keys.first().map(|key| trace.tree.log_context(*key));
        if !keys.is_empty() {
            self.open.insert(write, keys);
        }
        log_context.unwrap_or_default()
    }

    pub(super) fn end(&mut self, trace: &mut Trace, event: &Event, write: WriteId) -> TraceContext {
        let mut log_context = None;
        for key in self.take_up_to(write) {
            log_context.get_or_insert(trace.tree.log_context(key));
            trace.tree.end(key, event.at);
        }
        // A transition span stays open until its last write has ended.
        trace.end_written_transitions(event.at);
        log_context.unwrap_or_default()
    }

    pub(super) fn fail(
        &mut self,
        trace: &mut Trace,
        event: &Event,
        write: WriteId,
        error: &str,
    ) -> TraceContext {
        let keys = self.take_up_to(write);
        let log_context = keys.first().map(|key| trace.tree.log_context(*key));
        for key in keys {
            trace.tree.fail(key, "storage_error", error.to_owned());
            trace.tree.end(key, event.at);
        }
        log_context.unwrap_or_else(|| trace.add_event(event))
    }

    /// Takes the spans of all writes up to `write`: its end also completes the earlier ones.
    fn take_up_to(&mut self, write: WriteId) -> Vec<Key> {
        let later = self.open.split_off(&WriteId(write.0.saturating_add(1)));
        std::mem::replace(&mut self.open, later).into_values().flatten().collect()
    }

    /// Forgets the writes whose spans have all ended.
    pub(super) fn sweep(&mut self, trace: &Trace) {
        self.open.retain(|_, keys| keys.iter().any(|key| trace.tree.is_open(*key)));
    }
}

fn causes(codes: Vec<&'static str>) -> KeyValue {
    let codes = codes.into_iter().map(StringValue::from).collect();
    KeyValue::new("raft.hard_state.causes", Value::Array(Array::String(codes)))
}
