//! The builder's observers: the application's own, the journal, the log and the telemetry.

use std::any::Any;
use std::path::{Path, PathBuf};

use super::ElectorBuilder;
use crate::member::elector::StartError;
use crate::observe::journal::{BYTES_MAX, IN_DATA_DIR_BYTES_MAX, Journal, Space};
use crate::observe::observer::explain::recent::Recent;
use crate::observe::observer::log::Log;
use crate::observe::observer::{Observer, Propagator};
use crate::observe::status::TelemetryStatus;

impl ElectorBuilder {
    /// Adds an observer, which receives every event in order. It runs on the observers' thread: one
    /// that blocks delays the other observers, but no heartbeat. [`Observer`] documents what
    /// happens to one that falls behind.
    pub fn observer(mut self, observer: impl Observer) -> Self {
        if let Some(journal) = (&observer as &dyn Any).downcast_ref::<Journal>() {
            self.served_journal.get_or_insert_with(|| journal.source());
        }
        self.observers.push(Box::new(observer));
        self
    }

    /// Turns off the log lines for events, for an application whose own observer logs them.
    pub fn without_event_log(mut self) -> Self {
        self.writes_log = false;
        self
    }

    /// Appends election events to `file` as JSON lines. Repeated failed elections are only counted.
    ///
    /// The member [serves it](crate::guide::http) to clients that may read its status, for
    /// `hustings why HOST:PORT`. The same holds for a [`Journal`] that is added as an observer.
    pub fn journal(mut self, file: impl Into<PathBuf>) -> Self {
        self.journal = Some(file.into());
        self
    }

    /// Limits the total size of the journal, its rotated file and its archive, in bytes.
    /// Default 128 MiB, or 16 MiB for the default journal of a `Service`, which 0 turns off.
    /// `u64::MAX` leaves rotation to another program.
    pub fn journal_bytes_max(mut self, bytes_max: u64) -> Self {
        self.journal_bytes_max = Some(bytes_max);
        self
    }

    /// Keeps the default journal. `directory` is the data directory.
    pub(crate) fn journal_in_data_dir(mut self, directory: &Path) -> Self {
        self.journal_space = Some(Space::new(directory));
        self
    }

    /// Sets how many recent elections this member remembers for
    /// [`Elector::explain`](crate::Elector::explain) to return. Default 16.
    pub fn explained(mut self, elections: usize) -> Self {
        self.explain_capacity = elections;
        self
    }

    /// Replaces the default telemetry, which reports to the global OpenTelemetry providers, with
    /// `observer`, usually a `telemetry::Spans` with other settings. Each call adds an observer,
    /// and the last one supplies the trace context of outgoing requests.
    ///
    /// This also turns off the built-in log lines for events. If `observer` does not log the events
    /// itself, add [`Log`] as an [`observer`](ElectorBuilder::observer).
    pub fn telemetry(mut self, observer: impl Observer + Propagator + Clone) -> Self {
        self.writes_log = false;
        self.observers.push(Box::new(observer.clone()));
        self.own_telemetry.push(Box::new(observer.clone()));
        self.propagator = Some(Box::new(observer));
        self
    }

    /// Turns the default telemetry off: no spans or metrics go to the global OpenTelemetry
    /// providers. Log lines, the journal and what [`ElectorBuilder::telemetry`] adds stay.
    ///
    /// The default telemetry turns itself off if one of your observers forwards events to a `Spans`
    /// or `Metrics`. Call this method if it forwards them on another thread, which goes undetected.
    pub fn without_telemetry(mut self) -> Self {
        self.has_default_telemetry = false;
        self
    }

    /// Samples one in every `rounds` heartbeat rounds for the observers, as a span and as timings.
    /// The first round of a leadership, and one after a silence of over two heartbeat intervals,
    /// are always sampled. The default is
    /// [`HEARTBEATS_PER_TRACE`](crate::elector::HEARTBEATS_PER_TRACE).
    pub fn heartbeats_per_trace(mut self, rounds: u32) -> Self {
        self.options.heartbeats_per_trace = rounds.max(1);
        self
    }

    /// For `hustings run`, and not part of the API: serves `/metrics` on the member's port. Call it
    /// after any `without_telemetry`, because the default telemetry otherwise feeds the page.
    #[cfg(feature = "service")]
    pub(crate) fn serve_metrics(mut self) -> Result<Self, String> {
        let page = crate::telemetry::MetricsPage::start()
            .map_err(|error| format!("cannot start the thread for /metrics: {error}"))?;
        if !self.has_default_telemetry || self.propagator.is_some() {
            self.observers.push(Box::new(page.metrics()));
        }
        self.metrics_page = Some(page);
        Ok(self)
    }

    #[cfg(feature = "sim")]
    pub(crate) fn propagator(mut self, propagator: impl Propagator) -> Self {
        self.propagator = Some(Box::new(propagator));
        self
    }

    pub(super) fn journal_limit(&self) -> u64 {
        let default = if self.journal.is_some() { BYTES_MAX } else { IN_DATA_DIR_BYTES_MAX };
        self.journal_bytes_max.unwrap_or(default)
    }

    /// Adds the journal, the history for `explain`, the default telemetry and the log. Returns that
    /// history, and the initial telemetry status.
    pub(super) fn add_builtin_observers(
        &mut self,
        uses_grpc: bool,
    ) -> Result<(Recent, TelemetryStatus), StartError> {
        let bytes_max = self.journal_limit();
        let journal = match (&self.journal, self.journal_space.clone()) {
            (Some(file), _) => Some(Journal::create_within(file, bytes_max)?),
            (None, Some(space)) => Some(Journal::in_data_dir(space, bytes_max)?),
            (None, None) => None,
        };
        if let Some(journal) = journal {
            self.served_journal = Some(journal.source());
            self.observers.insert(0, Box::new(journal));
        }

        let recent = Recent::new(self.explain_capacity);
        self.observers.insert(0, Box::new(recent.clone()));

        let telemetry = if self.propagator.is_some() {
            TelemetryStatus::unknown("the application's own observer handles telemetry")
        } else if self.has_default_telemetry {
            self.add_default_telemetry(uses_grpc)
        } else {
            TelemetryStatus::not_exported(
                "off",
                "telemetry is off: set OTEL_EXPORTER_OTLP_ENDPOINT for `hustings run`, or enable it in the program that embeds the member",
            )
        };

        if self.writes_log {
            self.observers.push(Box::new(Log::default()));
        }
        Ok((recent, telemetry))
    }

    #[cfg(feature = "telemetry")]
    fn add_default_telemetry(&mut self, uses_grpc: bool) -> TelemetryStatus {
        let peers = self.addresses();
        // `Spans` takes over the log lines, so no `Log` observer is added.
        let writes_log = std::mem::take(&mut self.writes_log);

        let automatic = crate::telemetry::Automatic::new(move |spans| {
            let peers = peers.into_iter().map(|(node, address)| (node.to_string(), address));
            let spans = spans.peers(peers).writes_log(writes_log);
            if uses_grpc { spans.rpc_system("grpc") } else { spans }
        });
        #[cfg(feature = "service")]
        if let Some(page) = &self.metrics_page {
            automatic.feed(page.metrics());
        }

        self.observers.push(Box::new(automatic.clone()));
        self.propagator = Some(Box::new(automatic));
        TelemetryStatus::unknown("no span has been started yet")
    }

    #[cfg(not(feature = "telemetry"))]
    fn add_default_telemetry(&mut self, _uses_grpc: bool) -> TelemetryStatus {
        TelemetryStatus::not_exported("off", "hustings was built without the feature `telemetry`")
    }
}
