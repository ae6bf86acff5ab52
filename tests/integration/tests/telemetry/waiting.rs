//! Tests when events reach the observers' thread, and how requests wait for that thread to get a
//! trace context. Each test that sets the global provider runs in its own process.

use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Elector, Leadership, TransferError};
use hustings::event::EventKind;
use hustings::transport::memory::MemoryNetwork;
use opentelemetry::trace::SpanKind;

use super::stage::{Exported, attribute};
use crate::support::electors::{first_to_lead, members_with, node};
use crate::support::fakes::Recorder;
use crate::support::waiting::{patiently, until, until_told};
use crate::support::{process, virtual_time};

fn contexts_missed(recorder: &Recorder) -> u64 {
    recorder.gauges().driver_gauges().observers().contexts_missed()
}

#[tokio::test]
async fn requests_wait_for_no_observer_without_a_provider() {
    if process::passed_in_child() {
        return;
    }
    let (network, blocking) = (MemoryNetwork::new(1), <[Recorder; 3]>::default());
    let electors =
        members_with(&network, 3, |at, builder| builder.observer(blocking[at].clone())).await;
    let (at, lead) = first_to_lead(&electors).await;
    let before = contexts_missed(&blocking[at]);
    blocking[at].brake.set(true);
    patiently(electors[at].proclaim("x")).await.expect("it leads");
    until("the observer blocks", || blocking[at].brake.is_blocking()).await;
    transfer(&electors, at, lead).await;
    assert_eq!(contexts_missed(&blocking[at]), before, "a request has waited in vain");
    blocking[at].brake.set(false);
}

/// Lets three members elect a leader, and only then installs a global tracer provider. Returns the
/// members, the leader and the exported spans.
///
/// This provider accepts no reserved span ids, so requests wait for the observers. Only virtual
/// time ensures that those respond in time. `provider.rs` has the same failover with blocked
/// observers.
async fn with_a_late_provider(
    network: &MemoryNetwork,
) -> (Vec<Elector>, (usize, Leadership), Exported) {
    let electors =
        virtual_time::members_with(network, 3, |_, builder| builder.timing(virtual_time::timing()))
            .await;
    let leader = first_to_lead(&electors).await;
    until("all take part", || electors.iter().all(|member| member.readiness().is_ready())).await;
    let exported = Exported::default();
    opentelemetry::global::set_tracer_provider(exported.provider());
    (electors, leader, exported)
}

/// Asserts that every vote request carried a trace context, and that each server span named in
/// `answers` is a child of its request's span.
async fn assert_joined(exported: &Exported, answers: &[&str]) {
    let served = || {
        let mut spans = exported.all();
        spans.retain(|span| span.span_kind == SpanKind::Server);
        spans
    };
    until("a won election", || !exported.named("raft.election.won").is_empty()).await;
    for name in answers {
        let answer = until(name, || served().into_iter().find(|span| span.name == *name)).await;
        for span in served().iter().filter(|span| span.name.contains("vote") || span.name == *name)
        {
            assert_eq!(attribute(span, "raft.trace.context"), None, "{span:?}");
        }
        let request = || {
            let mut spans = exported.all().into_iter();
            spans.find(|span| span.span_context.span_id() == answer.parent_span_id)
        };
        assert_eq!(until("the request", request).await.span_kind, SpanKind::Client);
    }
}

#[tokio::test]
async fn the_first_failover_after_a_provider_is_installed_is_traced_whole() {
    if process::passed_in_child() {
        return;
    }
    let network = MemoryNetwork::new(1);
    let (electors, (at, _lead), exported) = with_a_late_provider(&network).await;
    let _willing = [1, 2].map(|next| {
        let elector = electors[(at + next) % 3].clone();
        tokio::spawn(async move { elector.campaign().await })
    });
    network.isolate(&node(at), &[0, 1, 2].map(node));
    assert_joined(&exported, &["raft.pre_vote.grant", "raft.vote.grant"]).await;
}

#[tokio::test]
async fn the_first_transfer_after_a_provider_is_installed_is_traced_whole() {
    if process::passed_in_child() {
        return;
    }
    let network = MemoryNetwork::new(1);
    let (electors, (at, lead), exported) = with_a_late_provider(&network).await;
    transfer(&electors, at, lead).await;
    assert_joined(&exported, &["raft.timeout_now", "raft.vote.grant"]).await;
}

/// Hands over from the leader `at` to the next member.
async fn transfer(electors: &[Elector], at: usize, lead: Leadership) {
    let successor = electors[(at + 1) % 3].clone();
    let _willing = tokio::spawn(async move { successor.campaign().await });
    // The leader may not have heard from the successor yet.
    let transfer = async || match electors[at].transfer_to(Some(node((at + 1) % 3))).await {
        Err(TransferError::NoSuccessor) => None,
        outcome => Some(outcome),
    };
    let work = async move { patiently(lead.lost()).await };
    let (outcome, _) = tokio::join!(until_told("a successor", transfer), work);
    outcome.expect("it hands over");
}

/// The member's timeouts outlast the test, so no later election can flush the event to observers.
#[tokio::test]
async fn events_are_not_held_back_until_a_leader_is_known() {
    let recorder = Recorder::default();
    let alone = virtual_time::builder(&MemoryNetwork::new(1), 3, 0);
    let alone = alone.timing(Timing::of(Duration::from_mins(10)));
    let _elector = alone.observer(recorder.clone()).start().await.expect("it starts");
    until("the first event", || recorder.saw(|kind| matches!(kind, EventKind::Started { .. })))
        .await;
}

/// No spans are built without a provider, but the leadership's span must still report the delays
/// that were measured before one was installed.
#[tokio::test]
async fn a_leadership_that_began_without_a_provider_is_exported_with_its_delays() {
    if process::passed_in_child() {
        return;
    }
    let network = MemoryNetwork::new(1);
    let (electors, (at, lead), exported) = with_a_late_provider(&network).await;
    drop(lead);
    patiently(electors[at].shutdown()).await;
    let is_leadership = |name: &str| name.starts_with("raft.leadership.");
    let ended = || exported.all().into_iter().find(|span| is_leadership(&span.name));
    let span = until("the leadership's span", ended).await;
    for delay in ["raft.exclusive.after", "raft.workless.duration"] {
        assert!(attribute(&span, delay).is_some(), "{delay} is missing");
    }
    assert!(exported.named("hustings.probe").is_empty());
}
