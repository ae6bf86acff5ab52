//! Logs failed exports at a limited rate, and counts the lost items.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use opentelemetry::KeyValue;
use opentelemetry::metrics::Counter;

use super::outage::Outage;
use super::outcome::Accepted;
use crate::host::secrets::Secrets;
use crate::host::sync::{Mutex, OnceLock};
use crate::telemetry::TARGET;

const REASON_CHARS_MAX: usize = 300;

/// Reports the export results of one signal to one collector, for all providers together.
#[derive(Debug)]
pub(in crate::telemetry) struct Reporter {
    signal: &'static str,
    subject: Subject,
    state: Mutex<State>,
    unsupported: AtomicBool,
    /// `raft.telemetry.dropped` of the application, for losses that belong to no group.
    counter: OnceLock<Counter<u64>>,
}

/// The destination, as messages describe it.
#[derive(Debug, Default)]
pub(in crate::telemetry) struct Subject {
    /// Its address, without any secret.
    pub(in crate::telemetry) endpoint: String,
    /// The credentials to hide in log lines, because a collector may quote one that it refuses.
    pub(in crate::telemetry) secrets: Secrets,
    /// The protocol of the exports, and the variable that changes it. Once one has arrived, this is
    /// no longer a possible cause.
    pub(in crate::telemetry) encoding: Option<String>,
    /// The proxy that they go through, and its variable.
    pub(in crate::telemetry) proxy: Option<String>,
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
    has_arrived: bool,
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
    pub(in crate::telemetry) fn new(signal: &'static str, subject: Subject) -> Reporter {
        Reporter {
            signal,
            subject,
            state: Mutex::default(),
            unsupported: AtomicBool::new(false),
            counter: OnceLock::new(),
        }
    }

    pub(in crate::telemetry) fn set_drop_counter(&self, counter: Counter<u64>) {
        let _ = self.counter.set(counter);
    }

    /// Counts a loss that belongs to no group.
    pub(in crate::telemetry) fn count(&self, item: &'static str, count: u64) {
        self.count_as(&[KeyValue::new("raft.telemetry.item", item)], count);
    }

    pub(in crate::telemetry) fn count_as(&self, attributes: &[KeyValue], count: u64) {
        if let Some(counter) = self.counter.get().filter(|_| count > 0) {
            counter.add(count, attributes);
        }
    }

    pub(in crate::telemetry) fn lost(&self) -> u64 {
        self.state.lock().lost
    }

    /// Describes why the newest export did not arrive in full.
    pub(in crate::telemetry) fn problem(&self) -> Option<String> {
        let problem = self.state.lock().problem.clone()?;
        Some(format!("export to {} fails: {problem}", self.subject.endpoint))
    }

    /// Logs once that the collector does not accept this signal. Jaeger and Tempo take only traces,
    /// so this is not a loss.
    pub(in crate::telemetry) fn unsupported(&self) {
        let (signal, endpoint) = (self.signal, self.subject.endpoint.as_str());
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
    pub(in crate::telemetry) fn record_loss(&self, count: u64, reason: &str) {
        let mut state = self.state.lock();
        state.outage.add(count);
        state.record_loss(count, reason);
    }

    /// Reports a failed export: `lost` items are dropped, and `waiting` ones will be retried.
    pub(in crate::telemetry) fn failed(&self, reason: &str, lost: u64, waiting: usize) {
        let (signal, endpoint) = (self.signal, self.subject.endpoint.as_str());
        let reason = self.printable(reason);
        let mut state = self.state.lock();
        let reason = self.with_route(reason, state.has_arrived);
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
    pub(in crate::telemetry) fn accepted(&self, accepted: &Accepted) {
        let (signal, endpoint, now) = (self.signal, self.subject.endpoint.as_str(), Instant::now());
        let message = self.printable(&accepted.message);
        let rejected = (accepted.rejected > 0).then(|| match message.as_str() {
            "" => "rejected by the collector".to_owned(),
            why => format!("rejected by the collector: {why}"),
        });
        let mut state = self.state.lock();
        let ended = state.outage.succeed(now);
        state.has_arrived = true;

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
    pub(in crate::telemetry) fn close(&self, abandoned: u64) {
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
        let (signal, endpoint, total) = (self.signal, self.subject.endpoint.as_str(), state.lost);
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

    /// Adds the choices of this side that may have caused a failure.
    fn with_route(&self, reason: String, has_arrived: bool) -> String {
        let Subject { encoding, proxy, .. } = &self.subject;
        let encoding = if has_arrived { None } else { encoding.as_deref() };
        proxy.as_deref().into_iter().chain(encoding).fold(reason, |text, part| text + "; " + part)
    }

    /// Returns `text` as one line of limited length, without credentials.
    fn printable(&self, text: &str) -> String {
        let text = self.subject.secrets.mask(text);
        text.chars().take(REASON_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect()
    }
}
