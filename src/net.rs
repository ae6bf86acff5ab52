//! The network between members: the `Transport` trait, its implementations, and the wire format.
//!
//! It may import `raft`, `host` and `observe`.
//!
//! Read `transport.rs` first, which defines the trait.

#[cfg(any(feature = "grpc", feature = "otlp"))]
pub(crate) mod grpc_details;
pub mod transport;
pub mod wire;
