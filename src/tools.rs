//! Tools that no running member needs. `trace` reads, checks and explains recorded elections, and
//! `sim` simulates clusters.
//!
//! It may import every folder except `bin`. `trace` imports only two tables of names from `observe`,
//! so that it cannot share a bug with the code that it checks.
//!
//! Read `trace.rs` first.

#[cfg(all(feature = "otel-sdk", feature = "trace"))]
mod collected_spans;
#[cfg(feature = "sim")]
pub mod sim;
#[cfg(feature = "trace")]
pub mod trace;
