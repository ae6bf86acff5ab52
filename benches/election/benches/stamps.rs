//! Measures what stamping adds to a span, from its creation to the export queue.
//! Rounds inside a continuous job alternate with rounds outside it, on one thread.
//!
//! A stamp is the attributes that name a span's election, node and job. Only the spans that start
//! inside the leader's work get one.
//!
//! `cargo bench -p hustings-benches --bench stamps -- [ROUNDS]`

#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use hustings::jobs::{Job, Jobs};
use hustings::telemetry::tracer_provider;
use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, Elector, NodeId};
use hustings_benches::processes::percentile;
use opentelemetry::global;
use opentelemetry::trace::{Tracer, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider, SpanData, SpanExporter};
use tracing::info_span;
use tracing_subscriber::layer::SubscriberExt;

/// The spans of a round: less than a batch, so that no export runs beside it.
const SPANS: u32 = 400;

type Case = fn(&SdkTracer);

const CASES: [(&str, Case); 3] = [
    ("`tracing`, child", |_| info_span!("step", item = 7, kind = "mail").in_scope(|| ())),
    ("`tracing`, root", |_| {
        info_span!(parent: None, "step", item = 7, kind = "mail").in_scope(|| ())
    }),
    ("OpenTelemetry API, empty child", |tracer| tracer.in_span("step", |_| ())),
];

/// The number of stamped spans in the newest round.
static STAMPED: AtomicU32 = AtomicU32::new(0);

#[derive(Debug)]
struct Discard;

impl SpanExporter for Discard {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let steps = batch.iter().filter(|span| span.name == "step");
        let keys = steps.flat_map(|span| &span.attributes).map(|pair| pair.key.as_str());
        let stamped = keys.filter(|key| *key == "raft.job.name").count();
        STAMPED.fetch_add(stamped as u32, Ordering::Relaxed);
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let rounds = hustings_benches::arguments("3").first().map_or(Ok(500), |it| it.parse())?;
    let provider = tracer_provider(Discard, sampler()).build();
    global::set_tracer_provider(provider.clone());

    let member = Elector::builder().cluster("planner").node("a").members(["a"]).volatile();
    let member = member.transport(MemoryNetwork::new(1).transport(&NodeId::new("a")?));
    let elector = member.expect_members(1).start().await?;

    let (done, mut finished) = tokio::sync::mpsc::unbounded_channel();
    let jobs = Jobs::new([Job::continuous("relay", move |_| {
        let (provider, done) = (provider.clone(), done.clone());
        async move {
            done.send(compare(&provider, rounds).await)?;
            std::future::pending().await
        }
    })])?;
    tokio::select! {
        result = finished.recv() => result.ok_or("the job has ended")?,
        result = jobs.run(elector.campaign().await?) => result,
    }
}

async fn compare(provider: &SdkTracerProvider, rounds: u32) -> Result<(), BoxError> {
    let plain =
        SdkTracerProvider::builder().with_batch_exporter(Discard).with_sampler(sampler()).build();
    println!(
        "| ns a span, p50 of {rounds} | SDK alone | outside the work | stamped | ratio to outside | ratio to the SDK |"
    );
    println!("|---|---|---|---|---|---|");

    for (name, case) in CASES {
        let mut times = [const { Vec::new() }; 3];
        for _ in 0..rounds {
            // A task that inherits no span is outside the work.
            for (times, provider) in times.iter_mut().zip([plain.clone(), provider.clone()]) {
                times.push(tokio::spawn(async move { round(&provider, case, 0) }).await??);
            }
            times[2].push(round(provider, case, SPANS)?);
        }

        let [sdk, outside, stamped] =
            times.map(|it| percentile(it, 50).unwrap_or_default().as_nanos() as f64);
        println!(
            "| {name} | {sdk} | {outside} | {stamped} | {:.2} | {:.2} |",
            stamped / outside,
            stamped / sdk
        );
    }
    Ok(())
}

/// Returns the time that one span takes on the application's thread. Fails unless exactly
/// `stamped` of the round's spans were exported with a stamp.
fn round(provider: &SdkTracerProvider, case: Case, stamped: u32) -> Result<Duration, BoxError> {
    let tracer = provider.tracer("application");
    let layer = tracing_opentelemetry::layer().with_tracer(tracer.clone());
    let time =
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            let _parent = info_span!("item").entered();
            let began = Instant::now();
            (0..SPANS).for_each(|_| case(&tracer));
            began.elapsed()
        });

    provider.force_flush()?;
    if STAMPED.swap(0, Ordering::Relaxed) != stamped {
        return Err(format!("expected {stamped} stamped spans").into());
    }
    Ok(time / SPANS)
}

fn sampler() -> Sampler {
    Sampler::ParentBased(Box::new(Sampler::AlwaysOn))
}
