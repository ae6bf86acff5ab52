//! Every span of the work names its election and job, and no other span does. `tracing` caches its
//! interest in a span globally, so each test runs in a process of its own.
//!
//! A span is *stamped* if it has those `raft.*` attributes. `work` creates spans in many different
//! ways, and each span's name says how it was created.

use std::future::pending;
use std::time::Duration;

use hustings::agent::Task;
use hustings::jobs::{Job, Jobs};
use hustings::telemetry::{ElectionSampler, tracer_provider};
use hustings::testing::TestCluster;
use hustings::{BoxError, Leadership};
use opentelemetry::context::FutureExt;
use opentelemetry::trace::{
    SpanContext, SpanId, TraceContextExt, TraceFlags, TraceState, Tracer, TracerProvider,
};
use opentelemetry::{Context, global};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData};
use tokio::time::sleep;
use tracing::{Instrument, Span, info_span};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::prelude::*;

use super::stage::{Exported, attribute, links, text, virtual_spans};
use crate::support::{process, virtual_time};

const SECOND: Duration = Duration::from_secs(1);

/// The spans of [`work`] that a bare `ElectionSampler` stamps in a job.
const INHERITING: [&str; 12] = [
    "direct",
    "api",
    "item",
    "in item",
    "spawned",
    "root in spawned",
    "api in spawned",
    "thread",
    "moved",
    "continued",
    "linked early",
    "linked late",
];
/// Those that need `tracer_provider`.
const DETACHED: [&str; 4] =
    ["spawned in item", "moved root", "in moved root", "root in moved root"];

async fn work(lead: Leadership) -> Result<(), BoxError> {
    record("direct");
    drop(global::tracer("api").start("api"));
    Task::announce("trip");

    // Stays open, as after a kill.
    let item = info_span!(parent: None, "open item");
    let in_item = item.in_scope(|| info_span!("open step"));
    tokio::spawn(async { record("spawned in item") }.instrument(in_item.clone())).await?;
    info_span!(parent: None, "item").in_scope(|| record("in item"));

    let spawned = async {
        record("spawned");
        info_span!(parent: None, "root in spawned").in_scope(|| ());
    };
    tokio::spawn(spawned.in_current_span()).await?;
    let by_api = async { drop(global::tracer("api").start("api in spawned")) };
    tokio::spawn(by_api.with_current_context()).await?;
    let current = Span::current();
    std::thread::spawn(move || current.in_scope(|| record("thread"))).join().unwrap();

    tokio::spawn(async {}.instrument(info_span!("moved"))).await?;
    let moved = async {
        record("in moved root");
        drop(info_span!(parent: None, "root in moved root"));
    };
    tokio::spawn(moved.instrument(info_span!(parent: None, "moved root"))).await?;

    info_span!("continued").set_parent(remote(&item))?;
    lead.link(&info_span!(parent: None, "linked early"));
    lead.link(&info_span!(parent: None, "linked late").entered());

    // A server on the same thread, which the work itself calls.
    let caller = remote(&item);
    let server = async move {
        record("unrelated");
        let request = info_span!("unrelated");
        request.set_parent(caller).unwrap();
        request.in_scope(|| record("unrelated"));
    };
    tokio::spawn(server).await?;
    pending().await
}

#[tokio::test(start_paused = true)]
async fn plain_work_is_stamped() {
    if process::passed_in_child() {
        return;
    }
    let application = Application::with_call();
    let _cluster = application.run(None).await;
    application.assert_stamped(&[&INHERITING[..], &DETACHED].concat(), None);
    application.assert_linked_roots(&["direct", "spawned", "item", "moved root"]);
}

#[tokio::test(start_paused = true)]
async fn each_outermost_span_of_a_continuous_job_starts_a_linked_trace() {
    if process::passed_in_child() {
        return;
    }
    let application = Application::with_call();
    let _cluster = application.run(Some(Job::continuous("relay", work))).await;
    application.assert_stamped(&[&INHERITING[..], &DETACHED].concat(), Some("relay"));
    application.assert_linked_roots(&["direct", "api", "task.announce", "spawned", "thread"]);
    application.assert_linked_roots(&["root in spawned", "linked early", "linked late"]);
    assert_eq!(links(&application.exported.one("continued")).len(), 1);
    assert_eq!(links(&application.exported.one("in item")), []);
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_run_is_stamped_and_stays_one_trace() {
    if process::passed_in_child() {
        return;
    }
    let application = Application::with_call();
    let _cluster =
        application.run(Some(Job::scheduled("report", "5s", |lead, _| work(lead)))).await;
    application.assert_stamped(&[&INHERITING[..], &DETACHED].concat(), Some("report"));
    application.assert_linked_roots(&["item", "moved root"]);

    let trace = |name| application.exported.one(name).span_context.trace_id();
    assert_eq!(["api", "spawned", "thread"].map(trace), [trace("direct"); 3]);
}

#[tokio::test(start_paused = true)]
async fn the_sampler_alone_stamps_too() {
    if process::passed_in_child() {
        return;
    }
    let application = Application::new(|exported, sampler| {
        let builder = SdkTracerProvider::builder().with_simple_exporter(exported);
        builder.with_sampler(ElectionSampler::new(sampler)).build()
    });
    let _cluster = application.run(Some(Job::continuous("relay", work))).await;
    for span in INHERITING.map(|name| application.exported.one(name)) {
        assert_eq!(text(&span, "raft.job.name"), "relay");
    }
    assert_eq!(application.exported.one("task.announce").parent_span_id, SpanId::INVALID);
}

#[tokio::test]
async fn a_task_that_outlives_the_leadership_names_no_election() {
    if process::passed_in_child() {
        return;
    }
    let application = Application::with_call();
    let elector = virtual_time::single(|builder| builder).await;
    let inherited = std::sync::OnceLock::new();
    let work = |_| async {
        inherited.get_or_init(Span::current).in_scope(|| record("during"));
        Ok(())
    };
    elector.while_leader(work).await.unwrap();
    inherited.get().unwrap().in_scope(|| record("after"));
    drop(inherited);

    application.provider.force_flush().unwrap();
    assert!(is_stamped(&application.exported.one("during")));
    assert!(!is_stamped(&application.exported.one("after")));
    assert!(application.exported.named("work").is_empty());
}

struct Application {
    provider: SdkTracerProvider,
    exported: Exported,
}

impl Application {
    /// Returns an application whose provider comes from `tracer_provider`.
    fn with_call() -> Application {
        Application::new(|exported, sampler| tracer_provider(exported, sampler).build())
    }

    fn new(build: fn(Exported, Sampler) -> SdkTracerProvider) -> Application {
        let exported = Exported::default();
        let provider = build(exported.clone(), Sampler::ParentBased(Box::new(Sampler::AlwaysOn)));
        global::set_tracer_provider(provider.clone());
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("application"));
        tracing_subscriber::registry().with(layer).init();
        Application { provider, exported }
    }

    /// Runs the job, or else [`work`], until it waits.
    async fn run(&self, job: Option<Job>) -> TestCluster {
        let spans = virtual_spans(self.provider.clone());
        let builder = TestCluster::builder(1).configure(move |_, it| it.telemetry(spans.clone()));
        let cluster = match job.map(|job| Jobs::new([job]).unwrap()) {
            Some(jobs) => builder.start(move |lead| jobs.run(lead)).await,
            None => builder.start(work).await,
        };
        sleep(7 * SECOND).await;
        self.provider.force_flush().unwrap();
        cluster.unwrap()
    }

    fn assert_stamped(&self, names: &[&str], job: Option<&str>) {
        let election = self.exported.one("raft.election.won");
        for name in names {
            let span = self.exported.one(name);
            for key in ["raft.election.id", "raft.node.id"] {
                assert_eq!(text(&span, key), text(&election, key), "{name}");
                assert_eq!(span.attributes.iter().filter(|it| it.key.as_str() == key).count(), 1);
            }
            assert_eq!(text(&span, "raft.fence"), text(&election, "raft.term"), "{name}");
            let named = attribute(&span, "raft.job.name").map(|job| job.as_str());
            assert_eq!(named.as_deref(), job, "{name}");
        }

        let unrelated = self.exported.named("unrelated");
        assert_eq!(Vec::from_iter(unrelated.iter().map(is_stamped)), [false; 3]);
    }

    fn assert_linked_roots(&self, names: &[&str]) {
        let election = self.exported.one("raft.election.won").span_context;
        for name in names {
            let span = self.exported.one(name);
            assert_eq!(span.parent_span_id, SpanId::INVALID, "{name}");
            assert_eq!(links(&span), [("authorized_by".into(), election.span_id())], "{name}");
            assert_eq!(text(&span, "raft.link.authorized_by"), election.trace_id().to_string());
        }
    }
}

fn record(name: &str) {
    drop(info_span!("span", otel.name = name));
}

/// Returns `span` as the receiver of its `traceparent` sees it.
fn remote(span: &Span) -> Context {
    let ids = span.context().span().span_context().clone();
    let ids = SpanContext::new(
        ids.trace_id(),
        ids.span_id(),
        TraceFlags::SAMPLED,
        true,
        TraceState::NONE,
    );
    Context::new().with_remote_span_context(ids)
}

fn is_stamped(span: &SpanData) -> bool {
    span.attributes.iter().any(|pair| pair.key.as_str().starts_with("raft."))
}
