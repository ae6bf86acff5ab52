//! Electors over the real gRPC transport on virtual sockets, names and time, all on one thread and
//! from one seed.
//!
//! The simulator of the library (`hustings::sim::stack`) plays what users run over a network in
//! memory. Here the messages go the way that they go in production: tonic's codec, HTTP/2, the
//! library's own connector, its watch over connections, its server.
//! [turmoil](https://docs.rs/turmoil) carries the segments and gives each machine a tokio runtime
//! whose time is virtual; [`network`] adds what it has not: names that move or do not resolve,
//! links that carry one way, connections that stand and stall, resets, refusals by machines on
//! which nothing runs. The seam is `hustings::sim::sockets`.
//!
//! ```text
//! cargo test -p hustings-turmoil                                                      # scenes, and 150 seeds
//! HUSTINGS_SEEDS=0..5000 cargo test -p hustings-turmoil hunt -- --ignored --nocapture           # as many seeds as you like
//! HUSTINGS_SEED=7 cargo test -p hustings-turmoil replay -- --ignored --nocapture                # what happens in one
//! ```
//!
//! # What is checked
//! By what the work of the members wrote down, on one clock ([`history`]):
//! - E1 and F1: nobody works beside another, work that does not listen included; fences rise.
//! - Once nothing is wrong any more, somebody leads and works within two seconds of virtual time,
//!   everybody agrees who, and then neither leader nor term changes.
//! - A shutdown ends, and leaves no task, no connection and no listener behind.
//!
//! # What it notices
//! Faults that were made on purpose in the transport, by hand, and taken back:
//!
//! | fault | noticed by |
//! |---|---|
//! | `peer.rs`: any reconnect that failed counts as refused, and so as the proof of a death | `an_unanswered_reconnect_does_not_end_the_lease_early`: two work at once |
//! | `peer.rs`: attempts to connect have no limit, so that those that hang are all there are | `a_failed_name_lookup_is_retried` |
//!
//! The tests of the transport on real sockets pass with both.
//!
//! # What a seed repeats
//! Everything, to the last event of every member. tokio draws which branch of `select!` comes
//! first, and no seed reaches that without `--cfg tokio_unstable`: the transport's selections are
//! biased therefore, and each link has one delay instead of one that is drawn for each segment.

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
    mod seeds;
    mod sockets;

    fn ms(ms: u64) -> std::time::Duration {
        std::time::Duration::from_millis(ms)
    }

    fn check(cluster: &crate::cluster::Cluster) {
        if let Err(wrong) = cluster.history().check() {
            panic!("{wrong}\n{}", cluster.history().lines().join("\n"));
        }
    }
}
