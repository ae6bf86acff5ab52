//! Export through a load balancer that has no backends, while new connections reach a collector.

use std::collections::BTreeSet;

use hustings::telemetry::init;
use opentelemetry::global;

use super::outage::{arrived, attempts, emit};
use super::proxy::{html, passed_with_deltas};
use super::receiver::Mode;
use super::{By, to};
use crate::support::log;
use crate::support::waiting::wait_for;

#[test]
fn an_export_that_is_retried_leaves_the_balancer() {
    if passed_with_deltas() {
        return;
    }

    for by in [By::Grpc, By::Http] {
        for mode in [Mode::Unavailable(0), Mode::Page(html(502, &[]))] {
            let receiver = by.receiver();
            receiver.set(mode);
            let exporter = init(to(&receiver.address(), by)).expect("it is set up");
            global::meter("test").u64_counter("tasks").build().add(1, &[]);
            emit("raft.vote", 1, 0);

            let was_sent =
                |of_metrics| receiver.posts().iter().any(|it| it.of_metrics == of_metrics);
            wait_for("an export of each signal", || was_sent(false) && was_sent(true));
            receiver.recover_for_new_connections();

            wait_for(&format!("the retries by {by:?} after {mode:?}"), || {
                (arrived(&receiver, "raft.vote"), receiver.sum("tasks")) == (1, 1)
            });
            assert!(exporter.shutdown(), "{by:?} {mode:?}: {}", log::all());
        }
    }
}

/// Some balancers answer 404 once the route to the collector is gone.
#[test]
fn the_export_after_a_dropped_one_leaves_the_balancer() {
    if passed_with_deltas() {
        return;
    }

    for by in [By::Grpc, By::Http] {
        let receiver = by.receiver();
        receiver.set(Mode::NotFound);
        let _exporter = init(to(&receiver.address(), by)).expect("it is set up");
        emit("raft.vote", 1, 0);
        wait_for("an export", || !attempts(&receiver).is_empty());
        receiver.recover_for_new_connections();

        wait_for(&format!("a later span by {by:?}"), || {
            emit("raft.vote", 1, 0);
            arrived(&receiver, "raft.vote") > 0
        });
    }
}

#[test]
fn a_working_collector_keeps_one_connection_for_each_signal() {
    if passed_with_deltas() {
        return;
    }

    for by in [By::Grpc, By::Http] {
        let receiver = by.receiver();
        let _exporter = init(to(&receiver.address(), by)).expect("it is set up");
        let tasks = global::meter("test").u64_counter("tasks").build();
        for count in 1..=4 {
            emit("raft.vote", 1, 0);
            tasks.add(1, &[]);
            wait_for("an export of each signal", || {
                arrived(&receiver, "raft.vote") == count && receiver.sum("tasks") == count as i64
            });
        }

        let connections = BTreeSet::from_iter(receiver.posts().iter().map(|post| post.connection));
        assert_eq!(connections.len(), 2, "{by:?}");
    }
}
