//! Raft leader election for services with a few replicas, with an OpenTelemetry trace of every
//! election.
//!
//! The replicas elect a leader among themselves, with no coordination server. Your work runs on the
//! leader while it holds a lease. The trace shows who asked for votes, who voted how and why, and
//! how long each phase took.
//!
//! This is one replica of such a service, with the feature `service`. Its work shares a counter
//! with the rest of the process, and the span of each step links to the election that allowed it:
//!
#![cfg_attr(feature = "service", doc = "```no_run")]
#![cfg_attr(not(feature = "service"), doc = "```ignore")]
//! use std::sync::Arc;
//! use std::sync::atomic::{AtomicU64, Ordering};
//! use std::time::Duration;
//!
//! use hustings::{BoxError, Leadership, Service, Settings};
//! use tracing::Instrument;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), BoxError> {
//!     // Reads HUSTINGS_CLUSTER, HUSTINGS_ID, HUSTINGS_PEERS and HUSTINGS_DATA.
//!     let service = Service::start(Settings::from_env()?).await?;
//!
//!     // The closure is called for each leadership, so it clones the state.
//!     let steps = Arc::new(AtomicU64::new(0));
//!     service.run(move |lead| work(lead, steps.clone())).await
//! }
//!
//! async fn work(lead: Leadership, steps: Arc<AtomicU64>) -> Result<(), BoxError> {
//!     loop {
//!         let span = tracing::info_span!("step");
//!         lead.link(&span);
//!         async {
//!             // Write to your database here, and send `lead.fence()` with each write.
//!             steps.fetch_add(1, Ordering::Relaxed);
//!         }
//!         .instrument(span)
//!         .await;
//!
//!         // This returns an error once the member should stop leading.
//!         lead.sleep(Duration::from_secs(1)).await?;
//!     }
//! }
//! ```
//!
//! Set `OTEL_EXPORTER_OTLP_ENDPOINT` to send the elections and the steps to Jaeger or Tempo.
//!
//! # What a service uses
//!
//! | to | use |
//! |---|---|
//! | start a member | [`Service`](struct.Service.html), with [`Settings`] from the environment or a file |
//! | run work on the leader | [`Job`](jobs/struct.Job.html), scheduled or continuous, or [another call](guide::library#choose-a-call). Each gets a [`Leadership`]. |
//! | answer requests on the leader | `jobs::Requests` |
//! | keep former leaders out of your database | [`FencedResource`] |
//! | trace with your own provider | [`telemetry::tracer_provider`](telemetry/fn.tracer_provider.html) |
//! | ask who leads, and whether all is well | [`Elector::leader`] and [`Elector::status`] |
//! | find a lost run, and repeat it | the commands `hustings why` and [`hustings job`](guide::schedules#orders) |
//! | test failovers | [`TestCluster`](testing/struct.TestCluster.html) |
//!
//! # Modules by purpose
//!
//! | for | modules |
//! |---|---|
//! | **a service** | [`jobs`](jobs/index.html), [`settings`], [`elector`], [`telemetry`](telemetry/index.html), [`agent`](agent/index.html), [`status`], [`testing`](testing/index.html) |
//! | **extending hustings** with your own network, disk, observer or event loop | [`transport`], [`wire`], [`message`], [`storage`], [`record`], [`observer`], [`event`], [`node`], [`config`], [`types`], [`clock`] |
//! | **the protocol's rules** | [`properties`] |
//!
//! hustings only elects leaders. It does not replicate your data, and has no service discovery.
//!
//! # Manual
//!
//! [The guide](guide::getting_started) takes you from nothing to a traced, fenced and deployed
//! service. [The library](guide::library) goes from `Service` down to the state machine, and
//! [Traces](guide::traces) explains the trace. The module [`guide`] also has the reference and the
//! internals.
//!
//! # Features
//!
//! | feature | default | what it adds |
//! |---|---|---|
//! | `grpc` | yes | the network transport: binary frames between members, gRPC as the fallback, HTTP probes |
//! | `telemetry` | yes | spans and metrics through the OpenTelemetry API |
//! | `service` | no | `Service`, with `jobs`, `otlp` and `/metrics`: all that a service needs |
//! | `otlp` | no | the OTLP exporter and `telemetry::init` |
//! | `otlp-tls` | no | TLS to the collector (needs a C compiler) |
//! | `otel-sdk` | no | `telemetry::tracer_provider`, without the exporter |
//! | `tls` | no | mutual TLS between members (needs a C compiler) |
//! | `tls-no-provider` | no | `tls` without ring, for applications that install a rustls provider |
//! | `otlp-tls-no-provider` | no | `otlp-tls` without ring |
//! | `agent` | no | spans and metrics for AI agents, durable tasks, HTTP middleware that checks fencing tokens |
//! | `jobs` | no | named and periodic jobs |
//! | `testing` | no | `TestCluster`: kill, pause and partition members in your tests, in virtual time |
//! | `sim` | no | the deterministic simulator behind `hustings sim`, which has no public API |
//!
//! Two more packages build on this one. `hustings-cli` is the command `hustings`. `hustings-trace`
//! reads journals and traces, and lets your tests check them against the safety rules.
//!
//! # Running the core yourself
//!
//! Beneath [`Elector`], [`node::Node::step`] is a state machine that
//! does no I/O and reads no clock. This loop drives it until a single member has elected itself:
//!
//! ```
//! use hustings::config::Config;
//! use hustings::node::{Input, Node, Output};
//! use hustings::record::HardState;
//! use hustings::types::{ClusterId, DiskId, Incarnation, NodeId, Time};
//!
//! let me = NodeId::new("solo")?;
//! let config = Config::new(ClusterId::new("demo")?, me.clone(), vec![me.clone()]);
//! let mut state = HardState::new(DiskId(1), config.timing.promise_max);
//! state.incarnation = Incarnation(1); // raised durably by `storage::recover`
//!
//! let (mut now, mut out) = (Time(1), Output::default());
//! let mut node = Node::new(config, state, 42, now, &mut out);
//! while node.leader() != Some(&me) {
//!     if let Some(persist) = out.persist.take() {
//!         // Write it off the loop; here the disk is instant.
//!         node.step(now, Input::Persisted(persist.write), &mut out);
//!         continue;
//!     }
//!     // Then show `out.events` to the observers, send `out.requests` and `out.replies`, and wait.
//!     out.clear();
//!     now = now.max(node.deadline());
//!     node.step(now, Input::Tick, &mut out);
//! }
//! # Ok::<(), hustings::types::NameError>(())
//! ```
//!
//! # The source
//!
//! [`guide::architecture`] lists the folders of `src`, and says where to begin in each. The code
//! cites rules by letter and number (S3, E5, D2), which [`properties`] lists with their sources and
//! tests.
//!
//! In comments, "the paper" is *In Search of an Understandable Consensus Algorithm* (Ongaro and
//! Ousterhout, extended version), and "the dissertation" is *Consensus: Bridging Theory and Practice*
//! (Ongaro).

#![allow(rustdoc::redundant_explicit_links, reason = "without its feature, a module has no name")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![warn(clippy::mod_module_files, clippy::too_many_lines)]

// The folders, in order: each imports only from those before it.
mod raft;

mod host;

mod observe;

mod net;

#[cfg(feature = "telemetry")]
pub mod telemetry;

mod member;

mod app;

#[cfg(feature = "sim")]
mod sim;

// The public modules. Their paths do not name the folder.
#[cfg(feature = "agent")]
pub use app::agent;
#[cfg(feature = "jobs")]
pub use app::jobs;
pub use app::settings;
#[cfg(feature = "testing")]
pub use app::testing;
pub use host::{clock, storage};
pub use member::elector;
pub use net::{transport, wire};
pub use observe::status;
pub use raft::{config, event, message, node, record, types};

/// Hooks for watching a member: an [`Observer`](observer::Observer) receives its Raft events and its
/// conditions, and the [journal](observer::journal) records them.
pub mod observer {
    #[doc(no_inline)]
    pub use crate::observe::conditions::{
        Condition, ConditionKind, ConditionNews, ConditionStage, PeerCause, PeerState, Severity,
    };
    pub use crate::observe::gauges::Traffic;
    pub use crate::observe::observer::*;
    pub use crate::observe::work_state::{WorkFailure, WorkState};
    pub use crate::observe::{conditions as condition, journal};
}

#[doc(hidden)]
pub mod internal;

// The manual, as rustdoc pages.
#[cfg(doc)]
pub mod guide;

#[cfg(feature = "service")]
pub use app::service::Service;
#[doc(no_inline)]
pub use config::Timing;
#[doc(no_inline)]
pub use elector::{
    BoxError, Elector, ElectorBuilder, Fence, FenceError, FencedResource, GiveUp, Health,
    LeadError, Leader, Leadership, LossCause, MembershipError, ProclaimError, Readiness,
    ResignError, StartError, StartWhen, StatusError, TransferError, View,
};
#[doc(no_inline)]
pub use settings::Settings;
#[doc(no_inline)]
pub use types::{NodeId, Term};

#[cfg(doc)]
#[doc = include_str!("properties.md")]
pub mod properties {}

/// The README's code compiles.
#[cfg(all(doctest, feature = "service"))]
#[doc = include_str!("../README.md")]
struct Readme;
