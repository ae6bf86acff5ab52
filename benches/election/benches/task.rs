//! Measures the cost of linking a task to its leader's election and propagating the fencing token.
//! The baseline task creates a span, and injects its context into headers.
//!
//! `cargo bench -p hustings-benches --bench task`

#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

mod discard;

use std::collections::HashMap;
use std::hint::black_box;

use allocation_counter::measure;
use criterion::{Criterion, criterion_group, criterion_main};
use hustings::agent::{Agent, inject};
use hustings::telemetry::Spans;
use hustings::transport::memory::MemoryNetwork;
use hustings::{Elector, Leadership, NodeId};
use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing_subscriber::layer::SubscriberExt;

use discard::DiscardSpans;

async fn lead(provider: SdkTracerProvider) -> Leadership {
    let node = NodeId::new("a").expect("a name");
    let member = Elector::builder().cluster("planner").node("a").members(["a"]).volatile();
    let spans = Spans::builder().provider(provider).without_metrics().build();
    let member = member.transport(MemoryNetwork::new(1).transport(&node)).telemetry(spans);
    let elector = member.start().await.expect("it starts");

    let lead = elector.campaign().await.expect("it leads");
    // Keep the member, and thus its leadership, alive until the process exits.
    std::mem::forget(elector);
    lead
}

fn task(agent: &Agent, lead: Option<&Leadership>) {
    let span = agent.invoke();
    let mut headers = HashMap::new();
    if let Some(lead) = lead {
        assert!(lead.link(&span).is_linked());
    }
    inject(&span, &mut headers);
    if let Some(lead) = lead {
        lead.inject(&mut headers);
    }
    black_box(headers);
}

fn tasks(c: &mut Criterion) {
    let provider = SdkTracerProvider::builder().with_span_processor(DiscardSpans).build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("application"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let lead = runtime.block_on(lead(provider));

    tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
        let agent = Agent::new("writer");
        for (name, lead) in [("plain", None), ("linked and fenced", Some(&lead))] {
            task(&agent, lead);
            let spent = measure(|| (0..1000).for_each(|_| task(&agent, lead)));
            println!("a task, {name}: {} bytes allocated", spent.bytes_total / 1000);
            c.bench_function(&format!("a task, {name}"), |b| b.iter(|| task(&agent, lead)));
        }
    });
}

criterion_group!(benches, tasks);
criterion_main!(benches);
