//! Links between the application's spans and elections: `Leadership::link`, carriers, and the
//! callers of commands. The *bridge* is the real `tracing-opentelemetry` layer.

use std::assert_matches;
use std::time::Duration;

use hustings::elector::{CarrierError, Fence, LeadError, Leadership, LinkOutcome, TransferError};
use hustings::event::{Ballot, EventKind, Outcome, Trigger};
use hustings::internal::UserCommandKind;
use hustings::telemetry::Spans;
use hustings::types::TraceContext;
use opentelemetry::trace::{
    SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState, TracerProvider,
};
use opentelemetry::{Context, KeyValue, Value};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData};
use tracing::Instrument;
use tracing::subscriber::DefaultGuard;
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Layer, SubscriberExt};

use super::logs::{Listener, listen, logged_by};
use super::stage::*;
use crate::support::cluster::MemoryCluster;
use crate::support::electors::{node as member, offer_successor};
use crate::support::virtual_time::{self, single};
use crate::support::waiting::{patiently, until};

/// A cluster with separate exporters for its election spans and the application's spans.
pub(crate) struct TracedCluster {
    pub(crate) elections: Exported,
    pub(crate) application: Exported,
    cluster: MemoryCluster,
}

impl std::ops::Deref for TracedCluster {
    type Target = MemoryCluster;

    fn deref(&self) -> &MemoryCluster {
        &self.cluster
    }
}

impl TracedCluster {
    pub(crate) async fn of(size: usize) -> TracedCluster {
        let elections = Exported::default();
        let cluster = MemoryCluster::start_with(size, |_, builder| {
            let spans = Spans::builder().provider(elections.provider()).anchor(anchor);
            let spans = spans.without_metrics().build();
            builder
                .cluster("planner")
                .timing(virtual_time::timing())
                .heartbeats_per_trace(2)
                .telemetry(spans)
        });
        TracedCluster { cluster: cluster.await, elections, application: Exported::default() }
    }

    /// Installs a subscriber with the bridge on this thread.
    fn bridge(&self) -> DefaultGuard {
        install_bridge(&self.application.provider())
    }

    async fn lead(&self) -> Leadership {
        let leader = self.leader().await;
        patiently(self.electors[leader].campaign()).await.expect("it leads")
    }
}

fn install_bridge(provider: &SdkTracerProvider) -> DefaultGuard {
    listen();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("application"));
    tracing::subscriber::set_default(tracing_subscriber::registry().with(layer))
}

fn ids(context: TraceContext) -> (TraceId, SpanId) {
    (TraceId::from(context.trace_id), SpanId::from(context.span_id))
}

fn id(span: &SpanData) -> (TraceId, SpanId) {
    (span.span_context.trace_id(), span.span_context.span_id())
}

fn link_attribute(span: &SpanData, at: usize, key: &str) -> Option<Value> {
    let attributes = &span.links.links[at].attributes;
    attributes
        .iter()
        .find(|attribute| attribute.key.as_str() == key)
        .map(|attribute| attribute.value.clone())
}

/// Asserts that the span has exactly one link, to the election of `lead`.
fn assert_authorized(span: &SpanData, lead: &Leadership) {
    assert_eq!(span.links.links.len(), 1, "{span:#?}");
    let to = &span.links.links[0].span_context;
    assert_eq!((to.trace_id(), to.span_id()), ids(lead.election_context()));
    assert_eq!(link_attribute(span, 0, "raft.link.type"), Some(Value::from("authorized_by")));
    let term = i64::try_from(lead.fence().get()).unwrap();
    assert_eq!(link_attribute(span, 0, "raft.term"), Some(Value::I64(term)));
    assert_eq!(
        link_attribute(span, 0, "raft.election.id"),
        Some(Value::from(format!("planner/main/{term}")))
    );
    assert_eq!(text(span, "raft.link.authorized_by"), to.trace_id().to_string());
    assert_leader_attributes(span, lead);
}

/// Asserts that the span has the leader's node id, fencing token and election id.
fn assert_leader_attributes(span: &SpanData, lead: &Leadership) {
    let fence = i64::try_from(lead.fence().get()).unwrap();
    assert_eq!((number(span, "raft.fence"), text(span, "raft.node.id")), (fence, "n0".to_owned()));
    assert_eq!(text(span, "raft.election.id"), format!("planner/main/{fence}"));
}

#[tokio::test]
pub(crate) async fn an_application_span_links_to_the_election_that_authorized_it() {
    let traced = TracedCluster::of(1).await;
    let _bridge = traced.bridge();
    let lead = traced.lead().await;

    let task = tracing::info_span!("agent.task");
    assert_eq!(lead.link(&task), LinkOutcome::Linked);
    async {}.instrument(task).await;
    let running = tracing::info_span!("agent.running");
    async {
        tokio::task::yield_now().await;
        assert_eq!(lead.link(&tracing::Span::current()), LinkOutcome::Linked, "also while it runs");
    }
    .instrument(running)
    .await;

    assert_authorized(&traced.application.one("agent.task"), &lead);
    assert_authorized(&traced.application.one("agent.running"), &lead);

    let context = lead.election_context();
    drop(lead);
    let elections = traced.elections.clone();
    traced.stop().await;
    assert_eq!(
        id(&elections.one("raft.election")),
        ids(context),
        "and that is where the link leads"
    );
}

/// Asking the bridge for a span's context would start the span, and a later `set_parent` would
/// fail.
#[tokio::test]
async fn a_link_does_not_start_the_span() {
    let traced = TracedCluster::of(1).await;
    let _bridge = traced.bridge();
    let lead = traced.lead().await;
    let (trace, parent) = (TraceId::from(0xabc_u128), SpanId::from(0xdef_u64));
    let caller = SpanContext::new(trace, parent, TraceFlags::SAMPLED, true, TraceState::default());

    let task = tracing::info_span!("agent.task");
    assert_eq!(lead.link(&task), LinkOutcome::Linked);
    task.set_parent(Context::new().with_remote_span_context(caller))
        .expect("it has not been started");
    drop(task);

    let task = traced.application.one("agent.task");
    assert_eq!((task.span_context.trace_id(), task.parent_span_id), (trace, parent));
    assert_authorized(&task, &lead);

    drop(lead);
    traced.stop().await;
}

#[tokio::test]
async fn a_span_that_cannot_be_linked_returns_the_reason() {
    let traced = TracedCluster::of(1).await;
    let lead = traced.lead().await;
    assert_eq!(lead.link(&tracing::Span::none()), LinkOutcome::Disabled);

    let lines = logged_by(|| {
        let only_logs = tracing_subscriber::registry().with(Listener);
        tracing::subscriber::with_default(only_logs, || {
            assert_eq!(lead.link(&tracing::info_span!("agent.task")), LinkOutcome::NoLayer);
            assert_eq!(lead.link(&tracing::info_span!("agent.task")), LinkOutcome::NoLayer);
        });
    });
    let warned = lines.named("raft.telemetry.layer_missing");
    assert_eq!(warned.len(), 1, "two spans, one line: {warned:?}");
    assert_eq!(warned[0].level, tracing::Level::WARN);
    assert_eq!(
        warned[0].fields["tracing_opentelemetry"],
        hustings::internal::TRACING_OPENTELEMETRY_VERSION
    );

    let provider = traced.application.provider();
    let tracer = || tracing_opentelemetry::layer().with_tracer(provider.tracer("application"));
    let (reloaded, _handle) = tracing_subscriber::reload::Layer::new(tracer());
    let outcome =
        tracing::subscriber::with_default(tracing_subscriber::registry().with(reloaded), || {
            lead.link(&tracing::info_span!("agent.task"))
        });
    assert_eq!(outcome, LinkOutcome::NoLayer, "a reload layer hides what it wraps");

    let strict = tracer().with_filter(LevelFilter::ERROR);
    let outcome = tracing::subscriber::with_default(
        tracing_subscriber::registry().with(strict).with(Listener),
        || lead.link(&tracing::info_span!("agent.task")),
    );
    assert_eq!(outcome, LinkOutcome::Filtered);

    let unsampled = SdkTracerProvider::builder().with_sampler(Sampler::AlwaysOff).build();
    let _bridge = install_bridge(&unsampled);
    let span = tracing::info_span!("agent.task");
    let outcome = span.in_scope(|| lead.link(&span));
    assert_eq!(outcome, LinkOutcome::NotRecorded);

    drop(lead);
    traced.stop().await;
}

#[tokio::test]
async fn an_election_that_nobody_traced_is_not_linked_to() {
    let elector = single(|builder| builder.cluster("planner")).await;
    let lead = patiently(elector.campaign()).await.expect("it leads");
    let application = Exported::default();
    let _bridge = install_bridge(&application.provider());

    let span = tracing::info_span!("agent.task");
    assert_eq!(lead.link(&span), LinkOutcome::NoElection);
    drop(span);

    let span = application.one("agent.task");
    assert!(span.links.links.is_empty() && attribute(&span, "raft.link.authorized_by").is_none());
    assert_leader_attributes(&span, &lead);

    let carrier = lead.carrier();
    let fence =
        Fence::from_carrier("planner", "main", carrier.clone()).expect("the fence needs no trace");
    assert_eq!(fence, lead.fence());
    assert_eq!(carrier.len(), 1, "no traceparent rather than zeros: {carrier:?}");

    drop(lead);
    patiently(elector.shutdown()).await;
}

#[tokio::test]
async fn a_carrier_has_the_fence_and_continues_the_callers_trace() {
    let traced = TracedCluster::of(1).await;
    let _bridge = traced.bridge();
    let lead = traced.lead().await;
    let election = lead.election_context().to_traceparent().expect("it is traced");

    let without_span = lead.carrier();
    assert_eq!(
        without_span.len(),
        1,
        "no span, no parent: acts do not pile up in the election's trace: {without_span:?}"
    );

    let within_span = async { lead.carrier() }.instrument(tracing::info_span!("agent.task")).await;
    let task = traced.application.one("agent.task");
    let (trace, span) = id(&task);
    assert_eq!(within_span[0], ("traceparent", format!("00-{trace}-{span}-01")));

    for carrier in [without_span, within_span] {
        let (_, baggage) = carrier.last().expect("there is baggage");
        assert!(baggage.ends_with(&format!("raft.election.planner.main={election}")), "{baggage}");
        assert_eq!(Fence::from_carrier("planner", "main", carrier.clone()), Ok(lead.fence()));
        let found = "planner/main".to_owned();
        assert_eq!(
            Fence::from_carrier("other", "main", carrier),
            Err(CarrierError::WrongCluster { found })
        );
    }

    drop(lead);
    traced.stop().await;
}

/// Headers from the application's propagator are kept, and the fence is added without duplicating
/// their baggage.
#[tokio::test]
async fn inject_merges_the_fence_into_existing_headers() {
    use opentelemetry::baggage::BaggageExt;

    let traced = TracedCluster::of(1).await;
    let lead = traced.lead().await;
    let context = opentelemetry::Context::current_with_baggage([opentelemetry::KeyValue::new(
        "user", "alice",
    )]);
    let attached = context.attach();

    let without_span = lead.carrier();
    assert!(
        without_span.iter().any(|(_, value)| value.ends_with(",user=alice")),
        "the caller's own is kept: {without_span:?}"
    );

    let mut headers = std::collections::HashMap::from([
        ("Baggage".to_owned(), "user=alice,tenant=7".to_owned()),
        (
            "traceparent".to_owned(),
            "00-00000000000000000000000000000abc-0000000000000def-01".to_owned(),
        ),
    ]);
    let before = headers["traceparent"].clone();

    lead.inject(&mut headers);
    lead.inject(&mut headers);
    drop(attached);

    assert_eq!(headers["traceparent"], before);
    let baggage = &headers["baggage"];
    assert!(baggage.ends_with(",user=alice,tenant=7"), "{baggage}");
    assert_eq!(
        (baggage.matches("user=").count(), baggage.matches("raft.fence").count()),
        (1, 1),
        "{baggage}"
    );
    assert_eq!(Fence::from_carrier("planner", "main", &headers), Ok(lead.fence()));

    drop(lead);
    traced.stop().await;
}

#[tokio::test]
pub(crate) async fn a_manual_campaign_links_to_its_caller() {
    let traced = TracedCluster::of(3).await;
    let _bridge = traced.bridge();
    let leader = traced.leader().await;

    let caller_span = tracing::info_span!("operator.orders");
    caller_span.in_scope(|| traced.electors[(leader + 1) % 3].campaign_now()).expect("it runs");
    drop(caller_span);
    let caller = id(&traced.application.one("operator.orders"));

    let manual = || {
        let mut found = traced.elections.named("raft.election");
        found.retain(|election| text(election, "raft.election.trigger") == "manual");
        found.pop()
    };
    let election = until("the election is over", manual).await;
    assert_eq!(text(&election, "raft.node.id"), member((leader + 1) % 3).as_str());
    let round = &traced.elections.below(&election)[0];
    assert_eq!(link_target(round, "triggered_by"), Some(caller));
    assert_eq!(text(&election, "raft.link.triggered_by"), caller.0.to_string());

    traced.stop().await;
    traced.elections.assert_sound();
}

/// Returns the target of the span's link of type `relation`.
fn link_target(span: &SpanData, relation: &str) -> Option<(TraceId, SpanId)> {
    let position = links(span).iter().position(|(found, _)| found == relation)?;
    let to = &span.links.links[position].span_context;
    Some((to.trace_id(), to.span_id()))
}

#[tokio::test]
pub(crate) async fn a_transfer_links_to_its_caller() {
    let traced = TracedCluster::of(3).await;

    // Without a bridge, the caller comes from OpenTelemetry's current context.
    let caller = SpanContext::new(
        0xabc_u128.into(),
        0xdef_u64.into(),
        TraceFlags::SAMPLED,
        true,
        TraceState::default(),
    );
    {
        let _caller = Context::new().with_remote_span_context(caller.clone()).attach();

        // Retries until the leader is established and has heard from its followers.
        while let Err(refused) =
            patiently(traced.electors[traced.leader().await].transfer_to(None)).await
        {
            assert_matches!(refused, TransferError::NotLeader { .. } | TransferError::NoSuccessor);
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    let transfer =
        until("the transfer is told", || traced.elections.named("raft.transfer").pop()).await;
    let ordered_by = |transfer: &SpanData| text(transfer, "raft.link.triggered_by");
    assert_eq!(ordered_by(&transfer), caller.trace_id().to_string());

    // With a bridge, and through the `Leadership` handle.
    let _bridge = traced.bridge();
    let lead = traced.lead().await;
    let at = traced.leader().await;
    offer_successor(&traced.electors[at], &traced.electors[(at + 1) % 3]).await;

    let caller_span = tracing::info_span!("operator.orders");
    let handing_over = caller_span.in_scope(|| lead.transfer_to(None));
    drop((lead, caller_span));
    patiently(handing_over).await.expect("it hands over");

    let caller = id(&traced.application.one("operator.orders"));
    let transfers =
        || Some(traced.elections.named("raft.transfer")).filter(|transfers| transfers.len() == 2);
    let transfers = until("the second transfer is told", transfers).await;
    assert_eq!(ordered_by(&transfers[1]), caller.0.to_string());

    traced.stop().await;
    traced.elections.assert_sound();
}

/// A command's caller is linked only if the election is the very next event.
#[test]
fn a_command_without_effect_is_not_linked_to_a_later_election() {
    let context = TraceContext { trace_id: 0xabc, span_id: 0xdef, flags: 1 };
    let caller_linked_after = |between: &dyn Fn(&mut Player)| {
        let exported = Exported::default();
        let mut a = Player::new("a", &exported);
        a.emit(10, EventKind::WorkStarted);
        a.command(UserCommandKind::Campaign, context);
        between(&mut a);
        let (trigger, attempt) = (Trigger::Manual, 1);
        let kind = EventKind::ElectionStarted {
            attempt,
            trigger,
            waited: None,
            retry_after: None,
            previous: None,
            last_contact: None,
            call: None,
            timing: None,
        };
        a.emit(30, kind);
        a.start_round(30, Ballot::PreVote, 1, 5);
        a.end_round(40, Ballot::PreVote, 1, (1, 0), &["b"]);
        a.end_election(40, Outcome::QuorumUnreachable, 1, None);
        link_target(&exported.one("raft.pre_vote"), "triggered_by")
    };

    assert_eq!(caller_linked_after(&|_| {}), Some(ids(context)));
    assert_eq!(
        caller_linked_after(
            &|a| a.emit(20, EventKind::WorkEnded { work_term: hustings::types::Term(4) })
        ),
        None
    );

    let other = |a: &mut Player| {
        a.command(UserCommandKind::Transfer, context);
    };
    assert_eq!(caller_linked_after(&other), None, "a newer order takes the place of an older one");
}

/// If the event had a message, the bridge would export that as its name.
#[test]
fn an_event_without_a_message_keeps_its_name() {
    let exported = Exported::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exported.clone()).build();
    let _bridge = install_bridge(&provider);

    tracing::info_span!("agent.task").in_scope(|| {
        tracing::info!(name: "agent.plan.made", steps = 2);
    });

    let events = &exported.named("agent.task")[0].events.events;
    assert_eq!(events[0].name, "agent.plan.made");
    let steps = events[0].attributes.iter().find(|pair| pair.key.as_str() == "steps");
    assert_eq!(steps.map(|pair| &pair.value), Some(&Value::I64(2)));
}

/// The agent's identity is exported once, on the resource, instead of on every span.
#[tokio::test]
async fn the_agent_identity_is_on_the_resource_and_on_no_span() {
    let identity = [
        ("gen_ai.agent.id", "agent-7"),
        ("gen_ai.agent.name", "planner"),
        ("gen_ai.agent.version", "1.4.2"),
        ("service.instance.id", "planner-0/3"),
    ];
    let exported = Exported::default();
    let resource = Resource::builder()
        .with_attributes(identity.map(|(key, value)| KeyValue::new(key, value)))
        .build();
    let provider = SdkTracerProvider::builder()
        .with_simple_exporter(exported.clone())
        .with_resource(resource)
        .build();
    // One provider for both, as in an application that has one: its resource is on elections, too.
    let spans = Spans::builder().provider(provider.clone()).without_metrics();
    let elector = single(|builder| builder.cluster("planner").telemetry(spans.build())).await;
    let _bridge = install_bridge(&provider);

    let lead = patiently(elector.campaign()).await.expect("it leads");
    let span = tracing::info_span!("agent.task");
    assert!(lead.link(&span).is_linked());
    drop((span, lead));
    patiently(elector.shutdown()).await;

    for (key, value) in identity {
        let found = exported.resource().get(&key.into()).map(|value| value.to_string());
        assert_eq!(found.as_deref(), Some(value), "{key} reaches the exporter");
        for span in exported.all() {
            let on_events = span.events.events.iter().flat_map(|event| &event.attributes);
            let mut all = span.attributes.iter().chain(on_events);
            assert!(!all.any(|attribute| attribute.key.as_str() == key), "{key} on {}", span.name);
        }
    }

    let names: Vec<_> = exported.all().into_iter().map(|span| span.name.to_string()).collect();
    assert!(
        names.iter().any(|name| name == "agent.task")
            && names.iter().any(|name| name.starts_with("raft.election"))
    );
}

#[tokio::test]
async fn campaign_now_on_a_stopped_member_returns_stopped() {
    let traced = TracedCluster::of(1).await;
    traced.leader().await;
    traced.stop().await;
    assert_matches!(traced.electors[0].campaign_now(), Err(LeadError::Stopped));
}
