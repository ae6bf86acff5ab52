//! The audited process: a member with a job, which writes each event to a file. A journal would
//! summarize repeated campaigns, and lose its own queue in a kill.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use hustings::event::Event;
use hustings::jobs::{Job, Jobs};
use hustings::{BoxError, Elector, telemetry};
use opentelemetry_sdk::trace::Sampler;
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

/// The variable that holds [`Options`] as JSON.
pub(super) const OPTIONS: &str = "AUDITED_MEMBER";

/// The source of the tracer provider.
#[derive(Clone, Copy)]
pub(super) enum Provider {
    /// `telemetry::init` installs it.
    Init,
    /// The application builds and installs its own.
    Own,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Options {
    pub(super) node: String,
    pub(super) listen: String,
    pub(super) peers: Vec<(String, String)>,
    pub(super) data: PathBuf,
    pub(super) events: PathBuf,
    pub(super) tolerance: Duration,
}

#[tokio::main(worker_threads = 1)]
pub(super) async fn run(provider: Provider) -> Result<(), BoxError> {
    let options = serde_json::from_str(&std::env::var(OPTIONS)?)?;
    match provider {
        Provider::Init => {
            let _exporter = telemetry::init("audit")?;
            serve(options).await
        }
        Provider::Own => {
            let exporter = opentelemetry_otlp::SpanExporter::builder().with_tonic().build()?;
            let provider = telemetry::tracer_provider(exporter, Sampler::AlwaysOff).build();
            opentelemetry::global::set_tracer_provider(provider.clone());
            serve(options).await?;
            Ok(provider.shutdown()?)
        }
    }
}

async fn serve(options: Options) -> Result<(), BoxError> {
    let Options { node, listen, mut peers, data, events, tolerance } = options;
    peers.push((node.clone(), listen.clone()));
    let mut terminated = signal(SignalKind::terminate())?;

    let mut file = File::create(events)?;
    let record = move |event: &Event| {
        let line = serde_json::to_string(event).expect("JSON") + "\n";
        file.write_all(line.as_bytes()).expect("room for the events");
    };
    let builder = Elector::builder().cluster("audit").node(&node).listen(&listen).peers(peers);
    let elector =
        builder.data_dir(data).tolerate_pauses(tolerance).observer(record).start().await?;

    let jobs = Jobs::new([Job::scheduled("tick", "1s", |_, _| async { Ok(()) })])?;
    Ok(elector.while_leader_until(terminated.recv(), |lead| jobs.run(lead)).await?)
}
