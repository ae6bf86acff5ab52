//! Extracts the queries of the dashboard, the alerts and the manual, and checks their results.

use std::fmt;
use std::fs;

use serde_json::Value;

use crate::support::backends::program::config;

/// A PromQL or TraceQL query. `of` names its panel, alert or table row.
#[derive(Debug)]
pub(crate) enum Query {
    Metrics { of: String, text: String },
    Traces { of: String, text: String },
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Query::Metrics { of, text } | Query::Traces { of, text }) = self;
        write!(f, "an answer to {of}: {text}")
    }
}

pub(crate) fn all() -> Vec<Query> {
    dashboard().into_iter().chain(rules()).chain(searches_of_tempo()).collect()
}

/// The cells of the guide's table of searches: a question, and what to type.
fn searches(column: usize) -> impl Iterator<Item = (String, String)> {
    let guide = crate::support::root().join("docs/traces.md");
    let guide = fs::read_to_string(guide).expect("the guide");
    let (_, table) = guide.split_once("## Searches").expect("its searches");
    let (table, _) = table.split_once("\n## ").expect("another part");
    let row = move |row: &str| {
        // A bar inside a cell is escaped.
        let row = row.replace("\\|", "\0");
        let cell = |at| row.split('|').nth(at).map(|cell| cell.trim().replace('\0', "|"));
        let names = [("planner/planner-1", "demo/b"), ("planner/", "demo/")];
        let search = names.iter().fold(cell(column)?, |text, (from, to)| text.replace(from, to));
        Some((cell(1)?, search))
    };
    let found: Vec<_> = table.lines().filter(|line| line.contains('`')).filter_map(row).collect();
    assert!(found.len() > 5, "the table is read: {found:?}");
    found.into_iter()
}

fn searches_of_tempo() -> impl Iterator<Item = Query> {
    searches(2).map(|(of, text)| Query::Traces { of, text: text.trim_matches('`').to_owned() })
}

/// Names and values.
type Tags = Vec<(String, String)>;

/// Each operation that the guide names for Jaeger, or each tag where it names no operation, with
/// the tags that belong to it.
pub(crate) fn searches_of_jaeger() -> Vec<(Option<String>, Tags)> {
    let mut found = Vec::new();
    for (_, cell) in searches(3) {
        let texts: Vec<&str> = cell.split('`').skip(1).step_by(2).collect();
        let (tags, operations): (Vec<&str>, Vec<&str>) =
            texts.into_iter().partition(|text| text.contains('='));
        let split = |tag: &str| tag.split_once('=').map(|(key, value)| (key.into(), value.into()));
        let tags: Tags = tags.into_iter().filter_map(split).collect();

        if operations.is_empty() && !tags.is_empty() {
            found.push((None, tags.clone()));
        }
        found.extend(operations.into_iter().map(|name| (Some(name.to_owned()), tags.clone())));
    }
    found
}

/// The queries of the dashboard, as Grafana sends them.
fn dashboard() -> Vec<Query> {
    let text = fs::read_to_string(config("grafana-dashboard.json")).expect("the dashboard");
    let dashboard: Value = serde_json::from_str(&text).expect("JSON");

    let mut queries = Vec::new();
    for panel in dashboard["panels"].as_array().expect("panels") {
        for target in panel["targets"].as_array().map_or(&[][..], Vec::as_slice) {
            let of = format!("panel {}", panel["title"]);
            queries.push(if target["queryType"] == "traceql" {
                Query::Traces { of, text: substitute_variables(&target["query"]) }
            } else {
                Query::Metrics { of, text: substitute_variables(&target["expr"]) }
            });
        }
    }

    for annotation in dashboard["annotations"]["list"].as_array().expect("annotations") {
        let text = without_threshold(&substitute_variables(&annotation["expr"])).to_owned();
        let of = format!("annotation {}", annotation["name"]);
        queries.push(Query::Metrics { of, text });
    }
    queries
}

/// The expected range of a panel's values for three stable members.
enum Expected {
    /// Each series lies in this range.
    Each(f64, f64),
    /// The sum of all series lies in this range.
    Sum(f64, f64),
}
use Expected::{Each, Sum};

/// The ranges assume heartbeat intervals of 30 to 150 ms (up to 34 a second to each follower), and
/// leases of up to 450 ms.
const PANELS: &[(&str, Expected)] = &[
    ("Time since leader contact", Each(0.0, 5.0)),
    ("Leaderless seconds per hour", Each(0.0, 120.0)),
    ("Work downtime per failover", Each(0.001, 60.0)),
    ("Current leader", Sum(1.0, 1.0)),
    ("Leader contact age by member", Each(0.0, 1.0)),
    ("Voters in contact", Sum(2.0, 3.0)),
    ("Follower contact age", Each(0.0, 1.0)),
    ("Work running", Sum(1.0, 1.0)),
    ("Time to leadership", Each(0.000_1, 10.0)),
    ("Heartbeat round-trip time", Each(0.000_01, 1.0)),
    ("Election duration", Each(0.000_1, 60.0)),
    ("Heartbeats", Each(0.5, 80.0)),
    ("Network traffic", Each(100.0, 100_000.0)),
    ("Votes", Each(0.0, 10.0)),
    ("Elections by outcome", Each(0.0, 100.0)),
    ("Why leaderships ended", Each(0.0, 10.0)),
    ("Heartbeat gaps", Each(0.0, 100.0)),
    ("Alarms", Each(0.0, 100.0)),
    ("Driver lag", Each(0.0, 5.0)),
    ("Disk write latency", Each(0.000_01, 5.0)),
    ("Lease remaining", Sum(0.0, 0.45)),
    ("Driver busy", Each(0.000_01, 0.5)),
    // From the member with requests in `dashboard.rs`.
    ("Admissions", Sum(0.1, 1000.0)),
    ("Wait for admission", Each(0.005, 5.0)),
    ("Open requests", Sum(0.0, 1.0)),
    ("Panics in handlers", Sum(0.0, 0.0)),
    // From the workload in `agents.rs`.
    ("Open tasks", Sum(7.0, 7.0)),
    ("Scheduling latency", Each(0.000_1, 60.0)),
    ("Task duration", Each(0.000_1, 60.0)),
    ("Coordination overhead", Each(0.000_1, 1.0)),
    ("Assignments", Each(0.1, 1000.0)),
    ("Resumed tasks", Each(1.0, 100_000.0)),
    ("Agent self time", Each(0.000_1, 10.0)),
    ("Tokens", Each(1.0, 10_000_000.0)),
];

/// Whether a panel's values are in its expected range. Any other query needs one finite value.
pub(crate) fn is_right(of: &str, values: &[f64]) -> bool {
    let Some(title) = of.strip_prefix("panel ") else {
        return values.iter().any(|value| value.is_finite());
    };

    let (_, expected) = PANELS
        .iter()
        .find(|(panel, _)| *panel == title.trim_matches('"'))
        .unwrap_or_else(|| panic!("what does {title} show?"));
    match expected {
        Each(from, to) => {
            // The quantile of an empty histogram is NaN.
            let mut numbers = values.iter().filter(|value| !value.is_nan()).peekable();
            numbers.peek().is_some() && numbers.all(|value| (*from..=*to).contains(value))
        }
        Sum(from, to) => (*from..=*to).contains(&values.iter().sum()),
    }
}

/// Substitutes the dashboard's variables in a query.
fn substitute_variables(query: &Value) -> String {
    let query = query.as_str().expect("a query").to_owned();
    let cluster = if query.contains("raft_requests_") { "requests" } else { "demo" };
    let choices = [("$cluster", cluster), ("$group", "main"), ("$__rate_interval", "1m")];
    let query = choices.into_iter().fold(query, |query, (name, value)| query.replace(name, value));
    // `$1` belongs to `label_replace`, and Grafana leaves it alone.
    assert!(!query.replace("$1", "").contains('$'), "a variable that is not known: {query}");
    query
}

/// Strips the final comparison with a threshold from a query.
fn without_threshold(query: &str) -> &str {
    let end = [" > ", " == ", " < "].into_iter().filter_map(|sign| query.rfind(sign)).max();
    &query[..end.expect("it compares")]
}

/// Returns the expressions of alerts and problems without their thresholds, since an inactive one
/// returns no series. Conditions have no threshold: `alerts/table.rs` raises them.
fn rules() -> Vec<Query> {
    let text = fs::read_to_string(config("rules.yaml")).expect("the rules");
    let mut queries = Vec::new();
    let mut alert = String::new();
    for line in text.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("- ") {
            name.clone_into(&mut alert);
        } else if (alert.starts_with("alert") || alert == "record: raft:problem")
            && let Some(whole) = line.strip_prefix("expr: ")
            && whole.contains(['<', '>'])
        {
            let text = without_threshold(whole).to_owned();
            queries.push(Query::Metrics { of: alert.clone(), text });
        }
    }
    queries
}
