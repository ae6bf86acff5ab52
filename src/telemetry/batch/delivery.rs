//! Sends one provider's batches, until the destination has accepted or refused each.
//!
//! An application's exporter does not say whether a failure is temporary. Its failed spans become
//! *suspects*, and other spans go first. If those arrive and the suspects still fail, it is the
//! suspects that the destination refuses.

use std::time::{Duration, Instant};

use opentelemetry_sdk::trace::SpanData;

use super::outbox::{Retry, SpanSender};
use super::outcome::{Accepted, ExportResult, Failure, FailureKind, backoff};
use super::queue::Batch;

/// Suspects are dropped once they have failed this often right after a success.
const STRIKES_MAX: u32 = 3;

struct Delivery {
    sender: SpanSender,
    /// It halves if a request is too large or times out, and doubles again with each success.
    batch_size: usize,
    /// The exports that have failed since the last success.
    failures: u32,
    strikes: u32,
    retry: Option<Retry>,
}

impl SpanSender {
    /// Passes this sender's batches to `export`, until the outbox is closed.
    pub(in crate::telemetry) async fn deliver<F>(self, export: impl Fn(Vec<SpanData>) -> F)
    where
        F: Future<Output = ExportResult>,
    {
        let batch_size = self.outbox.settings.batch_max();
        let mut delivery =
            Delivery { sender: self, batch_size, failures: 0, strikes: 0, retry: None };

        while let Some((batch, are_suspects)) = delivery.next_batch().await {
            let spans = batch.iter().map(|(_, span)| SpanData::clone(span)).collect();
            let result = export(spans).await;
            if delivery.sender.outbox.is_closed() {
                return;
            }

            match result {
                Ok(accepted) => delivery.record_success(&batch, are_suspects, accepted),
                Err(failure) => delivery.record_failure(batch, are_suspects, &failure),
            }
        }
    }
}

impl Delivery {
    async fn next_batch(&mut self) -> Option<(Batch, bool)> {
        self.sender.next_batch(self.batch_size, self.retry.take(), self.failures == 0).await
    }

    fn record_success(&mut self, batch: &Batch, are_suspects: bool, mut accepted: Accepted) {
        let outbox = &self.sender.outbox;
        accepted.rejected = accepted.rejected.min(batch.len() as u64);
        outbox.reporter.accepted(&accepted);
        self.sender.settle(batch, accepted.rejected);

        self.batch_size = self.batch_size.saturating_mul(2).min(outbox.settings.batch_max());
        self.failures = 0;
        if are_suspects {
            self.strikes = 0;
        }
    }

    fn record_failure(&mut self, batch: Batch, are_suspects: bool, failure: &Failure) {
        let throttle = match failure.kind {
            FailureKind::TooLarge if batch.len() > 1 => {
                self.batch_size = batch.len() / 2;
                return self.sender.release(batch);
            }
            FailureKind::Retryable(throttle) => throttle,
            FailureKind::Timeout => {
                // A slow link may never carry this much in time.
                self.batch_size = batch.len().div_ceil(2);
                Duration::ZERO
            }
            FailureKind::Unknown => {
                self.strikes += u32::from(are_suspects && self.failures == 0);
                if self.strikes == STRIKES_MAX {
                    self.strikes = 0;
                    return self.give_up(&batch, failure);
                }
                Duration::ZERO
            }
            FailureKind::TooLarge | FailureKind::NotFound | FailureKind::Permanent => {
                return self.give_up(&batch, failure);
            }
        };

        self.sender.outbox.reporter.failed(&failure.reason, 0, self.sender.queued());
        if failure.kind == FailureKind::Unknown {
            self.sender.suspect(&batch);
        }
        self.sender.release(batch);

        self.failures = self.failures.saturating_add(1);
        let backoff = backoff(self.failures);
        self.retry = Some(Retry { failed: Instant::now(), throttle, backoff });
    }

    fn give_up(&self, batch: &Batch, failure: &Failure) {
        let lost = batch.len() as u64;
        self.sender.outbox.reporter.failed(&failure.reason, lost, 0);
        self.sender.settle(batch, lost);
    }
}
