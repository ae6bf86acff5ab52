//! A memory-bounded queue of the spans that no collector has acknowledged yet. A batch holds the
//! spans of one sending tracer provider.

use std::collections::BTreeMap;
use std::sync::Arc;

use opentelemetry::{Array, KeyValue, Value};
use opentelemetry_sdk::trace::SpanData;

use super::priority::Priority;

pub(super) const QUEUE_BYTES_MAX: usize = 8 << 20;
/// The size limit of one export request: well below the 4 MiB that gRPC servers accept by default.
pub(super) const BATCH_BYTES_MAX: usize = 1 << 20;

/// A span's priority and arrival number. The least important sorts last, and is evicted first.
type QueueKey = (Priority, u64);

/// Spans that are being sent. They stay queued until they are settled.
pub(super) type Batch = Vec<(QueueKey, Arc<SpanData>)>;

#[derive(Debug)]
struct Entry {
    /// The index of the tracer provider that the span came from.
    sender: usize,
    span: Arc<SpanData>,
    bytes: usize,
    in_flight: bool,
    /// It was in an export that failed for an unknown reason, so it may be that reason.
    is_suspect: bool,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    entries: BTreeMap<QueueKey, Entry>,
    arrived: u64,
    arrived_bytes: u64,
    bytes: usize,
    routine: usize,
    /// The limit on `routine`, the number of `Agent` and `Routine` spans: `OTEL_BSP_MAX_QUEUE_SIZE`.
    routine_max: Option<usize>,
}

impl Queue {
    pub(super) fn new(routine_max: Option<usize>) -> Queue {
        Queue { routine_max, ..Queue::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Queues a span, and returns the evicted spans with their senders. A span that is evicted in
    /// flight may still arrive, so it is not among them: see [`Queue::release`].
    pub(super) fn push(
        &mut self,
        sender: usize,
        mut span: SpanData,
    ) -> Vec<(usize, Arc<SpanData>)> {
        span.attributes.shrink_to_fit();
        let (priority, bytes, span) = (Priority::of(&span), memory_size(&span), Arc::new(span));
        if bytes > QUEUE_BYTES_MAX {
            return vec![(sender, span)];
        }

        self.arrived += 1;
        self.arrived_bytes += bytes as u64;
        self.bytes += bytes;
        self.routine += usize::from(priority >= Priority::Agent);
        let entry = Entry { sender, span, bytes, in_flight: false, is_suspect: false };
        self.entries.insert((priority, self.arrived), entry);

        let mut lost = Vec::new();
        while self.bytes > QUEUE_BYTES_MAX || self.routine_max.is_some_and(|max| self.routine > max)
        {
            let Some(entry) = self.next_to_evict().and_then(|key| self.remove(key)) else {
                break;
            };
            if !entry.in_flight {
                lost.push((entry.sender, entry.span));
            }
        }
        lost
    }

    /// The number of the newest span.
    pub(super) fn arrived(&self) -> u64 {
        self.arrived
    }

    /// The bytes of all spans that were ever queued.
    pub(super) fn arrived_bytes(&self) -> u64 {
        self.arrived_bytes
    }

    /// Whether a span up to that number is still queued, among the suspects or else the others.
    pub(super) fn holds(&self, up_to: u64, suspects: bool) -> bool {
        self.entries.iter().any(|((_, number), it)| *number <= up_to && it.is_suspect == suspects)
    }

    /// Marks the sender's next spans as in flight: suspects, or else the others. Returns them, and
    /// whether the sender has more of either kind.
    pub(super) fn batch(
        &mut self,
        sender: usize,
        spans_max: usize,
        suspects: bool,
    ) -> (Batch, bool) {
        let (mut batch, mut bytes, mut has_more) = (Batch::new(), 0, false);
        for (key, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.sender == sender) {
            if entry.is_suspect != suspects {
                has_more = true;
                continue;
            }

            bytes += entry.bytes;
            if !batch.is_empty() && (batch.len() >= spans_max || bytes > BATCH_BYTES_MAX) {
                return (batch, true);
            }
            entry.in_flight = true;
            batch.push((*key, Arc::clone(&entry.span)));
        }
        (batch, has_more)
    }

    pub(super) fn suspect(&mut self, batch: &Batch) {
        for (key, _) in batch {
            self.entries.entry(*key).and_modify(|entry| entry.is_suspect = true);
        }
    }

    /// Removes a batch that will not be sent again.
    pub(super) fn settle(&mut self, batch: &Batch) {
        for (key, _) in batch {
            self.remove(*key);
        }
    }

    /// Requeues a batch for a retry. Returns those of its spans that were evicted meanwhile.
    pub(super) fn release(&mut self, mut batch: Batch) -> Batch {
        // Clear `in_flight` of the spans that are still queued. The others remain in `batch`.
        batch.retain(|(key, _)| {
            self.entries.get_mut(key).map(|entry| entry.in_flight = false).is_none()
        });
        batch
    }

    /// Returns the oldest span of the least important priority.
    fn next_to_evict(&self) -> Option<QueueKey> {
        let (&(lowest, _), _) = self.entries.last_key_value()?;
        self.entries.range((lowest, 0)..).next().map(|(key, _)| *key)
    }

    fn remove(&mut self, key: QueueKey) -> Option<Entry> {
        let entry = self.entries.remove(&key)?;
        self.bytes -= entry.bytes;
        self.routine -= usize::from(key.0 >= Priority::Agent);
        Some(entry)
    }
}

/// Estimates the bytes that a queued span takes. Shared and static strings count in full.
fn memory_size(span: &SpanData) -> usize {
    let events =
        span.events.iter().map(|e| size_of_val(e) + e.name.len() + attributes_size(&e.attributes));
    let links = span.links.iter().map(|link| size_of_val(link) + attributes_size(&link.attributes));
    let status = match &span.status {
        opentelemetry::trace::Status::Error { description } => description.len(),
        _ => 0,
    };
    let fixed = size_of::<SpanData>() + size_of::<(QueueKey, Entry)>();
    fixed
        + span.name.len()
        + status
        + attributes_size(&span.attributes)
        + events.chain(links).sum::<usize>()
}

fn attributes_size(attributes: &[KeyValue]) -> usize {
    let heap = |value: &Value| match value {
        Value::String(text) => text.as_str().len(),
        Value::Array(Array::String(texts)) => {
            texts.iter().map(|text| size_of_val(text) + text.as_str().len()).sum()
        }
        Value::Array(Array::Bool(values)) => values.len(),
        Value::Array(Array::I64(values)) => size_of_val(values.as_slice()),
        Value::Array(Array::F64(values)) => size_of_val(values.as_slice()),
        _ => 0,
    };
    attributes.iter().map(|p| size_of_val(p) + p.key.as_str().len() + heap(&p.value)).sum()
}

#[cfg(test)]
mod tests {
    use opentelemetry_sdk::testing::trace::new_test_export_span_data;

    use super::*;

    /// Eight of these fill the queue.
    fn large(name: &'static str) -> SpanData {
        let attributes = vec![KeyValue::new("text", "x".repeat(QUEUE_BYTES_MAX / 8 - 2_000))];
        SpanData { name: name.into(), attributes, ..new_test_export_span_data() }
    }

    #[test]
    fn routine_spans_are_evicted_first_then_liveness_then_other_evidence_then_the_oldest_elections()
    {
        let mut queue = Queue::default();
        let first = ["raft.vote", "raft.handover", "raft.alive", "raft.heartbeat.request", "task"];
        let names = first.into_iter().chain(["raft.establish"; 8]).chain(["late task"]);
        let lost: Vec<_> = names.flat_map(|name| queue.push(0, large(name))).collect();
        assert_eq!(
            lost.iter().map(|(_, span)| &*span.name).collect::<Vec<_>>(),
            [
                "raft.heartbeat.request",
                "task",
                "raft.alive",
                "raft.handover",
                "raft.vote",
                "late task"
            ]
        );
        assert!(queue.bytes <= QUEUE_BYTES_MAX && queue.len() == 8);
    }

    #[test]
    fn a_frequent_job_evicts_neither_an_election_nor_a_lost_run() {
        let mut queue = Queue::default();
        let names = ["raft.vote", "raft.job.lost"].into_iter().chain(["raft.job"; 8]);
        let lost: Vec<_> = names.flat_map(|name| queue.push(0, large(name))).collect();
        assert_eq!(lost.iter().map(|(_, span)| &*span.name).collect::<Vec<_>>(), ["raft.job"; 2]);
    }

    #[test]
    fn a_span_evicted_in_flight_is_lost_only_if_its_export_fails() {
        let mut queue = Queue::new(Some(1));
        assert!(queue.push(0, large("first")).is_empty());
        let (batch, _) = queue.batch(0, 512, false);
        assert!(queue.push(0, large("second")).is_empty());
        assert_eq!(queue.release(batch).len(), 1);
        let (batch, _) = queue.batch(0, 512, false);
        assert!(queue.release(batch).is_empty());
        assert_eq!(queue.push(0, large("third")).len(), 1);
    }
}
