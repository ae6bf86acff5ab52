//! The gRPC transport: one listening port, and one eager, persistent connection to each peer.
//!
//! Directly connected members negotiate a compact framing, with or without TLS: the same messages
//! without HTTP/2, and 23 bytes per heartbeat. Through an HTTP/2 proxy,
//! each request is a gRPC call.
//!
//! The port also serves `grpc.health.v1.Health`:
//!
//! | service | `SERVING` while |
//! |---|---|
//! | `readiness`, `hustings.v1.Election`, empty | the member is ready, in any role |
//! | `liveness` | the member is [alive](super::Health::is_alive) |
//! | `leader`, `leader/GROUP` | the application may act as leader here; for routing by health |
//!
//! [`Unready`](super::Unready) defines readiness. `readinessProbe: {grpc: {port: 7300}}` keeps a
//! rollout from proceeding past a member without a vote.
//! `livenessProbe: {grpc: {port: 7300, service: liveness}}` must name its service, because a
//! restart does not fix unreadiness. The kubelet probes the pod's address in plaintext, so the
//! member must listen there.
//!
//! The port serves `/leader`, `/ready`, `/ready/work`, `/live`, `/status` and `/journal`
//! over HTTP/1.1 and HTTP/2:
//! see [the guide](crate::guide::http).
//!
//! The trace context travels as `traceparent`. `tracestate` is ignored: it has no fixed size, and
//! nothing here depends on it.

mod activity;
pub(crate) mod address;
mod backoff;
pub(crate) mod codec;
pub(crate) mod config;
pub(crate) mod download;
mod error;
mod frame_client;
mod frames;
mod health;
mod journal;
mod last_words;
mod link;
mod local_user;
mod loopback;
mod metered;
pub(crate) mod net;
mod order_log;
mod peer;
mod peers;
mod race;
mod resolver;
mod response;
mod routes;
pub(crate) mod security;
mod server;
mod service;
pub(crate) mod status;
mod tasks;
#[cfg(feature = "tls-no-provider")]
pub mod tls;
pub(crate) mod transport;

pub(crate) use config::GrpcConfig;
pub(crate) use security::Security;
#[cfg(feature = "tls-no-provider")]
#[doc(no_inline)]
pub use tls::Tls;
pub(crate) use transport::GrpcTransport;

const TRACEPARENT: &str = "traceparent";
/// The metadata key of the addresses of members that were added or moved.
const ADDED_PEERS: &str = "hustings-peers";
/// The metadata key of the reason for a handover, a planned change of leader.
const HANDOVER: &str = "hustings-handover";
/// The metadata key of the time at which a traced request was sent.
const SENT_AT: &str = "hustings-sent-at";
