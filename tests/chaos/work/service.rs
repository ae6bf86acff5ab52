//! The reference workload of `service.py` under `Service`, with the same variables, fault files and
//! log. This is a module of `tests/integration/examples/embedded.rs`.

use std::env;
use std::fs::{self, File};
use std::io::Write;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use axum::Router;
use axum::routing::get;
use hustings::jobs::{Job, Run};
use hustings::{BoxError, Leadership, Service, Settings};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData, SpanExporter};
use serde::Deserialize;
use tokio::net::TcpListener;

const STEP: Duration = Duration::from_millis(200);
const SLOW_RUN: Duration = Duration::from_secs(5);

#[derive(Clone, Deserialize)]
struct Declaration {
    name: String,
    schedule: Option<String>,
    length: f64,
    timeout: Option<f64>,
    attempts: Option<u32>,
}

struct Attempt {
    node: String,
    job: String,
    due: u64,
}

/// The stage's collector reads only JSON, for which hustings leaves out the feature of
/// `opentelemetry-otlp`.
#[derive(Debug)]
struct JsonExporter {
    client: reqwest::Client,
    url: String,
    resource: Resource,
}

impl JsonExporter {
    async fn post(&self, spans: Vec<SpanData>) -> Result<(), BoxError> {
        let resource_spans = group_spans_by_resource_and_scope(spans, &(&self.resource).into());
        let body = serde_json::to_vec(&ExportTraceServiceRequest { resource_spans })?;

        let request = self.client.post(&self.url).header("content-type", "application/json");
        request.body(body).send().await?.error_for_status()?;
        Ok(())
    }
}

impl SpanExporter for JsonExporter {
    async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
        self.post(spans).await.map_err(|error| OTelSdkError::InternalFailure(error.to_string()))
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.resource = resource.clone();
    }
}

pub(crate) async fn run(jobs: &str) -> Result<(), BoxError> {
    let provider = install_provider()?;
    let result = serve(serde_json::from_str(jobs)?).await;

    let flushed = provider.shutdown();
    result?;
    Ok(flushed?)
}

fn install_provider() -> Result<SdkTracerProvider, BoxError> {
    // With rustls compiled in, the client needs a provider even for plain HTTP.
    #[allow(deprecated, reason = "rustls deprecates ring, which the feature `tls` promises")]
    let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
    let exporter = JsonExporter {
        client: reqwest::Client::new(),
        url: env::var("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")?,
        resource: Resource::builder_empty().build(),
    };

    let provider = hustings::telemetry::tracer_provider(exporter, Sampler::AlwaysOn).build();
    opentelemetry::global::set_tracer_provider(provider.clone());
    Ok(provider)
}

async fn serve(jobs: Vec<Declaration>) -> Result<(), BoxError> {
    let service = Service::start(Settings::from_env()?).await?;
    Attempt { node: env::var("SERVICE_NODE")?, job: "boot".to_owned(), due: 0 }.query().await?;

    let listener = TcpListener::bind(env::var("SERVICE_WEB")?).await?;
    let routes: Router = Router::new().route("/", get(|| async { "ok" }));
    tokio::spawn(axum::serve(listener, routes).into_future());

    if jobs.is_empty() {
        return service.run(consume).await;
    }
    service.run_jobs(jobs.iter().map(declare).collect::<Vec<_>>()).await
}

fn declare(declaration: &Declaration) -> Job {
    let name = declaration.name.clone();
    let owned = declaration.clone();
    let mut job = match declaration.schedule.clone() {
        Some(when) => Job::scheduled(name, when, move |lead, run| work(owned.clone(), lead, run)),
        None => Job::continuous(name, consume),
    };

    if let Some(seconds) = declaration.timeout {
        job = job.timeout(Duration::from_secs_f64(seconds));
    }
    if let Some(attempts) = declaration.attempts {
        job = job.attempts(attempts);
    }
    job
}

async fn consume(lead: Leadership) -> Result<(), BoxError> {
    let attempt = Attempt { node: lead.node().to_string(), job: "consumer".to_owned(), due: 0 };
    attempt.log("start")?;

    loop {
        match attempt.query().await?.as_str() {
            "returns" => return Ok(()),
            "swallows" => {}
            _ => {
                attempt.log("done")?;
                lead.alive();
            }
        }
        if lead.sleep(STEP).await.is_err() {
            return Ok(());
        }
    }
}

async fn work(job: Declaration, lead: Leadership, run: Run) -> Result<(), BoxError> {
    let due = run.due.duration_since(UNIX_EPOCH)?.as_secs();
    let attempt = Attempt { node: lead.node().to_string(), job: job.name, due };
    let began = Instant::now();
    attempt.log("start")?;

    loop {
        let is_slow = attempt.query().await? == "slow";
        let length = if is_slow { SLOW_RUN } else { Duration::from_secs_f64(job.length) };
        if began.elapsed() >= length {
            return attempt.log("done");
        }
        tokio::time::sleep(STEP).await;
    }
}

impl Attempt {
    /// Acts as a call to the database. Returns any fault that the caller must act out.
    async fn query(&self) -> Result<String, BoxError> {
        let fault = self.fault();
        if matches!(fault.as_str(), "fails" | "dies" | "hangs" | "blocks") {
            self.log(&fault)?;
        }

        match fault.as_str() {
            "fails" => return Err("the database refused the query".into()),
            "dies" => std::process::exit(9),
            "hangs" => std::future::pending::<()>().await,
            "blocks" => {
                while self.fault() == "blocks" {
                    std::thread::sleep(STEP);
                }
            }
            _ => {}
        }
        Ok(fault)
    }

    fn fault(&self) -> String {
        fs::read_to_string(format!("{}.{}", self.node, self.job)).unwrap_or_default()
    }

    fn log(&self, what: &str) -> Result<(), BoxError> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
        let line = format!("{now:.3} {} {}@{} {what}\n", self.node, self.job, self.due);
        Ok(File::options().append(true).open("work.log")?.write_all(line.as_bytes())?)
    }
}
