//! Real processes to kill, and the driver's part of a step for what is measured without one.

#[cfg(test)]
mod allocations;
#[path = "../../../tests/support/ports.rs"]
mod ports;
pub mod processes;
pub mod spans;
pub mod systems;
pub mod usage;
pub mod watch;

/// The arguments of a benchmark, or the words of `tried` where `cargo test --benches` runs it.
#[must_use]
pub fn arguments(tried: &str) -> Vec<String> {
    match std::env::args().any(|argument| argument == "--bench") {
        true => std::env::args().skip(1).filter(|argument| argument != "--bench").collect(),
        false => tried.split_whitespace().map(str::to_owned).collect(),
    }
}
