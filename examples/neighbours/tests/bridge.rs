//! An application on the previous release of `opentelemetry`, set up as docs/telemetry.md says.

use std::sync::{Arc, Mutex};

use hustings::agent::Task;
use hustings::{BoxError, Elector, Leadership};
use old_opentelemetry::trace::{SpanContext, TraceFlags, TraceState, TracerProvider as _};
use old_opentelemetry_sdk::trace as old;
use old_tracing_opentelemetry::OpenTelemetrySpanExt;
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::prelude::*;

fn link(span: &tracing::Span, lead: &Leadership) {
    let election = lead.election_context();
    let (trace, parent) = (election.trace_id.into(), election.span_id.into());
    let flags = TraceFlags::new(election.flags);
    span.add_link(SpanContext::new(trace, parent, flags, true, TraceState::NONE));
}

/// The names of all log events.
#[derive(Clone, Default)]
struct Events(Arc<Mutex<Vec<&'static str>>>);

impl<S: Subscriber> Layer<S> for Events {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        self.0.lock().expect("no panic").push(event.metadata().name());
    }
}

async fn lead_once() -> Result<(), BoxError> {
    let data = tempfile::tempdir()?;
    let builder = Elector::builder().cluster("planner").node("a").listen("127.0.0.1:0");
    let elector = builder
        .peers([("a", "127.0.0.1:0")])
        .expect_members(1)
        .data_dir(data.path())
        .start()
        .await?;
    let work = async |lead: Leadership| {
        link(&tracing::info_span!("job"), &lead);
        drop(Task::announce("trip-1"));
        Ok::<(), BoxError>(())
    };
    elector.while_leader(work).await?;
    elector.shutdown().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_provider_exports_elections_that_the_application_links_to() -> Result<(), BoxError>
{
    let (own, events) = (old::InMemorySpanExporter::default(), Events::default());
    let application = old::SdkTracerProvider::builder().with_batch_exporter(own.clone()).build();
    let layer = old_tracing_opentelemetry::layer().with_tracer(application.tracer("application"));
    tracing_subscriber::registry().with(layer).with(events.clone()).try_init()?;
    let count = |name| events.0.lock().expect("no panic").iter().filter(|it| **it == name).count();

    lead_once().await?;
    assert_eq!(count("raft.telemetry.provider_missing"), 1);
    assert_eq!(count("agent.telemetry.layer_missing"), usize::from(cfg!(target_os = "linux")));

    let elections = InMemorySpanExporter::default();
    let bridge = SdkTracerProvider::builder().with_simple_exporter(elections.clone()).build();
    opentelemetry::global::set_tracer_provider(bridge);
    lead_once().await?;

    application.force_flush()?;
    let (own, elections) = (own.get_finished_spans()?, elections.get_finished_spans()?);
    assert!(own.iter().all(|span| !span.name.contains("probe")), "{own:#?}");
    let won =
        elections.iter().find(|span| span.name == "raft.election.won").ok_or("no election")?;
    let job = own.iter().rfind(|span| span.name == "job").ok_or("no job")?;
    let links: Vec<_> =
        job.links.iter().map(|link| link.span_context.span_id().to_bytes()).collect();
    assert_eq!(links, [won.span_context.span_id().to_bytes()]);
    Ok(())
}

#[test]
fn the_manual_shows_this_function() {
    let source = include_str!("bridge.rs");
    let function =
        source.split("\n\n").find(|part| part.starts_with("fn link(")).expect("it is here");
    assert!(include_str!("../../../docs/telemetry.md").contains(function));
}
