//! Gives each election's trace one span of the service `<cluster>/elections`.
//!
//! Jaeger lists the newest traces that have a span of the chosen service. A member's own service is
//! full of signs of life and job attempts, while this one lists only the elections, whoever won.

use std::collections::VecDeque;
use std::time::Duration;

use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    IdGenerator as _, RandomIdGenerator, Span, SpanData, SpanEvents, SpanLinks, SpanProcessor,
};

use crate::host::sync::Mutex;
use crate::telemetry::batch::outbox::SpanSender;
use crate::telemetry::keys::{self, span};

/// Without `raft.node.id`, no reader takes the span for a member's.
const COPIED: [&str; 3] = ["raft.cluster.id", "raft.group.id", "raft.election.id"];
/// An election that is still open has no final value of these.
const COPIED_AT_END: [&str; 2] = [keys::TERM, "raft.summary"];
/// More open elections than a member has groups.
const OPEN_MAX: usize = 16_384;

/// The span processor of a member.
#[derive(Debug)]
pub(super) struct Indexer {
    own: SpanSender,
    index: Option<SpanSender>,
    /// The elections that are still open, and have their index span already.
    open: Mutex<VecDeque<SpanId>>,
}

impl Indexer {
    pub(super) fn new(own: SpanSender, index: Option<SpanSender>) -> Indexer {
        Indexer { own, index, open: Mutex::default() }
    }

    /// Returns the index span, if `span` is the first export of an election: its end, or else the
    /// snapshot by which it survives a kill.
    fn index_of(&self, span: &SpanData) -> Option<SpanData> {
        if span.name.starts_with(span::ELECTION) {
            let id = span.span_context.span_id();
            let mut open = self.open.lock();
            let indexed = open.iter().position(|it| *it == id).and_then(|at| open.remove(at));
            return indexed.is_none().then(|| index_span(span, id, true));
        }

        let mut open = is_snapshot_of_election(span).then(|| self.open.lock())?;
        let id = span.parent_span_id;
        if open.contains(&id) {
            return None;
        }
        if open.len() == OPEN_MAX {
            open.pop_front();
        }
        open.push_back(id);
        Some(index_span(span, id, false))
    }
}

impl SpanProcessor for Indexer {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        if let Some(sender) = &self.index
            && let Some(index) = self.index_of(&span)
        {
            sender.on_end(index);
        }
        self.own.on_end(span);
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.own.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.own.shutdown_with_timeout(timeout)
    }
}

fn is_snapshot_of_election(span: &SpanData) -> bool {
    let mut original = span.attributes.iter().filter(|it| it.key.as_str() == "raft.snapshot.of");
    span.name == span::SNAPSHOT && original.any(|it| it.value.as_str().starts_with(span::ELECTION))
}

/// Returns a child of the election, at its start and without a duration.
fn index_span(of: &SpanData, election: SpanId, has_ended: bool) -> SpanData {
    let is_copied =
        |key: &str| COPIED.contains(&key) || (has_ended && COPIED_AT_END.contains(&key));
    let attributes = of.attributes.iter().filter(|pair| is_copied(pair.key.as_str()));

    let context = &of.span_context;
    let id = RandomIdGenerator::default().new_span_id();
    let state = context.trace_state().clone();
    SpanData {
        span_context: SpanContext::new(context.trace_id(), id, context.trace_flags(), false, state),
        parent_span_id: election,
        parent_span_is_remote: false,
        span_kind: SpanKind::Internal,
        name: span::INDEX.into(),
        start_time: of.start_time,
        end_time: of.start_time,
        attributes: attributes.cloned().collect(),
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: Status::Unset,
        instrumentation_scope: of.instrumentation_scope.clone(),
    }
}

#[cfg(test)]
mod tests {
    use opentelemetry::KeyValue;
    use opentelemetry_sdk::testing::trace::new_test_export_span_data;

    use super::*;
    use crate::host::sync::Arc;
    use crate::telemetry::batch::outbox::{Batching, Outbox};
    use crate::telemetry::batch::reporter::{Reporter, Subject};

    #[test]
    fn an_open_election_is_indexed_by_its_first_snapshot_and_never_again() {
        let reporter = Arc::new(Reporter::new("spans", Subject::default()));
        let indexer = Indexer::new(Outbox::new(reporter, Batching::default()).sender(), None);
        let election = SpanData { name: "raft.election.won".into(), ..new_test_export_span_data() };
        let id = election.span_context.span_id();
        let snapshot = |of: &'static str| SpanData {
            name: span::SNAPSHOT.into(),
            parent_span_id: id,
            attributes: vec![KeyValue::new("raft.snapshot.of", of), KeyValue::new(keys::TERM, 1)],
            ..new_test_export_span_data()
        };

        assert!(indexer.index_of(&snapshot("raft.vote")).is_none());
        let index = indexer.index_of(&snapshot("raft.election")).expect("a kill may follow");
        assert_eq!((index.parent_span_id, &index.attributes[..]), (id, &[][..]));

        assert!(indexer.index_of(&snapshot("raft.election")).is_none());
        assert!(indexer.index_of(&election).is_none());
        assert!(indexer.open.lock().is_empty());
    }
}
