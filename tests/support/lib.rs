//! Helpers for the tests of the CLI, of the reader, and of `tests/integration`.
//!
//! The library's tests do without this package, because each example would then have to build it.

#![allow(clippy::new_without_default, reason = "these are helpers, and no API")]

#[path = "mod.rs"]
mod support;

pub mod agent_spans;
pub mod authority;
pub mod backends;
pub mod browser;
pub mod collector;
#[cfg(unix)]
pub mod members;
pub mod node_example;
#[cfg(unix)]
pub mod replicas;
pub mod samples;
pub mod tls;
pub mod trace_audit;

use std::path::Path;

pub use support::*;

/// The top of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("tests/support")
}
