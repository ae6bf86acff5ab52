//! The span of one attempt.

use super::machine::{End, Start};
use crate::elector::Leadership;
use crate::types::TraceContext;

/// Clones share the span.
#[derive(Debug, Clone)]
pub(super) struct AttemptSpan(TraceContext);

impl AttemptSpan {
    /// Begins the span before the start is committed, so that the table can name it.
    pub(super) fn begin(_lead: &Leadership, _job: &str, _start: &Start) -> AttemptSpan {
        AttemptSpan(TraceContext::NONE)
    }

    pub(super) fn context(&self) -> TraceContext {
        self.0
    }

    /// Makes this span the parent of the spans that `work` starts.
    pub(super) async fn instrument<T>(&self, work: impl Future<Output = T>) -> T {
        work.await
    }

    pub(super) fn end(&self, _end: &End, _gave_up: bool) {}
}
