//! Tests the provider that `tracer_provider` builds.
//!
//! It reserves span ids, so that requests carry their trace context even while the observers that
//! create the spans are blocked. It exports *urgent* spans, such as those of elections, jobs and
//! model calls, ahead of the others. If its sampler may drop spans, it sets `raft.sampling.partial`
//! on the spans of elections and model calls.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use hustings::elector::{Cause, Elector};
use hustings::message::{CallError, Reply, Request, RequestKind};
use hustings::telemetry::{Spans, tracer_provider};
use hustings::transport::memory::{MemoryNetwork, MemoryTransport};
use hustings::transport::{ByteTransport, Inbox, Transport, TransportError};
use hustings::types::{NodeId, Term, TraceContext};
use opentelemetry::trace::{Span, SpanKind, Tracer, TracerProvider};
use opentelemetry::{KeyValue, global};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData, SpanExporter};

use super::stage::{Exported, attribute, text};
use crate::support::brake::Brake;
use crate::support::electors::{first_to_lead, leader_among, members_with, node, stop};
use crate::support::fakes::Recorder;
use crate::support::waiting::{until, wait_for};
use crate::support::{log, process, virtual_time};

#[tokio::test]
async fn the_first_election_is_traced_whole_while_the_observers_block() {
    if process::passed_in_child() {
        return;
    }
    log::start();
    let (provider, exported) = install();
    let brake = Brake::default();
    brake.set(true);
    let members = members_behind(&brake, &MemoryNetwork::new(1)).await;
    let election = first_to_lead(&members).await.1.election_context();

    brake.set(false);
    stop(&members).await;
    provider.shutdown().unwrap();
    assert_votes_joined(&exported);
    assert_eq!(warnings(), 0);

    let in_election = |span: &SpanData| span.span_context.trace_id() == election.trace_id.into();
    assert!(exported.named("raft.election.won").iter().any(in_election));
    let all = exported.all();
    let is_append =
        |span: &&SpanData| span.name.contains("append") && span.span_kind == SpanKind::Server;
    let append = all.iter().filter(is_append).find(|span| in_election(span)).expect("the no-op");
    assert!(all.iter().any(|span| span.span_context.span_id() == append.parent_span_id));
}

#[tokio::test]
async fn a_provider_that_is_installed_late_traces_a_failover_while_the_observers_block() {
    if process::passed_in_child() {
        return;
    }
    let (brake, network) = (Brake::default(), MemoryNetwork::new(1));
    let members = members_behind(&brake, &network).await;
    until("all take part", || members.iter().all(|it| it.readiness().is_ready())).await;
    let old = leader_among(&members, &[0, 1, 2]).await;

    brake.set(true);
    let (provider, exported) = install();
    network.kill(&node(old));
    let new = leader_among(&members, &[(old + 1) % 3, (old + 2) % 3]).await;
    until("the election's end", || members[new].view().cause == Cause::Established).await;
    let term = members[new].view().term;

    brake.set(false);
    stop(&members).await;
    provider.shutdown().unwrap();
    let won = exported.named("raft.election.won");
    let won = won.iter().find(|span| text(span, "raft.term") == term.0.to_string());
    let tree = exported.tree(won.expect("the failover"));
    assert!(tree.contains("raft.pre_vote.grant") && tree.contains("raft.vote.grant"), "{tree}");
}

#[tokio::test]
async fn another_provider_gets_one_warning_for_its_missed_contexts() {
    if process::passed_in_child() {
        return;
    }
    log::start();
    // The first round has no provider. The second has a plain one, which reserves no ids.
    for expected in [0, 1] {
        let brake = Brake::default();
        brake.set(true);
        let members = members_behind(&brake, &MemoryNetwork::new(1)).await;
        leader_among(&members, &[0, 1, 2]).await;
        brake.set(false);
        stop(&members).await;

        assert_eq!(warnings(), expected);
        global::set_tracer_provider(Exported::default().provider());
    }
}

#[tokio::test]
#[ignore = "slow: .ci/backends runs it"]
async fn resent_votes_and_elections_beyond_the_rate_limit_keep_their_ids() {
    let exported = Exported::default();
    let provider = tracer_provider(exported.clone(), Sampler::AlwaysOff).build();
    let network = MemoryNetwork::new(1);
    let members = virtual_time::members_with(&network, 3, |at, builder| {
        let builder = builder.transport(Flaky(network.transport(&node(at)), Mutex::default()));
        let spans = Spans::builder().provider(provider.clone()).elections_per_minute(2);
        builder.telemetry(spans.without_metrics().build())
    })
    .await;

    let nodes = [0, 1, 2].map(node);
    for outage in [1, 20, 20].map(Duration::from_secs) {
        leader_among(&members, &[0, 1, 2]).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        nodes.iter().for_each(|node| network.isolate(node, &nodes));
        tokio::time::sleep(outage).await;
        network.heal_all();
    }
    leader_among(&members, &[0, 1, 2]).await;
    stop(&members).await;
    provider.shutdown().unwrap();

    assert_votes_joined(&exported);
    for key in ["raft.rpc.retries", "raft.elections.suppressed"] {
        assert!(exported.all().iter().any(|span| attribute(span, key).is_some()), "{key}");
    }
}

#[test]
fn urgent_spans_do_not_wait_for_the_routine_export() {
    let batches = Batches::default();
    let tracer = tracer_provider(batches.clone(), Sampler::AlwaysOn).build().tracer("test");
    let began = Instant::now();
    for (name, key) in
        [("raft.vote", "a"), ("raft.job", "a"), ("chat", "gen_ai.usage.input_tokens")]
    {
        (0..50).for_each(|_| drop(tracer.start("request")));
        tracer.start(name).set_attribute(KeyValue::new(key, 1));
        wait_for(name, || batches.all().concat().iter().any(|sent| sent == name));
    }

    assert!(began.elapsed() < Duration::from_secs(5));
    assert_eq!(batches.all().len(), 3);
}

#[test]
fn urgent_spans_overtake_a_full_queue() {
    let batches = Batches::default();
    let provider = tracer_provider(batches.clone(), Sampler::AlwaysOn).build();
    let tracer = provider.tracer("test");
    batches.brake.set(true);
    (0..512).for_each(|_| drop(tracer.start("request")));
    wait_for("a slow export", || batches.brake.is_blocking());

    (0..50_000).for_each(|_| drop(tracer.start("request")));
    tracer.start("chat").set_attribute(KeyValue::new("gen_ai.usage.input_tokens", 1));
    drop(tracer.start("raft.vote"));
    batches.brake.set(false);
    provider.shutdown().unwrap();

    assert_eq!(batches.all()[1][..3], ["raft.vote", "chat", "request"]);
    assert!((5000..50_000).contains(&batches.all().concat().len()), "the queue has no limit");
}

#[test]
fn an_exporter_may_block_await_fail_or_panic() {
    #[derive(Debug)]
    struct Varied;

    impl SpanExporter for Varied {
        async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
            match &*batch[0].name {
                // The blocking client of reqwest checks in this way that it is outside a task.
                "blocks" => drop(tokio::runtime::Builder::new_current_thread().build()),
                "awaits" => {
                    tokio::spawn(tokio::time::sleep(Duration::from_millis(1))).await.unwrap();
                }
                "fails" => return Err(OTelSdkError::InternalFailure("refused".into())),
                _ => panic!("on purpose"),
            }
            Ok(())
        }
    }

    let results = ["panics", "fails", "blocks", "awaits"].map(|name| {
        let provider = tracer_provider(Varied, Sampler::AlwaysOn).build();
        drop(provider.tracer("test").start(name));
        provider.force_flush().is_ok()
    });
    assert_eq!(results, [false, false, true, true]);
}

#[test]
fn sampling_is_marked_on_elections_and_model_calls_from_the_first_span() {
    for (ratio, is_partial) in [(1.0, false), (1.0 - 1e-12, true)] {
        let exported = Exported::default();
        let resource = Resource::builder_empty().with_service_name("planner").build();
        let builder = tracer_provider(exported.clone(), Sampler::TraceIdRatioBased(ratio));
        let provider = builder.with_resource(resource.clone()).build();
        let spans = [("raft.vote", "a"), ("chat", "gen_ai.usage.input_tokens"), ("request", "a")];
        for (name, key) in spans {
            provider.tracer("test").start(name).set_attribute(KeyValue::new(key, 1));
        }
        provider.shutdown().unwrap();

        let is_marked =
            |(name, _)| attribute(&exported.one(name), "raft.sampling.partial").is_some();
        assert_eq!(spans.map(is_marked), [is_partial, is_partial, false]);
        assert_eq!(exported.resource(), resource);
    }
}

#[tokio::test]
async fn an_election_outlasts_an_outage_of_the_collector_which_the_status_shows() {
    if process::passed_in_child() {
        return;
    }
    let batches = Batches::default();
    batches.is_down.store(true, Ordering::Relaxed);
    let provider = tracer_provider(batches.clone(), Sampler::AlwaysOn).build();
    global::set_tracer_provider(provider.clone());

    let members = members_behind(&Brake::default(), &MemoryNetwork::new(1)).await;
    let (leader, _lead) = first_to_lead(&members).await;
    let status = async || format!("{:?}", members[leader].status().await.telemetry);
    // The election's span ends only when the last vote is in.
    let won = "raft.election.won".to_owned();
    until("a failed export", || batches.refused.lock().unwrap().contains(&won)).await;
    assert!(provider.force_flush().is_err());
    assert!(status().await.contains("exporter fails"), "{}", status().await);

    batches.is_down.store(false, Ordering::Relaxed);
    until("an export", || provider.force_flush().is_ok()).await;
    assert!(batches.all().concat().contains(&won));
    assert!(!status().await.contains("exporter fails"));
}

#[test]
fn a_span_that_the_collector_rejects_holds_up_no_other() {
    if process::passed_in_child() {
        return;
    }
    let batches = Batches::default();
    let provider = tracer_provider(batches.clone(), Sampler::AlwaysOn).build();

    for name in ["raft.invalid", "raft.a", "raft.b", "raft.c", "task.late", "raft.d"] {
        batches.is_down.store(name == "task.late", Ordering::Relaxed);
        drop(provider.tracer("test").start(name));
        let _ = provider.force_flush();
    }

    // By now the rejected span is given up.
    provider.force_flush().unwrap();
    let mut arrived = batches.all().concat();
    arrived.sort();
    assert_eq!(arrived, ["raft.a", "raft.b", "raft.c", "raft.d", "task.late"]);
}

#[tokio::test]
pub(super) async fn a_member_reports_its_custom_transport() {
    let exported = Exported::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exported.clone()).build();
    let transport = ByteTransport::new(|_, _| async { Err("it has no peer".into()) });

    let builder =
        Elector::builder().cluster("test").node("a").members(["a"]).expect_members(1).volatile();
    let builder = builder.telemetry(Spans::builder().provider(provider).build());
    let member = builder.transport(transport).start().await.unwrap();

    let alive = until("a sign of life", || exported.named("raft.alive").pop()).await;
    assert!(attribute(&alive, "raft.transport.custom").is_some());
    member.shutdown().await;
}

/// A transport on which each term's first vote request to a peer fails.
struct Flaky(MemoryTransport, Mutex<BTreeSet<(Term, NodeId)>>);

impl Transport for Flaky {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.0.start(inbox).await
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        let is_vote = request.body.kind() == RequestKind::RequestVote;
        if is_vote && self.1.lock().unwrap().insert((request.term, request.to.clone())) {
            return Err(CallError::Timeout);
        }
        self.0.call(request, context, deadline).await
    }

    async fn stop(&self) {
        self.0.stop().await;
    }
}

/// An exporter that keeps the names in each batch.
#[derive(Clone, Default)]
struct Batches {
    names: Arc<Mutex<Vec<Vec<String>>>>,
    brake: Brake,
    is_down: Arc<AtomicBool>,
    refused: Arc<Mutex<Vec<String>>>,
}

impl Batches {
    fn all(&self) -> Vec<Vec<String>> {
        self.names.lock().unwrap().clone()
    }
}

impl SpanExporter for Batches {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.brake.pass();
        if self.is_down.load(Ordering::Relaxed) || batch.iter().any(|it| it.name == "raft.invalid")
        {
            self.refused.lock().unwrap().extend(batch.into_iter().map(|span| span.name.into()));
            return Err(OTelSdkError::InternalFailure("refused".to_owned()));
        }
        self.names.lock().unwrap().push(batch.into_iter().map(|span| span.name.into()).collect());
        Ok(())
    }
}

impl std::fmt::Debug for Batches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Batches")
    }
}

fn install() -> (SdkTracerProvider, Exported) {
    let exported = Exported::default();
    let provider = tracer_provider(exported.clone(), Sampler::AlwaysOff).build();
    global::set_tracer_provider(provider.clone());
    (provider, exported)
}

/// Starts three members whose observers block while `brake` is set.
async fn members_behind(brake: &Brake, network: &MemoryNetwork) -> Vec<Elector> {
    let observer = || Recorder { brake: brake.clone(), ..Recorder::default() };
    members_with(network, 3, |_, builder| builder.observer(observer())).await
}

fn assert_votes_joined(exported: &Exported) {
    assert!(!exported.named("raft.vote.grant").is_empty());
    let all = exported.all();
    for answer in
        all.iter().filter(|it| it.span_kind == SpanKind::Server && it.name.contains("vote"))
    {
        let request = all.iter().find(|span| span.span_context.span_id() == answer.parent_span_id);
        let trace = request.map(|request| request.span_context.trace_id());
        assert_eq!(trace, Some(answer.span_context.trace_id()), "{answer:?}");
    }
}

fn warnings() -> usize {
    hustings::internal::logging::flush();
    log::lines(|line| line.field("message").contains("tracer_provider(exporter, sampler)")).len()
}
