//! Electors over the real gRPC transport on virtual sockets, names and time, all on one thread and
//! from one seed.
//!
//! The library's simulator (`sim::stack`) uses an in-memory network. These tests use the
//! production path: tonic's codec, HTTP/2, and the library's connector, connection monitoring and
//! server, plugged in through `sim::sockets`.
//!
//! [turmoil](https://docs.rs/turmoil) delivers the segments, and gives each machine a tokio runtime
//! in virtual time. [`network`] adds DNS faults, one-way links, and stalled, reset and refused
//! connections.
//!
//! ```text
//! cargo test -p hustings-turmoil                                                      # scenarios and seeded runs
//! HUSTINGS_SEEDS=0..5000 cargo test -p hustings-turmoil hunt -- --ignored --nocapture           # as many seeds as you like
//! HUSTINGS_SEED=7 cargo test -p hustings-turmoil replay -- --ignored --nocapture                # what happens in one
//! ```
//!
//! # Checks
//! These use the [`history`] that the members' work records:
//! - E1 and F1: no work overlaps, even work that ignores cancellation, and fences rise.
//! - Within two virtual seconds of the last fault, all members agree on a working leader. After
//!   that, neither leader nor term changes.
//! - V16: a disturbance within the tolerance changes no term and cancels no work.
//! - A shutdown completes, and leaks no task, connection or listener.
//!
//! # Sensitivity
//! These bugs were put into the transport temporarily, to see that the tests catch them:
//!
//! | fault | noticed by |
//! |---|---|
//! | `peer/reconnect.rs`: any reconnect that failed counts as refused, and so as the proof of a death | `an_unanswered_reconnect_does_not_end_the_lease_early`: two work at once |
//! | `peer/dial.rs`: attempts to connect have no limit, so that those that hang are all there are | `a_failed_name_lookup_is_retried` |
//!
//! The tests of the transport on real sockets pass with both.
//!
//! # Determinism
//! A seed reproduces every event of every member. tokio's random order of `select!` branches cannot
//! be seeded without `--cfg tokio_unstable`, so the transport uses `biased`. Each link has a
//! constant delay.

pub mod cluster;
pub mod history;
pub mod member;
pub mod network;
pub mod play;

#[cfg(test)]
mod tests {
    mod moments;
    mod pace;
    mod paths;
    mod pauses;
    mod replicas;
    mod second_process;
    mod seeds;
    mod sockets;
    mod tolerance;

    fn ms(ms: u64) -> std::time::Duration {
        std::time::Duration::from_millis(ms)
    }

    fn check(cluster: &crate::cluster::TurmoilCluster) {
        if let Err(wrong) = cluster.history().check() {
            panic!("{wrong}\n{}", cluster.history().lines().join("\n"));
        }
    }
}
