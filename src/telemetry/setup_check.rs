//! Detects telemetry set-ups that lose election spans, warns of each once per process, and supplies
//! [`Status::telemetry`](crate::status::Status::telemetry).

use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use opentelemetry::Context;
use opentelemetry::global::{self, BoxedTracer};
use opentelemetry::trace::{Span, SpanBuilder, SpanContext, TraceContextExt, Tracer};
use tracing_opentelemetry::{OpenTelemetrySpanExt, SetParentError};

use super::context::{span_context, trace_context};
use super::{EXPORT_THREAD, OPENTELEMETRY_VERSION, TARGET, ids, scope};
use crate::host::sync::{LazyLock, Mutex, OnceLock};
use crate::observe::gauges::TelemetryProbe;
use crate::observe::status::TelemetryStatus;
use crate::raft::types::TraceContext;

/// Asks the built-in exporter why spans do not arrive. Set by the first `telemetry::init`.
pub(super) static EXPORT_PROBLEM: OnceLock<fn(are_recorded: bool) -> Option<String>> =
    OnceLock::new();

/// Whether this process has created an `ElectionSampler`.
pub(super) static HAS_SAMPLER: AtomicBool = AtomicBool::new(false);

/// Whether `init_if_needed` found neither a provider nor an endpoint.
pub(super) static LACKS_ENDPOINT: AtomicBool = AtomicBool::new(false);

/// Whether `init_if_needed` found that the `tracing` spans go to a provider other than its own.
#[cfg(feature = "otel-sdk")]
pub(super) static HAS_UNSTAMPED_LAYER: AtomicBool = AtomicBool::new(false);

/// The number of `/metrics` pages in this process.
pub(super) static METRICS_PAGES: AtomicUsize = AtomicUsize::new(0);

/// Whether the global `tracing` subscriber is the one of `otlp/subscriber.rs`.
#[cfg(any(feature = "jobs", feature = "otlp"))]
pub(super) static HAS_BUILT_IN_SUBSCRIBER: AtomicBool = AtomicBool::new(false);

/// The number of services in this process whose tokio runtime is blocked.
pub(crate) static BLOCKED_RUNTIMES: AtomicUsize = AtomicUsize::new(0);

/// The name of the span that examines a provider.
pub(super) const PROBE: &str = "hustings.probe";
/// The key in `tracestate` with which `ElectionSampler` answers that span.
pub(super) const PROBE_ANSWER: &str = "hustings";
/// The 15 bytes that Linux keeps of the SDK's thread `OpenTelemetry.Traces.BatchProcessor`.
pub(super) const SDK_THREAD: &str = "OpenTelemetry.T";

/// The components of hustings that are installed in a tracer provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Support {
    None,
    /// An `ElectionSampler`.
    Sampler,
    /// The sampler and the id generator, as from `tracer_provider` or `init`.
    Full,
}

/// Tracks whether one node's spans are recorded.
#[derive(Debug)]
pub(super) struct SetupCheck {
    origin: Origin,
    finding: Mutex<Finding>,
}

/// The source of the node's tracer provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The global provider, by default.
    Default,
    /// The application built a `Spans` that uses the global provider.
    Global,
    /// The application passed a provider.
    Given,
    /// `telemetry::init`, which reports its own settings.
    Init,
}

/// The result of starting the node's newest root span.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Finding {
    NoSpanYet,
    NoProvider,
    Recorded,
    /// A root span was not sampled. This is final: a sampler that keeps one trace may drop others.
    NotSampled,
}

/// The made-up, unsampled parent of the span that `probe` starts.
const PROBE_PARENT: TraceContext = TraceContext { trace_id: 1, span_id: u64::MAX, flags: 0 };

const NOT_SAMPLED: &str = "the tracer provider's sampler drops election spans: build the provider with \
    hustings::telemetry::tracer_provider(exporter, sampler), or wrap the sampler in ElectionSampler \
    (feature `otel-sdk`)";

const NO_ENDPOINT: &str = "no collector is configured: set OTEL_EXPORTER_OTLP_ENDPOINT";

impl Support {
    pub(super) fn of(tracer: impl FnOnce() -> BoxedTracer) -> Support {
        if !HAS_SAMPLER.load(Ordering::Relaxed) {
            return Support::None;
        }

        // Probe with chosen ids. A panic in the provider must not reach the driver's loop.
        let chosen = TraceContext { span_id: 1, ..PROBE_PARENT };
        let probed =
            ids::with(Some(chosen), || catch_unwind(AssertUnwindSafe(|| probe(&tracer()))));
        match probed.ok().filter(|span| span.trace_state().get(PROBE_ANSWER).is_some()) {
            Some(span) if trace_context(&span) == chosen => Support::Full,
            Some(_) => Support::Sampler,
            None => Support::None,
        }
    }
}

impl SetupCheck {
    pub(super) fn new(origin: Origin) -> SetupCheck {
        SetupCheck { origin, finding: Mutex::new(Finding::NoSpanYet) }
    }

    /// Updates the finding from the context that the provider gave to a root span.
    pub(super) fn record_root(&self, root: TraceContext) {
        let mut finding = self.finding.lock();
        *finding = match *finding {
            Finding::NotSampled => return,
            _ if !root.is_valid() => Finding::NoProvider,
            _ if root.is_sampled() => Finding::Recorded,
            _ => Finding::NotSampled,
        };
    }

    /// Logs set-up problems. Called when an election starts or the leader changes, and no earlier,
    /// because providers may be installed after the elector starts.
    pub(super) fn warn(&self, lacks_meter_provider: impl FnOnce() -> bool) {
        // One flag for each of the three messages below.
        static WARNED: [AtomicBool; 3] = [const { AtomicBool::new(false) }; 3];
        let is_first = |kind: usize| !WARNED[kind].swap(true, Ordering::Relaxed);
        if self.origin == Origin::Init {
            return;
        }
        let finding = self.finding();
        if finding == Finding::NoProvider && is_first(0) {
            log_missing_provider(self.origin);
        }
        if finding == Finding::NotSampled && is_first(1) {
            tracing::warn!(name: "raft.telemetry.not_sampled", target: TARGET, "{NOT_SAMPLED}");
        }
        if finding == Finding::Recorded && lacks_meter_provider() && is_first(2) {
            log_missing_meter_provider();
        }
    }

    fn finding(&self) -> Finding {
        *self.finding.lock()
    }
}

impl TelemetryProbe for SetupCheck {
    /// The driver's loop calls this, so a provider is probed only until it is found.
    fn lacks_provider(&self) -> bool {
        if self.origin != Origin::Default || self.finding() != Finding::NoProvider {
            return false;
        }
        let is_found = catch_unwind(has_global_provider).unwrap_or(true);
        let mut finding = self.finding.lock();
        if is_found && *finding == Finding::NoProvider {
            *finding = Finding::NoSpanYet;
        }
        !is_found
    }

    /// Operators read these texts in `hustings status`, so only the log names Rust functions.
    fn status(&self) -> TelemetryStatus {
        let finding = self.finding();
        if let Some(problem) = exporter_problem(self.origin, finding) {
            return TelemetryStatus::not_exported("exporter", problem);
        }

        match finding {
            Finding::NoProvider if LACKS_ENDPOINT.load(Ordering::Relaxed) => {
                TelemetryStatus::not_exported("off", NO_ENDPOINT)
            }
            Finding::NoSpanYet => TelemetryStatus::unknown("no span has been started yet"),
            Finding::NoProvider => TelemetryStatus::not_exported(
                "no_provider",
                format!(
                    "no global tracer provider of opentelemetry {OPENTELEMETRY_VERSION} is installed: \
                     the program must install one of that version, as in docs/telemetry.md"
                ),
            ),
            Finding::NotSampled => TelemetryStatus::not_exported(
                "not_sampled",
                "the tracer provider's sampler drops election spans: see docs/telemetry.md#sampling",
            ),
            Finding::Recorded if self.origin == Origin::Init => {
                TelemetryStatus::exported("the built-in exporter reports no failure")
            }
            Finding::Recorded if BLOCKED_RUNTIMES.load(Ordering::Relaxed) > 0 => {
                TelemetryStatus::unknown(
                    "the tokio runtime is blocked, and the application's exporter may need it",
                )
            }
            Finding::Recorded => TelemetryStatus::exported(
                "spans go to the application's tracer provider; hustings cannot see whether they arrive",
            ),
        }
    }
}

pub(super) fn has_global_provider() -> bool {
    has_provider(&global::tracer_with_scope(scope()))
}

/// Whether spans get ids of their own. Without a provider the API echoes the parent's context.
pub(super) fn has_provider(tracer: &BoxedTracer) -> bool {
    let context = trace_context(&probe(tracer));
    context.is_valid() && context.span_id != PROBE_PARENT.span_id
}

/// Starts a span, which is never exported: its parent is not sampled, and it is never ended. The API
/// reveals a provider in no other way.
fn probe(tracer: &BoxedTracer) -> SpanContext {
    static PARENT: LazyLock<Context> =
        LazyLock::new(|| Context::new().with_remote_span_context(span_context(PROBE_PARENT, true)));
    let span = tracer.build_with_context(SpanBuilder::from_name(PROBE), &PARENT);
    let context = span.span_context().clone();
    if span.is_recording() {
        std::mem::forget(span);
    }
    context
}

/// Returns why the exporter of `init` or `tracer_provider` is not delivering, if the spans go there.
fn exporter_problem(origin: Origin, finding: Finding) -> Option<String> {
    #[cfg(feature = "otel-sdk")]
    if matches!((origin, finding), (Origin::Default | Origin::Global, Finding::Recorded))
        && let Some(problem) = super::batch::application::export_problem()
    {
        return Some(problem);
    }

    let export_problem = EXPORT_PROBLEM.get().filter(|_| origin != Origin::Given)?;
    // The argument says that a provider records the spans, and that it may be the application's
    // own. A built-in exporter that was dropped is then no problem.
    export_problem(origin != Origin::Init && finding != Finding::NoProvider)
}

fn no_provider_advice() -> String {
    if LACKS_ENDPOINT.load(Ordering::Relaxed) {
        return NO_ENDPOINT.to_owned();
    }
    format!(
        "no global tracer provider of opentelemetry {OPENTELEMETRY_VERSION} is installed: call \
         opentelemetry::global::set_tracer_provider with that version (each version has its own global), \
         or hustings::telemetry::init (feature `otlp`)"
    )
}

/// Logs at WARN if OpenTelemetry is evidently in use, and otherwise at INFO.
fn log_missing_provider(origin: Origin) {
    let problem = exporter_problem(origin, Finding::NoProvider);
    let sign = evidence_of_opentelemetry(origin, problem.is_some());
    let (opentelemetry, fix) = (OPENTELEMETRY_VERSION, problem.unwrap_or_else(no_provider_advice));
    match sign {
        Some(sign) => tracing::warn!(
            name: "raft.telemetry.provider_missing", target: TARGET, opentelemetry,
            "elections are not exported, although {sign}; {fix}"
        ),
        None => tracing::info!(
            name: "raft.telemetry.provider_missing", target: TARGET, opentelemetry,
            "elections are not exported; {fix}"
        ),
    }
}

/// Logs at WARN only if the environment asks for metrics: many services export traces alone, or
/// have `/metrics` scraped.
fn log_missing_meter_provider() {
    const CAUSE: &str = "because there is no global meter provider: call \
        opentelemetry::global::set_meter_provider";
    let are_wanted = match &*variable("OTEL_METRICS_EXPORTER") {
        "" => is_set("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT"),
        exporters => exporters.contains("otlp"),
    };
    let are_served = METRICS_PAGES.load(Ordering::Relaxed) > 0;

    let state = if are_served { "not pushed" } else { "not exported" };
    if are_wanted {
        tracing::warn!(
            name: "raft.telemetry.meter_provider_missing", target: TARGET,
            "election metrics are {state}, {CAUSE}"
        );
    } else if !are_served {
        tracing::info!(
            name: "raft.telemetry.meter_provider_missing", target: TARGET,
            "election metrics are {state}, {CAUSE}"
        );
    }
}

fn variable(name: &str) -> String {
    std::env::var_os(name).unwrap_or_default().to_string_lossy().trim().to_ascii_lowercase()
}

pub(super) fn is_set(name: &str) -> bool {
    !variable(name).is_empty()
}

/// Returns evidence that the application means to export spans, as a clause for the warning.
fn evidence_of_opentelemetry(origin: Origin, had_exporter: bool) -> Option<&'static str> {
    if variable("OTEL_SDK_DISABLED") == "true" || variable("OTEL_TRACES_EXPORTER") == "none" {
        None
    } else if origin == Origin::Given {
        // A no-op provider is how an application turns tracing off.
        None
    } else if had_exporter {
        Some("`telemetry::init` was called")
    } else if origin == Origin::Global {
        Some("the elector was given `Spans`")
    } else if is_set("OTEL_EXPORTER_OTLP_ENDPOINT") || is_set("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")
    {
        Some("the environment names an OTLP endpoint")
    } else if has_batch_processor() {
        Some("an OpenTelemetry span processor runs in this process")
    } else {
        has_layer().then_some("the tracing subscriber has an OpenTelemetry layer")
    }
}

/// Whether an SDK of any version, or `tracer_provider`, exports in batches. False except on Linux.
pub(crate) fn has_batch_processor() -> bool {
    has_thread(&[SDK_THREAD, EXPORT_THREAD])
}

/// Whether the name of a thread of this process begins with one of `prefixes`. False except on Linux.
pub(super) fn has_thread(prefixes: &[&str]) -> bool {
    let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let mut names = threads.filter_map(|thread| std::fs::read(thread.path().join("comm")).ok());
    names.any(|name| prefixes.iter().any(|prefix| name.starts_with(prefix.as_bytes())))
}

/// Detects the layer with a probe span, which is never closed and so never exported.
pub(super) fn has_layer() -> bool {
    let span =
        ManuallyDrop::new(tracing::info_span!(target: TARGET, parent: None, "hustings.probe"));
    let probed = span.set_parent(Context::new());
    !span.is_disabled() && !matches!(probed, Err(SetParentError::LayerNotFound))
}
