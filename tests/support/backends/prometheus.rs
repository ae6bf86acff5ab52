//! Prometheus with the shipped configuration, whose times can be shortened.

use std::fs;
use std::path::Path;
use std::time::Duration;

use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::metrics::data::ResourceMetrics;
use opentelemetry_sdk::metrics::exporter::PushMetricExporter;
use opentelemetry_sdk::metrics::{PeriodicReader, SdkMeterProvider, Temporality};
use prost::Message;
use serde_json::Value;

use super::program::{Program, addresses, config, escaped, get_json, post};
use crate::support::process::find;
use crate::support::waiting::poll;

/// A Prometheus whose times are so many times shorter than those of the shipped files.
pub(crate) struct Prometheus {
    _program: Program,
    address: String,
}

impl Prometheus {
    pub(crate) fn start(factor: u64) -> Prometheus {
        let program = find("prometheus");
        let [address] = addresses();
        let mut prometheus = Program::start("prometheus", &program, |command, folder| {
            write_scaled(folder, factor);
            command.arg(format!("--config.file={}", folder.join("prometheus.yaml").display()));
            command.args([
                "--web.enable-otlp-receiver",
                "--enable-feature=created-timestamp-zero-ingestion",
            ]);
            // How long the last value of a member that is gone stays: five minutes, unless it is said.
            command.arg(format!("--query.lookback-delta={}", scaled("5m", factor)));
            command.arg(format!("--web.listen-address={address}"));
            command.arg(format!("--storage.tsdb.path={}", folder.join("data").display()));
        });
        prometheus.ready(&address, "/-/ready");
        Prometheus { _program: prometheus, address }
    }

    /// The environment that makes a process send its metrics there, four times a second.
    pub(crate) fn variables(&self) -> Vec<(&'static str, String)> {
        let endpoint = format!("http://{}/api/v1/otlp/v1/metrics", self.address);
        vec![
            ("OTEL_EXPORTER_OTLP_METRICS_PROTOCOL", "http/protobuf".to_owned()),
            ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", endpoint),
            ("OTEL_METRIC_EXPORT_INTERVAL", "250".to_owned()),
        ]
    }

    /// For members in this process: sends there, four times a second.
    pub(crate) fn meters(&self) -> SdkMeterProvider {
        let reader = PeriodicReader::builder(Sender(self.address.clone()));
        let reader = reader.with_interval(Duration::from_millis(250)).build();
        SdkMeterProvider::builder().with_reader(reader).build()
    }

    /// Waits until that alert has fired for that cluster. It may be over again.
    pub(crate) fn wait_for_alert(&self, alert: &str, cluster: &str) {
        let of = format!(r#"alertname="{alert}", raft_cluster_id="{cluster}""#);
        let fired = format!(r#"last_over_time(ALERTS{{{of}, alertstate="firing"}}[1h])"#);
        poll(&fired, || self.answer(&fired));
    }

    /// The values that it answers with: one for each series, and `None` if there is none.
    pub(crate) fn answer(&self, query: &str) -> Option<Vec<f64>> {
        let answer = get_json(&self.address, &format!("/api/v1/query?query={}", escaped(query)))?;
        assert_eq!(answer["status"], "success", "{query}: {answer}");
        let value = |series: &Value| series["value"][1].as_str()?.parse().ok();
        let values: Vec<f64> =
            answer["data"]["result"].as_array()?.iter().filter_map(value).collect();
        Some(values).filter(|values| !values.is_empty())
    }
}

/// Sends measurements as they are.
struct Sender(String);

impl PushMetricExporter for Sender {
    async fn export(&self, metrics: &ResourceMetrics) -> OTelSdkResult {
        let request = ExportMetricsServiceRequest::from(metrics).encode_to_vec();
        match post(&self.0, "/api/v1/otlp/v1/metrics", &request) {
            Some(_) => Ok(()),
            None => Err(OTelSdkError::InternalFailure("it was not taken".to_owned())),
        }
    }
    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }
    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
    fn temporality(&self) -> Temporality {
        Temporality::Cumulative
    }
}

/// Writes the shipped files, scaled, into a folder.
fn write_scaled(folder: &Path, factor: u64) {
    for name in ["prometheus.yaml", "rules.yaml"] {
        let text = fs::read_to_string(config(name)).expect("a file that is shipped");
        fs::write(folder.join(name), scaled(&text, factor)).expect("a folder to write to");
    }
}

/// The text with each duration divided (`5m`, `[1h:5s]`), and each limit that is marked as `# seconds`.
fn scaled(text: &str, factor: u64) -> String {
    let lines = text.split('\n').map(|line| {
        if line.trim_start().starts_with('#') {
            return line.to_owned();
        }
        match line.strip_suffix(" # seconds").and_then(|line| line.rsplit_once(' ')) {
            Some((query, limit)) => {
                let limit: f64 = limit.parse().expect("a number before `# seconds`");
                format!("{} {}", durations(query, factor), limit / factor as f64)
            }
            None => durations(line, factor),
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn durations(line: &str, factor: u64) -> String {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '.';
    let mut out = String::new();
    for piece in line.split_inclusive(|c| !is_word(c)) {
        let word = piece.trim_end_matches(|c| !is_word(c));
        out.push_str(&shorter(word, factor).unwrap_or_else(|| word.to_owned()));
        out.push_str(&piece[word.len()..]);
    }
    out
}

/// `None` if it is no duration.
fn shorter(word: &str, factor: u64) -> Option<String> {
    let unit = word.chars().next_back()?;
    let count: u64 = word.strip_suffix(unit)?.parse().ok()?;
    let seconds = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3600,
        _ => return None,
    };
    Some(format!("{}ms", count * seconds * 1000 / factor))
}
