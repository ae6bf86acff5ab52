//! Every metric has the same name in Prometheus, pushed or scraped.

use hustings::internal::conventions;
use hustings::internal::registry;
use opentelemetry::KeyValue;
use opentelemetry::metrics::{Meter, MeterProvider};

use crate::processes::scraped;
use crate::support::backends::prometheus::Prometheus;
use crate::support::process::passed_in_child;
use crate::support::waiting::poll;

#[test]
#[ignore = "needs prometheus"]
fn scraped_names_equal_pushed_names() {
    if passed_in_child() {
        return;
    }

    let prometheus = Prometheus::scraping(1, &["all"]);
    let pushed = prometheus.meters();
    let count = record_all(&pushed.meter("names"), "push");
    scraped::serve(prometheus.target("all").expect("a target"));
    record_all(&opentelemetry::global::meter("names"), "scrape");

    let [pushed, scraped] = ["push", "scrape"].map(|way| {
        let names = || prometheus.labels(&format!("{{way=\"{way}\"}}"), "__name__");
        poll(way, || names().filter(|names| names.len() == count))
    });
    assert_eq!(scraped, pushed);
    for released in ["raft_node_status", "raft_rpc_bytes_total"] {
        assert!(pushed.contains(released), "{pushed:?}");
    }
}

/// Records each metric once, with the label `way`. Returns the number of names that Prometheus
/// derives from them.
fn record_all(meter: &Meter, way: &'static str) -> usize {
    let raft =
        registry::METRICS.iter().map(|it| (it.name, it.unit, format!("{:?}", it.instrument)));
    let agents =
        conventions::METRICS.iter().map(|it| (it.name, it.unit, format!("{:?}", it.instrument)));
    let way = [KeyValue::new("way", way)];

    let mut names = 0;
    for (name, unit, instrument) in raft.chain(agents) {
        match instrument.as_str() {
            "Counter" => meter.u64_counter(name).with_unit(unit).build().add(1, &way),
            "UpDownCounter" => meter.i64_up_down_counter(name).with_unit(unit).build().add(1, &way),
            "Gauge" => meter.u64_gauge(name).with_unit(unit).build().record(1, &way),
            "Histogram" => meter.u64_histogram(name).with_unit(unit).build().record(1, &way),
            other => panic!("{name} is a {other}"),
        }
        // Buckets, sum and count.
        names += if instrument == "Histogram" { 3 } else { 1 };
    }
    names
}
