//! Shared code of the benchmarks: clusters of real [`processes`] for each of the compared
//! [`systems`], their exported [`spans`] and their resource [`usage`].

#[cfg(test)]
mod allocations;
#[path = "../../../tests/support/ports.rs"]
mod ports;
pub mod processes;
pub mod spans;
pub mod systems;
pub mod usage;
#[cfg(test)]
mod watch;

/// Returns the benchmark's arguments. Under `cargo test --benches`, which only checks that it runs,
/// returns the words of `smoke_test` instead.
#[must_use]
pub fn arguments(smoke_test: &str) -> Vec<String> {
    match std::env::args().any(|argument| argument == "--bench") {
        true => std::env::args().skip(1).filter(|argument| argument != "--bench").collect(),
        false => smoke_test.split_whitespace().map(str::to_owned).collect(),
    }
}
