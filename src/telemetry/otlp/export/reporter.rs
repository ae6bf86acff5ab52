//! Logs failed exports at a limited rate, and counts the lost items.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use opentelemetry::KeyValue;
use opentelemetry::metrics::Counter;

use super::response::Accepted;
use crate::host::secrets::{Secrets, without_passwords};
use crate::host::sync::{Mutex, OnceLock};
use crate::telemetry::TARGET;
use crate::telemetry::otlp::outage::Outage;
use crate::telemetry::otlp::settings::Route;

const REASON_CHARS_MAX: usize = 300;

/// Reports the export results of one signal to one collector, for all providers together.
#[derive(Debug)]
pub(in crate::telemetry::otlp) struct Reporter {
    signal: &'static str,
    endpoint: String,
    /// The credentials to hide in log lines, because a collector may quote one that it refuses.
    secrets: Secrets,
    state: Mutex<State>,
    unsupported: AtomicBool,
    /// `raft.telemetry.dropped` of the application, for losses that belong to no group.
    counter: OnceLock<Counter<u64>>,
}

#[derive(Debug, Default)]
struct State {
    /// These three limit the lines `export_failed`, `export_lost` and `export_warning`, in order.
    outage: Outage,
    losses: Outage,
    warnings: Outage,
    lost: u64,
    /// Losses that no line has reported yet, and the newest reason.
    unreported: Option<(u64, String)>,
    /// The reason why the newest export did not arrive in full.
    problem: Option<String>,
}

impl State {
    fn record_loss(&mut self, count: u64, reason: &str) {
        if count > 0 {
            self.lost = self.lost.saturating_add(count);
            let before = self.unreported.take().map_or(0, |(before, _)| before);
            self.unreported = Some((before.saturating_add(count), reason.to_owned()));
        }
    }
}

impl Reporter {
    pub(super) fn new(signal: &'static str, route: &Route) -> Reporter {
        Reporter {
            signal,
            endpoint: route.endpoint.clone(),
            secrets: route.secrets.clone(),
            state: Mutex::default(),
            unsupported: AtomicBool::new(false),
            counter: OnceLock::new(),
        }
    }

    pub(in crate::telemetry::otlp) fn set_drop_counter(&self, counter: Counter<u64>) {
        let _ = self.counter.set(counter);
    }

    /// Counts a loss that belongs to no group.
    pub(super) fn count(&self, item: &'static str, count: u64) {
        self.count_as(&[KeyValue::new("raft.telemetry.item", item)], count);
    }

    pub(super) fn count_as(&self, attributes: &[KeyValue], count: u64) {
        if let Some(counter) = self.counter.get().filter(|_| count > 0) {
            counter.add(count, attributes);
        }
    }

    pub(in crate::telemetry::otlp) fn lost(&self) -> u64 {
        self.state.lock().lost
    }

    /// Describes why the newest export did not arrive in full.
    pub(super) fn problem(&self) -> Option<String> {
        let problem = self.state.lock().problem.clone()?;
        // The status leaves this host, and some collectors take their token in the path.
        Some(format!("export to {} fails: {problem}", without_passwords(&self.endpoint)))
    }

    /// Logs once that the collector does not accept this signal. Jaeger and Tempo take only traces,
    /// so this is not a loss.
    pub(super) fn unsupported(&self) {
        let (signal, endpoint) = (self.signal, self.endpoint.as_str());
        if !self.unsupported.swap(true, Ordering::Relaxed) {
            tracing::info!(
                name: "raft.telemetry.not_taken",
                target: TARGET,
                endpoint,
                signal,
                "{endpoint} does not accept {signal}: none are exported"
            );
        }
    }

    /// Records a loss without logging it yet, because a span may end inside a `tracing` subscriber.
    pub(super) fn record_loss(&self, count: u64, reason: &str) {
        let mut state = self.state.lock();
        state.outage.add(count);
        state.record_loss(count, reason);
    }

    /// Reports a failed export: `lost` items are dropped, and `waiting` ones will be retried.
    pub(super) fn failed(&self, reason: &str, lost: u64, waiting: usize) {
        let (signal, endpoint) = (self.signal, self.endpoint.as_str());
        let reason = self.printable(reason);
        let mut state = self.state.lock();
        state.problem = Some(reason.clone());
        state.record_loss(lost, &reason);
        let outage = state.outage.fail(Instant::now(), lost);
        drop(state);

        if let Some(outage) = outage {
            let retried = if waiting > 0 { format!(", {waiting} queued") } else { String::new() };
            tracing::warn!(
                name: "raft.telemetry.export_failed",
                target: TARGET,
                endpoint,
                signal,
                lost = outage.lost,
                waiting,
                "{signal} cannot be exported to {endpoint}: {reason} (for {outage}{retried})"
            );
        }
        self.report_losses();
    }

    /// Reports an export that the collector accepted in full or in part.
    pub(super) fn accepted(&self, accepted: &Accepted) {
        let (signal, endpoint, now) = (self.signal, self.endpoint.as_str(), Instant::now());
        let message = self.printable(&accepted.message);
        let rejected = (accepted.rejected > 0).then(|| match message.as_str() {
            "" => "rejected by the collector".to_owned(),
            why => format!("rejected by the collector: {why}"),
        });
        let mut state = self.state.lock();
        let ended = state.outage.succeed(now);

        // In OTLP, a message without rejected items is a warning.
        let warns =
            rejected.is_none() && !message.is_empty() && state.warnings.fail(now, 0).is_some();
        state.problem.clone_from(&rejected);
        drop(state);

        if let Some(ended) = ended {
            // WARN like the failure that it ends, so that the same log filter shows both.
            tracing::warn!(
                name: "raft.telemetry.export_resumed",
                target: TARGET,
                endpoint,
                signal,
                lost = ended.lost,
                "{signal} are exported to {endpoint} again (after {ended})"
            );
        }
        if warns {
            tracing::warn!(
                name: "raft.telemetry.export_warning",
                target: TARGET,
                endpoint,
                signal,
                "{endpoint} accepted {signal} with a warning: {message}"
            );
        }

        if let Some(rejected) = rejected {
            self.record_loss(accepted.rejected, &rejected);
        }
        self.report_losses();
    }

    /// Logs the losses that the rate limit held back, and the items still queued at shutdown.
    pub(in crate::telemetry::otlp) fn close(&self, abandoned: u64) {
        if abandoned > 0 {
            let problem = self.state.lock().problem.clone();
            let problem = problem.unwrap_or_else(|| "no response in time".to_owned());
            self.record_loss(abandoned, &format!("still queued at shutdown: {problem}"));
        }
        // Reset the rate limit, so that this last line is logged.
        self.state.lock().losses = Outage::default();
        self.report_losses();
    }

    /// Logs the unreported losses, if the rate limit allows a line.
    fn report_losses(&self) {
        let mut state = self.state.lock();
        if state.unreported.is_none() || state.losses.fail(Instant::now(), 0).is_none() {
            return;
        }
        let Some((lost, reason)) = state.unreported.take() else { return };
        let (signal, endpoint, total) = (self.signal, self.endpoint.as_str(), state.lost);
        drop(state);
        let items = if signal == "metrics" { "data points" } else { signal };
        tracing::warn!(
            name: "raft.telemetry.export_lost",
            target: TARGET,
            endpoint,
            signal,
            lost,
            total,
            "{lost} {items} for {endpoint} were lost ({total} since the start): {reason}"
        );
    }

    /// Returns `text` as one line of limited length, without credentials.
    fn printable(&self, text: &str) -> String {
        let text = self.secrets.mask(text);
        text.chars().take(REASON_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect()
    }
}
