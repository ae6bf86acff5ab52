//! `Service` serves the metrics of agents, unless the application has its own meter provider.

use hustings::agent::{Agent, AgentSpan, Backlog, Usage};
use hustings::{Elector, Service};
use opentelemetry::global;
use opentelemetry_sdk::metrics::{InMemoryMetricExporter, SdkMeterProvider};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::receiver::Receiver;
use crate::support::{ports, process};

const TOKENS: &str = "gen_ai_client_inference_usage_input_tokens_total";
const PUSHED_TOKENS: &str = "gen_ai.client.inference.usage.input_tokens";

struct Replica {
    service: Service,
    address: String,
}

impl Replica {
    async fn start() -> Replica {
        let address = ports::free();
        let member = Elector::builder().cluster("test").node("n0").volatile();
        let member = member.listen(&address).peers([("n0", address.as_str())]).expect_members(1);
        Replica { service: Service::start(member).await.unwrap(), address }
    }

    /// Returns the value of a metric that has one series on `/metrics`.
    async fn scrape(&self, name: &str) -> Option<u64> {
        let mut stream = TcpStream::connect(&self.address).await.unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).await.unwrap();
        assert!(page.starts_with("HTTP/1.0 200"), "{page}");

        let series = page.lines().find(|line| line.starts_with(name))?;
        Some(series.rsplit_once(' ')?.1.parse().unwrap())
    }

    async fn stop(self) {
        self.service.until(async {}).run(async |_| Ok(())).await.unwrap();
    }
}

fn call_model() {
    let usage = Usage { input_tokens: 900, ..Usage::default() };
    Agent::new("writer").chat("mock", "small").used(usage);
}

/// Runs the current test in a child that has these variables.
fn run_child(variables: &[(&str, &str)]) {
    let output = process::child().envs(variables.iter().copied()).output().unwrap();
    assert!(output.status.success(), "{variables:?}: {output:?}");
}

#[tokio::main(flavor = "current_thread")]
async fn serve_together_and_in_turn() {
    let together = [Replica::start().await, Replica::start().await];
    call_model();
    for replica in &together {
        assert_eq!(replica.scrape(TOKENS).await, Some(900));
    }
    for replica in together {
        replica.stop().await;
    }

    let next = Replica::start().await;
    call_model();
    assert_eq!(next.scrape(TOKENS).await, Some(1800));
    next.stop().await;
}

#[test]
fn every_service_serves_them_whatever_is_pushed() {
    if process::is_child() {
        return serve_together_and_in_turn();
    }
    let receiver = Receiver::grpc(None);
    let address = format!("http://{}", receiver.address());
    let endpoint = ("OTEL_EXPORTER_OTLP_ENDPOINT", address.as_str());

    run_child(&[]);
    run_child(&[endpoint, ("OTEL_SDK_DISABLED", "true")]);
    run_child(&[endpoint, ("OTEL_METRICS_EXPORTER", "none")]);
    assert!(receiver.metrics().is_empty());

    run_child(&[endpoint]);
    assert!(receiver.metrics().iter().any(|name| name == PUSHED_TOKENS));
}

#[tokio::test]
async fn the_applications_meter_provider_gets_them_instead() {
    if process::passed_in_child() {
        return;
    }
    let exporter = InMemoryMetricExporter::default();
    let provider = SdkMeterProvider::builder().with_periodic_exporter(exporter.clone()).build();
    global::set_meter_provider(provider.clone());
    let replica = Replica::start().await;

    call_model();

    assert_eq!(replica.scrape(TOKENS).await, None);
    provider.force_flush().unwrap();
    assert!(format!("{:?}", exporter.get_finished_metrics().unwrap()).contains(PUSHED_TOKENS));
}

#[test]
fn a_backlog_counts_once_although_an_exporter_starts() {
    if process::is_child() {
        return start_exporter_beside_backlog();
    }
    let receiver = Receiver::grpc(None);
    run_child(&[("OTEL_EXPORTER_OTLP_ENDPOINT", &format!("http://{}", receiver.address()))]);
}

#[tokio::main(flavor = "current_thread")]
async fn start_exporter_beside_backlog() {
    let replica = Replica::start().await;
    let mut backlog = Backlog::default();
    backlog.set(5);

    let _exporter = hustings::telemetry::init("test").unwrap();
    backlog.set(7);

    assert_eq!(replica.scrape("agent_tasks_open").await, Some(7));
}
