//! Prometheus with the shipped configuration, whose times can be shortened.

use std::collections::BTreeSet;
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

use super::program::{Program, addresses, config, escaped, get, get_json, post};
use crate::support::ports;
use crate::support::process::find;
use crate::support::waiting::poll;

/// Tells a member where it is scraped: `NAME=ADDRESS` for each target, with commas between them.
pub const TARGETS: &str = "HUSTINGS_TEST_SCRAPE_TARGETS";

/// A running Prometheus. Its constructors divide all durations in the shipped files by `factor`.
pub struct Prometheus {
    _program: Program,
    address: String,
    /// The name and address of each scrape target. If empty, members push their metrics.
    targets: Vec<(String, String)>,
}

impl Prometheus {
    pub fn start(factor: u64) -> Prometheus {
        Prometheus::scraping(factor, &[])
    }

    /// Scrapes a free address for each of these names, once a second.
    pub fn scraping(factor: u64, names: &[&str]) -> Prometheus {
        let targets: Vec<_> =
            names.iter().map(|name| ((*name).to_owned(), ports::free())).collect();
        let program = find("prometheus");
        let [address] = addresses();

        let mut prometheus = Program::start("prometheus", &program, |command, folder| {
            write_scaled(folder, factor);
            write_targets(folder, &targets);
            command.arg(format!("--config.file={}", folder.join("prometheus.yaml").display()));
            command.args([
                "--web.enable-otlp-receiver",
                "--enable-feature=created-timestamp-zero-ingestion",
            ]);
            // The last sample of a stopped member stays visible this long. The default is five
            // minutes.
            command.arg(format!("--query.lookback-delta={}", scaled("5m", factor)));
            command.arg(format!("--web.listen-address={address}"));
            command.arg(format!("--storage.tsdb.path={}", folder.join("data").display()));
        });

        prometheus.ready(&address, "/-/ready");
        Prometheus { _program: prometheus, address, targets }
    }

    /// Returns the address of the scrape target `name`.
    pub fn target(&self, name: &str) -> Option<&str> {
        self.targets.iter().find(|(known, _)| known == name).map(|(_, address)| address.as_str())
    }

    /// Fails if any evaluation of a rule has failed, as a join of duplicate series does.
    pub fn assert_no_rule_failed(&self) {
        let page = get(&self.address, "/metrics").expect("its own metrics");
        let page = String::from_utf8_lossy(&page);
        let failures =
            page.lines().find(|line| line.starts_with("prometheus_rule_evaluation_failures_total"));
        assert!(failures.is_some_and(|line| line.ends_with(" 0")), "{failures:?}");
    }

    /// The values of a label in the answer to a query.
    pub fn labels(&self, query: &str, label: &str) -> Option<BTreeSet<String>> {
        let answer = get_json(&self.address, &format!("/api/v1/query?query={}", escaped(query)))?;
        let value = |series: &Value| series["metric"][label].as_str().map(str::to_owned);
        let values: BTreeSet<_> =
            answer["data"]["result"].as_array()?.iter().filter_map(value).collect();
        Some(values).filter(|values| !values.is_empty())
    }

    /// The environment that makes a member serve its metrics, or push them four times a second.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        if !self.targets.is_empty() {
            let targets = self.targets.iter().map(|(name, address)| format!("{name}={address}"));
            return vec![(TARGETS, targets.collect::<Vec<_>>().join(","))];
        }
        self.push_variables()
    }

    /// The environment that makes a member push four times a second, even if it is scraped.
    pub fn push_variables(&self) -> Vec<(&'static str, String)> {
        let endpoint = format!("http://{}/api/v1/otlp/v1/metrics", self.address);
        vec![
            ("OTEL_EXPORTER_OTLP_METRICS_PROTOCOL", "http/protobuf".to_owned()),
            ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", endpoint),
            ("OTEL_METRIC_EXPORT_INTERVAL", "250".to_owned()),
        ]
    }

    /// Returns a provider for members in this process, which pushes four times a second.
    pub fn meters(&self) -> SdkMeterProvider {
        let reader = PeriodicReader::builder(OtlpPusher(self.address.clone()));
        let reader = reader.with_interval(Duration::from_millis(250)).build();
        SdkMeterProvider::builder().with_reader(reader).build()
    }

    /// Waits until `alert` has fired for `cluster`, even if it has since resolved.
    pub fn wait_for_alert(&self, alert: &str, cluster: &str) {
        let of = format!(r#"alertname="{alert}", raft_cluster_id="{cluster}""#);
        let fired = format!(r#"last_over_time(ALERTS{{{of}, alertstate="firing"}}[1h])"#);
        poll(&fired, || self.answer(&fired));
    }

    /// Runs an instant query. Returns one value for each series, or `None` if there is no series
    /// or the request fails.
    pub fn answer(&self, query: &str) -> Option<Vec<f64>> {
        let answer = get_json(&self.address, &format!("/api/v1/query?query={}", escaped(query)))?;
        assert_eq!(answer["status"], "success", "{query}: {answer}");
        let value = |series: &Value| series["value"][1].as_str()?.parse().ok();
        let values: Vec<f64> =
            answer["data"]["result"].as_array()?.iter().filter_map(value).collect();
        Some(values).filter(|values| !values.is_empty())
    }

    /// Whether the query has no series. A request that fails does not count as that.
    pub fn has_no_series(&self, query: &str) -> bool {
        let count = format!("count({query}) or vector(0)");
        poll("Prometheus to answer", || self.answer(&count)) == [0.0]
    }
}

/// Pushes metrics to the OTLP receiver of the Prometheus at this address.
struct OtlpPusher(String);

impl PushMetricExporter for OtlpPusher {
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

/// Replaces the targets of the shipped scrape job, and its interval.
fn write_targets(folder: &Path, targets: &[(String, String)]) {
    let addresses: Vec<&String> = targets.iter().map(|(_, address)| address).collect();
    let file = folder.join("prometheus.yaml");
    let text = fs::read_to_string(&file).expect("it was written");
    let lines = text.lines().map(|line| match line.split_once(": ") {
        Some((key, _)) if key.ends_with("- targets") => format!("{key}: {addresses:?}\n"),
        Some((key, _)) if key.ends_with(" scrape_interval") => format!("{key}: 1s\n"),
        _ => format!("{line}\n"),
    });
    fs::write(file, lines.collect::<String>()).expect("a folder to write to");
}

/// Divides by `factor` each duration (`5m`, `[1h:5s]`) and each threshold marked `# seconds`.
fn scaled(text: &str, factor: u64) -> String {
    let lines = text.split('\n').map(|line| {
        if line.trim_start().starts_with('#') {
            return line.to_owned();
        }
        match line.strip_suffix(" # seconds").and_then(|line| line.rsplit_once(' ')) {
            Some((query, limit)) => {
                let limit: f64 = limit.parse().expect("a number before `# seconds`");
                format!("{} {}", scale_durations(query, factor), limit / factor as f64)
            }
            None => scale_durations(line, factor),
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn scale_durations(line: &str, factor: u64) -> String {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '.';
    let mut out = String::new();
    for piece in line.split_inclusive(|c| !is_word(c)) {
        let word = piece.trim_end_matches(|c| !is_word(c));
        out.push_str(&scale_duration(word, factor).unwrap_or_else(|| word.to_owned()));
        out.push_str(&piece[word.len()..]);
    }
    out
}

/// Divides a duration such as `5m` by `factor`. Returns `None` for any other word.
fn scale_duration(word: &str, factor: u64) -> Option<String> {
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
