//! Tempo: its search finds ids, and each trace is asked for by its id. Signs of life are too many for
//! that, so the search itself returns their attributes.

use std::collections::HashSet;
use std::io::Write;
use std::sync::Once;
use std::time::{Duration, SystemTime};

use serde::Deserialize;
use serde_json::{Value, json};

use super::address::escaped;
use super::client::Backend;
use super::paging::{Page, Pager};
use super::{HEARTBEAT, Range, SIGN_OF_LIFE, Subject};

/// Tempo counts in seconds.
const LEAST: Duration = Duration::from_secs(1);
/// The default of `max_duration`, less what rounding to seconds adds to a range.
const RANGE_MAX: Duration = Duration::from_secs(168 * 3600 - 2);
/// The default of `query_end_cutoff` from Tempo 3 on.
const CUTOFF: Duration = Duration::from_secs(30);

/// The attributes of a sign of life that are read. A test compares them with the registry.
pub(super) const SELECTED: [&str; 18] = [
    "raft.cluster.id",
    "raft.cluster.hash",
    "raft.group.id",
    "raft.node.id",
    "raft.node.incarnation",
    "raft.node.disk",
    "raft.node.start",
    "raft.term",
    "raft.role",
    "raft.leader.id",
    "raft.alive.interval",
    "raft.alive.exclusive",
    "raft.work.running",
    "raft.work.idle",
    "raft.peers",
    "raft.timeout.min",
    "raft.driver.lag",
    "raft.conditions",
];

const AGENTS: &str = "{ span.gen_ai.operation.name != nil || span.agent.task.id != nil \
    || span.gen_ai.system != nil || span.traceloop.span.kind != nil \
    || span.openinference.span.kind != nil }";

#[derive(Deserialize)]
struct Found {
    #[serde(default)]
    traces: Vec<Trace>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Trace {
    /// Tempo leaves out leading zeros.
    #[serde(rename = "traceID", deserialize_with = "hexadecimal")]
    id: u128,
    #[serde(default, deserialize_with = "nanos")]
    start_time_unix_nano: u64,
    #[serde(default)]
    span_sets: Vec<SpanSet>,
    /// What `span_sets` replaced.
    span_set: Option<SpanSet>,
}

#[derive(Deserialize)]
struct SpanSet {
    #[serde(default)]
    spans: Vec<Span>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Span {
    #[serde(rename = "spanID", deserialize_with = "hexadecimal")]
    id: u128,
    #[serde(deserialize_with = "nanos")]
    start_time_unix_nano: u64,
    #[serde(default, deserialize_with = "nanos")]
    duration_nanos: u64,
    #[serde(default)]
    attributes: Vec<Value>,
}

/// Whether a trace is whole.
#[derive(Deserialize)]
struct Status {
    #[serde(default)]
    status: String,
    #[serde(default)]
    message: String,
}

pub(super) fn search(
    backend: Backend<'_>,
    subject: Subject<'_>,
    range: Range,
    each: &mut dyn FnMut(&[u8]),
) -> Result<(), String> {
    note_cutoff(range);
    let mut fetch = |found: Vec<Trace>| {
        found.iter().try_for_each(|found| trace(backend, found.id).map(|trace| each(&trace)))
    };
    let cluster = match subject {
        Subject::Elections(None) => "span.raft.cluster.id != nil".to_owned(),
        Subject::Elections(Some(cluster)) => format!("span.raft.cluster.id = {}", json!(cluster)),
        Subject::HeartbeatGaps(_) => return Ok(()),
        Subject::Agents => return find(backend, AGENTS, range, &mut fetch),
    };
    let others = format!(
        "{{ {cluster} && name != \"{SIGN_OF_LIFE}\" && name != \"{HEARTBEAT}.request\" \
         && (name != \"{HEARTBEAT}\" || span.raft.heartbeat.gap != nil) }}"
    );
    find(backend, &others, range, &mut fetch)?;

    let selected: Vec<String> = SELECTED.iter().map(|name| format!("span.{name}")).collect();
    let signs =
        format!("{{ {cluster} && name = \"{SIGN_OF_LIFE}\" }} | select({})", selected.join(", "));
    find(backend, &signs, range, &mut |found| {
        let spans: Vec<Value> = found.iter().flat_map(Trace::signs_of_life).collect();
        let export = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": spans }] }] });
        each(export.to_string().as_bytes());
        Ok(())
    })
}

/// Gives away each trace that a query finds, once.
fn find(
    backend: Backend<'_>,
    query: &str,
    range: Range,
    take: &mut dyn FnMut(Vec<Trace>) -> Result<(), String>,
) -> Result<(), String> {
    let (query, mut known) = (escaped(query), HashSet::new());
    Pager::new(LEAST).run(range.shorter_than(RANGE_MAX), |range, limit| {
        let (start, end) = (range.from.0 / 1_000_000_000, range.until.0.div_ceil(1_000_000_000));
        let answer =
            backend.ask(&format!("/api/search?q={query}&start={start}&end={end}&limit={limit}"))?;
        let mut traces = match answer.json::<Found>() {
            Err(error) if answer.complains_of("end exceeds") => return Ok(Page::TooLong(error)),
            Err(error) if answer.complains_of("max limit") => return Ok(Page::TooLarge(error)),
            found => found?.traces,
        };
        if traces.len() >= limit {
            let starts = traces.iter().map(|trace| trace.start_time_unix_nano);
            return Ok(Page::Full(starts.filter(|start| *start > 0).collect()));
        }
        traces.retain(|trace| known.insert(trace.id));
        if !traces.is_empty() {
            take(traces)?;
        }
        Ok(Page::Whole)
    })
}

pub(super) fn trace(backend: Backend<'_>, id: u128) -> Result<Vec<u8>, String> {
    // Before 2.7 there is only the first version.
    let answer = match backend.ask(&format!("/api/v2/traces/{id:032x}"))? {
        unknown if unknown.status == 404 => backend.ask(&format!("/api/traces/{id:032x}"))?,
        answer => answer,
    };
    let Status { status, message } = answer.json()?;
    if status == "PARTIAL" {
        return Err(answer.partial(&message));
    }
    Ok(answer.body)
}

impl Trace {
    /// The spans that the search returned, as OTLP.
    fn signs_of_life(&self) -> impl Iterator<Item = Value> {
        let set = self.span_sets.first().or(self.span_set.as_ref());
        set.into_iter().flat_map(|set| &set.spans).map(|span| {
            let end = span.start_time_unix_nano.saturating_add(span.duration_nanos);
            json!({
                "traceId": format!("{:032x}", self.id),
                "spanId": format!("{:016x}", span.id),
                "name": SIGN_OF_LIFE,
                "startTimeUnixNano": span.start_time_unix_nano.to_string(),
                "endTimeUnixNano": end.to_string(),
                "attributes": span.attributes,
            })
        })
    }
}

/// Says once that the end of the range may be missing.
fn note_cutoff(range: Range) {
    static NOTED: Once = Once::new();
    let until = SystemTime::UNIX_EPOCH + Duration::from_nanos(range.until.0);
    if until + CUTOFF > SystemTime::now() {
        NOTED.call_once(|| {
            let _ = writeln!(
                crate::output::stderr(),
                "note: Tempo 3 hides the last 30 s from searches (query_end_cutoff), so the newest incident may be missing"
            );
        });
    }
}

fn hexadecimal<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u128, D::Error> {
    u128::from_str_radix(&String::deserialize(from)?, 16).map_err(serde::de::Error::custom)
}

/// Protobuf's JSON allows a 64-bit number as text.
fn nanos<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    let value = Value::deserialize(from)?;
    let nanos = value.as_u64().or_else(|| value.as_str()?.parse().ok());
    nanos.ok_or_else(|| serde::de::Error::custom(format_args!("{value} is not a valid time")))
}
