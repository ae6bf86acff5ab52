//! Checks agent metrics against the table of conventions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime};

use hustings::agent::{Agent, AgentSpan, Backlog, Task};
use hustings::internal::conventions::{METRICS, Metric};
use hustings::internal::registry::Instrument;
use opentelemetry::KeyValue;
use opentelemetry_sdk::metrics::data::{AggregatedMetrics, MetricData};
use opentelemetry_sdk::metrics::{InMemoryMetricExporter, PeriodicReader, SdkMeterProvider};

use super::spans::{exported, play_all};
use crate::support::process;

/// One series of a metric.
#[derive(Debug, Clone)]
struct Series {
    name: String,
    unit: String,
    instrument: Instrument,
    buckets: Vec<f64>,
    attributes: BTreeMap<String, String>,
    /// Of a histogram the sum.
    value: f64,
}

/// Returns the series of all tests in this process so far, since the provider is global.
fn measured() -> Vec<Series> {
    static GLOBAL: OnceLock<(SdkMeterProvider, InMemoryMetricExporter)> = OnceLock::new();
    let (provider, exporter) = GLOBAL.get_or_init(|| {
        let exporter = InMemoryMetricExporter::default();
        let reader = PeriodicReader::builder(exporter.clone()).build();
        let provider = SdkMeterProvider::builder().with_reader(reader).build();
        opentelemetry::global::set_meter_provider(provider.clone());
        (provider, exporter)
    });
    provider.force_flush().expect("it collects");
    let all = exporter.get_finished_metrics().expect("metrics");
    let newest = all.last().into_iter().flat_map(|newest| newest.scope_metrics());
    let mut series = Vec::new();
    for metric in newest.flat_map(|scope| scope.metrics()) {
        let named = |(instrument, buckets, attributes, value)| Series {
            name: metric.name().to_owned(),
            unit: metric.unit().to_owned(),
            instrument,
            buckets,
            attributes,
            value,
        };
        match metric.data() {
            AggregatedMetrics::F64(data) => series.extend(read(data, |n| n).map(named)),
            AggregatedMetrics::U64(data) => series.extend(read(data, |n| n as f64).map(named)),
            AggregatedMetrics::I64(data) => series.extend(read(data, |n| n as f64).map(named)),
        }
    }
    series
}

type Point = (Instrument, Vec<f64>, BTreeMap<String, String>, f64);

fn read<T: Copy + std::fmt::Debug>(
    data: &MetricData<T>,
    number: impl Fn(T) -> f64,
) -> impl Iterator<Item = Point> {
    let pairs = |attributes: Vec<&KeyValue>| {
        attributes.into_iter().map(|pair| (pair.key.to_string(), pair.value.to_string())).collect()
    };
    let points: Vec<Point> = match data {
        MetricData::Sum(sum) => {
            let instrument =
                if sum.is_monotonic() { Instrument::Counter } else { Instrument::UpDownCounter };
            let point = |value: f64, attributes| (instrument, Vec::new(), attributes, value);
            let points = sum.data_points();
            points.map(|p| point(number(p.value()), pairs(p.attributes().collect()))).collect()
        }
        MetricData::Histogram(histogram) => {
            let point = |p: &opentelemetry_sdk::metrics::data::HistogramDataPoint<T>| {
                let attributes = pairs(p.attributes().collect());
                (Instrument::Histogram, p.bounds().collect(), attributes, number(p.sum()))
            };
            histogram.data_points().map(point).collect()
        }
        other => panic!("neither a sum nor a histogram: {other:?}"),
    };
    points.into_iter()
}

/// The sum of all series of a metric with that attribute.
fn sum(series: &[Series], name: &str, (key, value): (&str, &str)) -> f64 {
    let has = |one: &&Series| one.attributes.get(key).is_some_and(|found| found == value);
    series.iter().filter(|one| one.name == name).filter(has).map(|one| one.value).sum()
}

#[test]
fn agent_metrics_match_the_conventions_table() {
    if process::passed_in_child() {
        return;
    }
    // The first call installs the global meter provider.
    measured();
    let (mut backlog, mut another) = (Backlog::default(), Backlog::default());
    [17, 5].into_iter().for_each(|open| backlog.set(open));
    another.set(3);
    exported(|| {
        play_all();
        let clerk = Agent::new("clerk");
        for span in [clerk.invoke(), clerk.tool("search", "1"), clerk.chat("openai", "small")] {
            span.failed("timeout");
        }
    });
    let series = measured();
    let open = |series: &[Series]| -> f64 {
        series.iter().filter(|one| one.name == "agent.tasks.open").map(|one| one.value).sum()
    };
    // Each backlog counts with its latest value: 5 + 3.
    assert_eq!(open(&series), 8.0);
    let (workflow, model) = (("gen_ai.agent.name", "trip"), ("gen_ai.request.model", "small"));
    assert!(sum(&series, "gen_ai.invoke_agent.duration", workflow) > 0.0);
    assert_eq!(sum(&series, "agent.self_time", workflow), 0.0, "a workflow is no agent");
    assert_eq!(
        sum(&series, "gen_ai.client.inference.usage.cache_write.input_tokens", model),
        200.0
    );
    drop(backlog);
    assert_eq!(open(&measured()), 3.0, "who leads no more has no backlog");

    let mut seen = BTreeSet::new();
    for one in &series {
        let Metric { name, instrument, unit, buckets, attributes, .. } = METRICS
            .iter()
            .find(|metric| metric.name == one.name)
            .unwrap_or_else(|| panic!("{} is not in the table", one.name));
        assert_eq!((one.instrument, &*one.unit), (*instrument, *unit), "{name}");
        assert_eq!(one.buckets, *buckets, "{name}");
        seen.insert((*name, String::new()));
        for key in one.attributes.keys() {
            assert!(attributes.contains(&&**key), "{key} of {name} is not in the table");
            seen.insert((*name, key.clone()));
        }
    }
    for metric in METRICS {
        for key in metric.attributes.iter().chain([&""]) {
            assert!(
                seen.contains(&(metric.name, (*key).to_owned())),
                "no {} had {key}",
                metric.name
            );
        }
    }
    let tokens = "gen_ai.client.inference.usage.input_tokens";
    assert!(sum(&series, tokens, ("gen_ai.request.model", "small")) >= 900.0);
}

#[test]
fn an_error_counts_only_for_the_agent_in_which_it_began() {
    if process::passed_in_child() {
        return;
    }
    measured();
    exported(|| {
        let (gateway, planner) = (Agent::new("gateway"), Agent::new("planner"));
        let passed_on = gateway.invoke();
        passed_on.in_scope(|| planner.call().failed("500"));
        passed_on.failed("500");
        let began = planner.invoke();
        began.in_scope(|| planner.chat("openai", "small").failed("429"));
        began.failed("429");
        drop(planner.invoke());
    });
    let series = measured();
    let of = |agent| sum(&series, "agent.errors.originated", ("gen_ai.agent.name", agent));
    assert_eq!((of("gateway"), of("planner")), (0.0, 1.0));
}

/// Two calls to other agents overlap. The overlap is subtracted from the caller's time only once.
#[test]
fn an_agents_own_time_excludes_time_spent_waiting_for_others() {
    if process::passed_in_child() {
        return;
    }
    measured();
    let (mut at_least, mut at_most) = (Duration::ZERO, Duration::ZERO);
    exported(|| {
        let asker = Agent::new("asker");
        asker.invoke().in_scope(|| {
            let before = Instant::now();
            let (first, second) = (Agent::new("first").call(), Agent::new("second").call());
            let both = Instant::now();
            std::thread::sleep(Duration::from_millis(20));
            drop(first);
            std::thread::sleep(Duration::from_millis(20));
            at_least = both.elapsed();
            drop(second);
            at_most = before.elapsed();
        });
    });
    let series = measured();
    let of = |metric: &str| sum(&series, metric, ("gen_ai.agent.name", "asker"));
    let away = of("gen_ai.invoke_agent.duration") - of("agent.self_time");
    let range = at_least.as_secs_f64() - 1e-6..=at_most.as_secs_f64() + 1e-6;
    assert!(range.contains(&away), "{away} is not in {range:?}");
}

/// The tasks are backdated by hours, so the test's own running time is negligible in the sums.
#[test]
fn the_time_of_a_task_is_waiting_coordination_or_work() {
    if process::passed_in_child() {
        return;
    }
    measured();
    let ago = |seconds| SystemTime::now() - Duration::from_secs(seconds);
    let task = Task::recall("late", "").announced_at(ago(10_000));
    for _ in 0..2 {
        drop(task.award("look", "reader"));
        task.answered();
    }
    drop(task.report("late"));
    // The previous leader worked on this task until 50,000 s ago, and accounts for that earlier
    // time.
    let resumed = Task::recall("resumed", "").announced_at(ago(900_000));
    resumed.waited("leader", ago(50_000));
    drop(resumed.award("look", "reader"));
    resumed.waited("reader", ago(800_000));
    resumed.answered();
    drop(resumed.award("look", "reader"));
    let series = measured();
    let about = |expected: f64, found: f64| {
        assert!((expected..expected + 5_000.0).contains(&found), "{found} for {expected}");
    };
    // The first assignment came after 10,000 s for `late`, and after 50,000 s for `resumed`. Its
    // second `waited` follows an assignment, and so changes no measurement.
    let scheduling = series.iter().find(|one| one.name == "agent.task.scheduling.duration");
    about(60_000.0, scheduling.expect("two were scheduled").value);
    about(60_000.0, sum(&series, "agent.task.time", ("agent.task.phase", "coordination")));
    about(0.0, sum(&series, "agent.task.time", ("agent.task.phase", "work")));
    about(10_000.0, sum(&series, "agent.task.duration", ("agent.task.outcome", "late")));
    assert_eq!(sum(&series, "agent.task.assignments", ("agent.task.worker", "reader")), 4.0);
}
