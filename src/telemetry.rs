// The folder `telemetry` turns a member's events into spans and metrics, and exports them.
//
// It may import `raft`, `host`, `observe` and `net`.
//
// Read `spans.rs` first. `spans/calls.rs` emits the voter's span of a vote, and
// `spans/requests.rs` the candidate's.

//! Emits elections as OpenTelemetry spans, metrics and `tracing` log lines. The `trace` module does
//! the reverse: it reads recorded telemetry back.
//!
//! Every elector reports to the global OpenTelemetry providers by default: each election that it
//! campaigns or votes in becomes a trace. [`Spans`] records the traces, and holds the [`Metrics`];
//! build one yourself for other settings. [The reference](crate::guide::telemetry_reference) lists everything that is emitted. Only the
//! OpenTelemetry *API* is used, so the application's provider decides where spans go. With the
//! feature `otlp`, `init` builds a provider. With `otel-sdk`, `tracer_provider` builds one for the
//! application's exporter.
//!
//! # The application's own spans
//!
//! With either, each span of the leader's work names its election and its job.
//!
//! An application that uses the `tracing-opentelemetry` layer can link other spans to the election
//! that authorized them: [`Leadership::link`](crate::elector::Leadership::link) adds an
//! `authorized_by` link, and returns a [`LinkOutcome`].
//! [`Leadership::inject`](crate::elector::Leadership::inject) adds the fence and the election to a
//! message, and [`Fence::from_carrier`](crate::elector::Fence::from_carrier) reads the fence at the
//! receiver. A transfer, and an election started by
//! [`Elector::campaign_now`](crate::elector::Elector::campaign_now), link to the caller's current
//! span as `triggered_by`.
//!
//! # Resource attributes
//!
//! Attributes that identify the program (`gen_ai.main_agent.*`, `gen_ai.agent.*`,
//! `service.instance.id`) belong on the *resource* of the application's provider: set them there,
//! or in `OTEL_RESOURCE_ATTRIBUTES`. Election spans identify only the *node* (`raft.node.id`,
//! `raft.node.incarnation`), because many nodes may serve one agent. With a shared provider,
//! elections have the application's resource; with a provider per node (`telemetry::init`), they
//! have the node's.
//!
//! ```
//! # #[cfg(feature = "otel-sdk")] {
//! use hustings::telemetry::Spans;
//! use opentelemetry::KeyValue;
//! use opentelemetry_sdk::Resource;
//! use opentelemetry_sdk::trace::SdkTracerProvider;
//!
//! let resource = Resource::builder()
//!     .with_service_name("planner/planner-0") // a viewer labels the rows with this name
//!     .with_attributes([
//!         KeyValue::new("service.instance.id", "planner-0/3"),
//!         KeyValue::new("gen_ai.agent.id", "agent-7"),
//!         KeyValue::new("gen_ai.agent.name", "planner"),
//!         KeyValue::new("gen_ai.agent.version", "1.4.2"),
//!     ])
//!     .build();
//! let provider = SdkTracerProvider::builder().with_resource(resource).build();
//! let spans = Spans::builder().provider(provider.clone()); // and the layer: `.with_tracer(provider.tracer("planner"))`
//! # drop(spans);
//! # }
//! ```
//!
//! Telemetry never affects the protocol: elections behave the same without a provider, with a dead
//! collector or with a hostile `traceparent`.

mod automatic;
#[cfg(feature = "otel-sdk")]
mod batch;
pub(crate) mod bridge;
mod context;
mod downtime;
mod ids;
#[cfg(feature = "jobs")]
mod job_span;
mod keys;
mod last_event;
mod metrics;
#[cfg(feature = "otlp")]
pub(crate) mod otlp;
pub(crate) mod propagation;
#[cfg(feature = "otel-sdk")]
mod provider;
pub(crate) mod registry;
#[cfg(feature = "otel-sdk")]
mod sampler;
#[cfg(feature = "service")]
mod scrape;
mod setup_check;
mod spans;
#[cfg(feature = "otel-sdk")]
mod stamp;

#[doc(no_inline)]
pub(crate) use crate::observe::observer::log::TARGET;
pub(crate) use automatic::Automatic;
pub use bridge::LinkOutcome;
#[cfg(feature = "agent")]
pub(crate) use bridge::{Relation, authorize, end, join, outgoing, relate, remote};
pub(crate) use bridge::{caller, caller_baggage, link, mark_dropped};
#[cfg(all(feature = "jobs", feature = "agent"))]
pub(crate) use job_span::attribute_to_job;
#[cfg(feature = "jobs")]
pub(crate) use job_span::{JobAttempt, JobSpan};
pub use metrics::Metrics;
#[cfg(feature = "otlp")]
pub use otlp::{Exporter, Init, InitError, Resolved, init};
#[cfg(feature = "otel-sdk")]
pub use provider::tracer_provider;
#[cfg(feature = "otel-sdk")]
pub use sampler::ElectionSampler;
#[cfg(feature = "service")]
pub(crate) use scrape::MetricsPage;
#[cfg(all(feature = "service", feature = "agent"))]
pub(crate) use scrape::scraped_agent_provider;
#[cfg(feature = "service")]
pub(crate) use setup_check::BLOCKED_RUNTIMES;
#[cfg(feature = "agent")]
pub(crate) use setup_check::has_batch_processor;
pub use spans::{ELECTIONS_PER_MINUTE, Spans, SpansBuilder};
#[cfg(feature = "otel-sdk")]
pub(crate) use stamp::StampedWork;
#[cfg(feature = "otlp")]
#[cfg_attr(not(feature = "service"), allow(unused_imports))]
pub(crate) use {
    batch::application::flush_own_providers, otlp::flush_service_exporter, otlp::init_if_needed,
};

/// The `opentelemetry` release that this crate uses. Each release has its own global providers, so
/// a provider installed through another release is not seen here.
pub(crate) const OPENTELEMETRY_VERSION: &str = "0.33";

/// The name of the instrumentation scope of every span.
pub(crate) const SCOPE: &str = "hustings";

/// The name of the threads of `tracer_provider`.
const EXPORT_THREAD: &str = "hustings-spans";

/// The semantic conventions that general attributes (`server.address`, `rpc.system.name`) follow.
pub(crate) const SCHEMA_URL: &str = "https://opentelemetry.io/schemas/1.39.0";

fn scope() -> opentelemetry::InstrumentationScope {
    let scope = opentelemetry::InstrumentationScope::builder(SCOPE);
    scope.with_version(env!("CARGO_PKG_VERSION")).with_schema_url(SCHEMA_URL).build()
}
