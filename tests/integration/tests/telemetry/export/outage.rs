//! Tests span export to a collector that is temporarily unavailable, or rejects some spans.

use std::time::{Duration, Instant};

use hustings::telemetry::{Exporter, init};
use opentelemetry::trace::{Span, Tracer};
use opentelemetry::{KeyValue, global};

use super::members::Members;
use super::receiver::{Mode, Receiver};
use super::{By, to};
use crate::support::waiting::wait_for;
use crate::support::{log, process};

/// Emits `count` spans, each with an attribute of about `bytes` bytes.
pub(super) fn emit(name: &'static str, count: usize, bytes: usize) {
    let tracer = global::tracer("test");
    for _ in 0..count {
        tracer.start(name).set_attribute(KeyValue::new("text", "é".repeat(bytes / 2)));
    }
}

pub(super) fn arrived(receiver: &Receiver, name: &str) -> usize {
    receiver.spans().iter().filter(|(_, found)| found == name).count()
}

pub(super) fn attempts(receiver: &Receiver) -> Vec<Instant> {
    receiver.posts().iter().filter(|post| !post.of_metrics).map(|post| post.at).collect()
}

/// Runs `test` by gRPC and by HTTP, in a process of its own.
fn by_both(mode: Mode, test: impl Fn(&Receiver, Exporter)) {
    if process::passed_in_child() {
        return;
    }
    log::start();
    for by in [By::Grpc, By::Http] {
        let receiver = by.receiver();
        receiver.set(mode);
        test(&receiver, init(to(&receiver.address(), by)).expect("it is set up"));
    }
}

fn assert_logged(receiver: &Receiver, text: &str) {
    let (all, address) = (log::all(), receiver.address());
    assert!(
        all.lines().any(|line| line.contains(&address) && line.contains(text)),
        "{text}: {all}"
    );
}

#[test]
fn an_election_during_an_outage_arrives_after_it() {
    by_both(Mode::Unavailable(0), |receiver, guard| {
        let members = Members::start(Some(&guard));
        members.wait_for_leader();
        // Five for each member.
        wait_for("retries", || attempts(receiver).len() >= 15);
        receiver.set(Mode::Up);
        wait_for("the election", || arrived(receiver, "raft.election.won") > 0);
        members.stop();
        assert!(guard.shutdown(), "{}", log::all());
        assert_logged(receiver, " queued)");
        assert_logged(receiver, "again (after ");
        assert!(!log::all().contains("were lost"), "{}", log::all());
    });
}

#[test]
fn a_retry_waits_as_long_as_the_collector_asks() {
    by_both(Mode::Unavailable(1), |receiver, _guard| {
        emit("raft.transition", 1, 0);
        wait_for("a retry", || attempts(receiver).len() >= 2);
        receiver.set(Mode::Up);
        let at = attempts(receiver);
        assert!(at[1] - at[0] >= Duration::from_secs(1), "{at:?}");
    });
}

#[test]
fn a_full_queue_keeps_the_elections_and_counts_the_rest() {
    by_both(Mode::Unavailable(0), |receiver, guard| {
        // More than the SDK's batch processor holds.
        emit("raft.vote", 2_500, 0);
        emit("raft.alive", 10, 0);
        emit("task", 200, 100_000);
        emit("raft.peer.lost", 10, 0);
        receiver.set(Mode::Up);
        let kept = || ["raft.vote", "raft.alive", "raft.peer.lost"].map(|n| arrived(receiver, n));
        wait_for("the elections", || kept() == [2_500, 10, 10]);
        guard.shutdown();
        let lost = 200 - arrived(receiver, "task");
        assert!((100..150).contains(&lost), "{lost}");
        assert_logged(receiver, &format!("({lost} since the start): the export queue is full"));
        assert_eq!(receiver.lost().get(""), Some(&i64::try_from(lost).unwrap()));
    });
}

#[test]
fn a_shutdown_says_how_many_spans_a_hanging_collector_did_not_get() {
    by_both(Mode::Hanging, |receiver, guard| {
        emit("raft.vote", 3_000, 0);
        let began = Instant::now();
        assert!(!guard.shutdown());
        assert!(began.elapsed() < Duration::from_secs(9), "as long as an export waits");
        assert_logged(receiver, "(3000 since the start): still queued at shutdown");
    });
}

#[test]
fn a_batch_that_is_too_large_is_split() {
    by_both(Mode::Limited(10_000), |receiver, guard| {
        emit("raft.vote", 20, 1_000);
        emit("raft.huge", 1, 20_000);
        emit("raft.vote", 20, 1_000);
        wait_for("all that fit", || arrived(receiver, "raft.vote") == 40);
        guard.shutdown();
        assert_logged(receiver, "were lost (1 since the start)");
    });
}

#[test]
fn rejected_spans_are_counted_and_logged_and_not_sent_again() {
    by_both(Mode::Rejecting(1), |receiver, guard| {
        let members = Members::start(Some(&guard));
        members.wait_for_leader();
        wait_for("a line", || {
            log::all().contains(&format!("spans for http://{}", receiver.address()))
        });
        assert!(!guard.shutdown(), "data points are rejected");
        members.stop();
        assert!(receiver.lost().get("main").is_some_and(|lost| *lost > 0), "{:?}", receiver.lost());
        assert_logged(receiver, "rejected by the collector: too old for");
        assert_logged(receiver, " data points for ");
        let mut ids: Vec<_> = receiver.whole_spans().into_iter().map(|span| span.span_id).collect();
        ids.sort();
        assert!(ids.windows(2).all(|pair| pair[0] != pair[1]));
    });
}
