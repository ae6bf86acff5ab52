//! Keeps the spans of failed exports, so that a collector's restart loses no election.
//!
//! An exporter's error does not say whether it is temporary. So the backlog is sent only after
//! another export has succeeded, and a batch that keeps failing even then counts as rejected.

use std::collections::VecDeque;

use opentelemetry_sdk::trace::SpanData;

use super::priority::Priority;

/// The room for each priority, so that model calls displace no election.
const SPANS_MAX: usize = 4096;
const RESENDS_MAX: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// By priority. `Routine` spans are not kept, since each would be copied before its export.
    spans: [VecDeque<SpanData>; Priority::Routine as usize],
    /// How often in a row sending the first batch has failed.
    failures: u32,
}

impl Backlog {
    /// Copies the spans that are worth a second export.
    pub(super) fn select(batch: &[SpanData]) -> Vec<SpanData> {
        batch.iter().filter(|span| Priority::of(span) != Priority::Routine).cloned().collect()
    }

    pub(super) fn len(&self) -> usize {
        self.spans.iter().map(VecDeque::len).sum()
    }

    /// Adds selected spans. Returns how many older ones had to make room.
    pub(super) fn keep(&mut self, selected: Vec<SpanData>) -> usize {
        let mut displaced = 0;
        for span in selected {
            let kept = &mut self.spans[Priority::of(&span) as usize];
            if kept.len() == SPANS_MAX {
                kept.pop_front();
                displaced += 1;
            }
            kept.push_back(span);
        }
        displaced
    }

    /// Sends batches until `export` fails. Returns the number of spans that it gave up on.
    pub(super) fn resend(
        &mut self,
        batch_max: usize,
        mut export: impl FnMut(Vec<SpanData>) -> bool,
    ) -> usize {
        while let Some(kept) = self.spans.iter_mut().find(|kept| !kept.is_empty()) {
            let count = kept.len().min(batch_max);
            let is_sent = export(kept.range(..count).cloned().collect());
            if !is_sent && self.failures + 1 < RESENDS_MAX {
                self.failures += 1;
                return 0;
            }

            kept.drain(..count);
            self.failures = 0;
            if !is_sent {
                return count;
            }
        }
        0
    }
}
