//! Searches Jaeger 2 through its v3 API.
//!
//! Jaeger searches one service at a time, and optionally one operation (span name). `Pager` repeats
//! a search in shorter ranges until no page is full.

mod agents;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use hustings_trace::internal::explain::Moment;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::address::percent_encoded;
use super::client::{Backend, Reply, SEARCH_DEPTH_ERROR};
use super::paging::{Page, Pager};
use super::{ALIVE_SPAN, HEARTBEAT, Range, StartFilter, TraceKind, WORKER_STATE};

/// The shortest range to search. Jaeger could go finer, but elections never fill a page in this.
const RANGE_MIN: Duration = Duration::from_millis(1);
/// Jaeger's Cassandra storage reads this many index entries per requested trace, newest first. Each
/// span has an entry, so a page can be cut off although it has fewer traces than its limit.
const ENTRIES_PER_TRACE: usize = 3;

/// The names of spans that hold no election event, and are not searched for.
const WITHOUT_RECORDS: [&str; 3] = ["raft.heartbeat.request", "raft.detect", "raft.links"];
/// The name prefixes of spans with zero duration.
const INSTANTS: [&str; 6] =
    [ALIVE_SPAN, "raft.member.", "raft.peer.", "raft.condition", "raft.work.", "raft.handover"];
/// The members' spans that show lost work, with those whose names start with `raft.leadership`.
const LOSS_SPANS: [&str; 4] =
    ["raft.election.won", "raft.work.failed", "raft.work.dropped", "raft.job.failed"];

#[derive(Clone, Copy, PartialEq)]
enum Api {
    V3,
    /// The internal API of the UI, which only `agents` uses. Jaeger 2.21 no longer has its search.
    V1,
}

/// The services or operations of v3, or the traces of v1.
#[derive(Deserialize)]
struct Listed<T> {
    #[serde(alias = "services", alias = "operations")]
    data: Option<Vec<T>>,
    errors: Option<Vec<Value>>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Named {
    Text(String),
    Object { name: String },
}

/// One message of v3. Releases with grpc-gateway send several in a row.
#[derive(Deserialize)]
struct Message<'a> {
    #[serde(borrow)]
    result: Option<Batches<'a>>,
    error: Option<Value>,
}

#[derive(Deserialize)]
struct Batches<'a> {
    #[serde(borrow, default, rename = "resourceSpans")]
    batches: Vec<&'a RawValue>,
}

/// Spans of one trace: a `resourceSpans` of v3, one of its scopes, or a trace of v1.
#[derive(Deserialize)]
struct Batch<S> {
    #[serde(default = "Vec::new")]
    spans: Vec<S>,
    #[serde(default = "Vec::new", rename = "scopeSpans")]
    scopes: Vec<Batch<S>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Span {
    trace_id: String,
    span_id: String,
    name: Option<String>,
    start_time_unix_nano: Option<String>,
    end_time_unix_nano: Option<String>,
}

#[derive(Clone, Copy)]
struct Search<'s> {
    /// `None` matches any operation.
    operation: Option<&'s str>,
    starts: StartFilter,
}

/// Reads the pages of all searches for one range.
struct Pages<'p> {
    /// Traces that end before this are left out.
    from: Moment,
    /// The trace ID and span ID of each span that was already passed to `each`.
    known: HashSet<(String, String)>,
    each: &'p mut dyn FnMut(&[u8]),
}

/// The time range of one trace's spans in a page, in Unix nanoseconds.
#[derive(Default)]
struct Extent {
    start: Option<u64>,
    end: u64,
    /// The newest start of a span that the search matches.
    matched: Option<u64>,
}

/// Fetches one trace by its ID, as JSON.
pub(super) fn trace(backend: Backend<'_>, id: u128) -> Result<Vec<u8>, String> {
    // Without this, a wrong address would look like an unknown trace.
    services(backend)?;

    let path = format!("/api/v3/traces/{id:032x}?raw_traces=true&rawTraces=true");
    Ok(backend.fetch(&path)?.success()?.body)
}

/// Passes the traces of `subject` that overlap `range` to `each`, as JSON, from all services.
pub(super) fn search(
    backend: Backend<'_>,
    subject: TraceKind<'_>,
    range: Range,
    each: &mut dyn FnMut(&[u8]),
) -> Result<(), String> {
    let services = services(backend)?;
    let mut pager = Pager::new(RANGE_MIN);
    let mut pages = Pages { from: range.from, known: HashSet::new(), each };
    let from = subject.overlapping(range).last().map_or(range.from, |oldest| oldest.range.from);
    for service in services {
        let path = format!("/api/v3/operations?service={}", percent_encoded(&service));
        let operations = names(&backend.fetch(&path)?)?;
        let has_agents = matches!(subject, TraceKind::Agents)
            && agents::has_agent_spans(backend, &service, &operations, Range { from, ..range })?;

        for search in searches(subject, range, &operations, has_agents) {
            pager.run(vec![search.starts.range], |range, limit| {
                let search = Search { starts: StartFilter { range, ..search.starts }, ..search };
                pages.read(backend.fetch(&Api::V3.search(&service, search, limit))?, search, limit)
            })?;
        }
    }
    Ok(())
}

fn services(backend: Backend<'_>) -> Result<BTreeSet<String>, String> {
    let reply = backend.fetch("/api/v3/services")?;
    if reply.status == 404 {
        return Err(format!(
            "{}: found no /api/v3/services: give the address of the UI of Jaeger 2, with its base path",
            backend.address.url
        ));
    }
    names(&reply)
}

fn names(reply: &Reply) -> Result<BTreeSet<String>, String> {
    let names = complete_data(reply, reply.json::<Listed<Named>>()?)?.into_iter();
    Ok(names.map(|(Named::Text(name) | Named::Object { name })| name).collect())
}

/// Returns the list, or an error if Jaeger reports that it is partial.
fn complete_data<T>(reply: &Reply, listed: Listed<T>) -> Result<Vec<T>, String> {
    match listed.errors.unwrap_or_default().first() {
        Some(error) => Err(reply.partial_error(error)),
        None => Ok(listed.data.unwrap_or_default()),
    }
}

/// Plans the searches in a service with these operations. Jaeger cannot exclude an operation.
///
/// No search filters by cluster: Cassandra would intersect the newest entries of two indexes, and
/// silently lose older traces.
fn searches<'o>(
    subject: TraceKind<'_>,
    range: Range,
    operations: &'o BTreeSet<String>,
    has_agents: bool,
) -> Vec<Search<'o>> {
    let names = operations.iter().map(String::as_str);
    let has_only_member_spans = names.clone().all(|name| name.starts_with("raft."));
    let is_of_election = |name: &&str| {
        name.starts_with("raft.") && *name != HEARTBEAT && !WITHOUT_RECORDS.contains(name)
    };
    let shows_loss = |name: &&str| LOSS_SPANS.contains(name) || name.starts_with("raft.leadership");

    let wanted: Vec<Option<&str>> = match subject {
        TraceKind::Elections(_) => names.filter(is_of_election).map(Some).collect(),
        TraceKind::HeartbeatGaps => names.filter(|name| *name == HEARTBEAT).map(Some).collect(),
        TraceKind::WorkerStates => names.filter(|name| *name == WORKER_STATE).map(Some).collect(),
        TraceKind::Agents if has_agents => vec![None],
        TraceKind::Agents => names.filter(shows_loss).map(Some).collect(),
    };

    // A span without duration overlaps the range only if it starts there. Others may start earlier.
    let (instants, others): (Vec<_>, Vec<_>) = wanted.into_iter().partition(|name| {
        name.is_some_and(|name| INSTANTS.iter().any(|prefix| name.starts_with(prefix)))
    });
    let starts = StartFilter { range, min_duration: None };
    let mut searches =
        Vec::from_iter(instants.into_iter().map(|operation| Search { operation, starts }));

    // `overlapping` (`store.rs`) adds earlier ranges, in which only long spans are wanted.
    for starts in subject.overlapping(range) {
        // If the service has only members' spans, one search finds all long ones.
        let can_combine =
            starts.min_duration.is_some() && has_only_member_spans && others.len() > 1;
        let operations = if can_combine { &[None][..] } else { &others };
        searches.extend(operations.iter().map(|&operation| Search { operation, starts }));
    }
    searches
}

impl Pages<'_> {
    /// Passes on the spans that no earlier page had. A full page is discarded instead. The result
    /// tells `Pager` what remains to search: `Since` means that traces before that time may be
    /// missing, and `TooLarge` that Jaeger refuses this `limit`.
    fn read(&mut self, reply: Reply, search: Search<'_>, limit: usize) -> Result<Page, String> {
        if is_empty_result(&reply) {
            return Ok(Page::Complete);
        }
        let is_too_deep = reply.error_contains(SEARCH_DEPTH_ERROR);
        let reply = match reply.success() {
            Err(error) if is_too_deep => return Ok(Page::TooLarge(error)),
            reply => reply?,
        };

        // Collect each batch's span IDs, each trace's extent, and the starts of the matching spans.
        let (mut batches, mut matches) = (Vec::new(), Vec::new());
        let mut traces: BTreeMap<String, Extent> = BTreeMap::new();
        for text in Api::V3.batches(&reply)? {
            let batch: Batch<Span> =
                serde_json::from_str(text.get()).map_err(|it| reply.parse_error(&it))?;
            let mut ids = Vec::new();
            for span in batch.into_spans() {
                let [start, end] = [span.start_time_unix_nano, span.end_time_unix_nano]
                    .map(|time| time.and_then(|time| time.parse().ok()));
                let matched = start.filter(|start| search.matches(span.name.as_deref(), *start));
                let trace = traces.entry(span.trace_id.clone()).or_default();
                trace.start = trace.start.or(start);
                trace.end = trace.end.max(end.unwrap_or(u64::MAX));
                trace.matched = trace.matched.max(matched);
                matches.extend(matched);
                ids.push((span.trace_id, span.span_id));
            }
            batches.push((text.get(), ids));
        }

        // A page that is cut off at the very end of its range covers no time, so it counts as full.
        let cut = cut_off(matches, &traces, limit);
        if traces.len() >= limit || cut >= Some(search.starts.range.until) {
            return Ok(Page::Full(traces.into_values().filter_map(|trace| trace.start).collect()));
        }

        // Keep the batches with an unseen span of a trace that reaches into the range.
        let mut new = Vec::new();
        for (text, ids) in batches {
            let before = self.known.len();
            self.known.extend(ids.into_iter().filter(|(id, _)| traces[id].end >= self.from.0));
            new.extend((self.known.len() > before).then_some(text));
        }
        if !new.is_empty() {
            (self.each)(format!("{{\"resourceSpans\":[{}]}}", new.join(",")).as_bytes());
        }
        Ok(cut.map_or(Page::Complete, Page::Since))
    }
}

/// v3 reports an empty result as 404 with a JSON body. A proxy's 404 is an error.
fn is_empty_result(reply: &Reply) -> bool {
    reply.status == 404 && reply.error_contains("\"httpCode\"")
}

impl<S> Batch<S> {
    fn into_spans(self) -> impl Iterator<Item = S> {
        self.scopes.into_iter().flat_map(|scope| scope.spans).chain(self.spans)
    }
}

impl Search<'_> {
    /// Whether the span used up one of the index entries that Cassandra reads for this search (see
    /// `ENTRIES_PER_TRACE`). Only searches without a minimum duration read them in time order.
    fn matches(self, name: Option<&str>, start: u64) -> bool {
        self.starts.min_duration.is_none()
            && self.starts.range.contains(start)
            && (self.operation.is_none() || self.operation == name)
    }
}

/// Returns the latest time at which Cassandra can have [truncated](ENTRIES_PER_TRACE) the page: no
/// later than the last index entry read, or than any trace's newest entry. `None` if the page has
/// too few entries to be truncated.
fn cut_off(
    mut matches: Vec<u64>,
    traces: &BTreeMap<String, Extent>,
    limit: usize,
) -> Option<Moment> {
    let last_read = matches.len().checked_sub(ENTRIES_PER_TRACE * limit)?;
    let last_read = *matches.select_nth_unstable(last_read).1;
    Some(Moment(traces.values().filter_map(|trace| trace.matched).fold(last_read, u64::min)))
}

impl Api {
    /// Returns the URL path and query of a search for at most `limit` traces.
    fn search(self, service: &str, search: Search<'_>, limit: usize) -> String {
        let Search { operation, starts: StartFilter { range, min_duration } } = search;
        let min_duration = min_duration.map(|min_duration| format!("{}s", min_duration.as_secs()));
        // Most stores round to microseconds, and Cassandra excludes both ends of a range.
        let margin = Duration::from_micros(1);
        let (from, until) = (range.from.before(margin), range.until.after(margin));

        let mut parameters = Vec::new();
        let mut add = |v1: &[&str], v3: &[&str], value: Option<String>| {
            let Some(value) = value else { return };
            let names = if self == Api::V1 { v1 } else { v3 };
            let prefix = if self == Api::V1 { "" } else { "query." };
            parameters.extend(names.iter().map(|name| format!("{prefix}{name}={value}")));
        };
        let time = |at: Moment| match self {
            Api::V3 => rfc3339(at).to_string(),
            Api::V1 => (at.0 / 1000).to_string(),
        };

        // Jaeger 2.19 has renamed the parameters of v3. Each release ignores the names that it lacks.
        add(&["service"], &["service_name", "serviceName"], Some(percent_encoded(service)));
        add(&["operation"], &["operation_name", "operationName"], operation.map(percent_encoded));
        add(&["minDuration"], &["duration_min", "durationMin"], min_duration);
        add(&["start"], &["start_time_min", "startTimeMin"], Some(time(from)));
        add(&["end"], &["start_time_max", "startTimeMax"], Some(time(until)));
        add(&["limit"], &["search_depth", "num_traces", "searchDepth"], Some(limit.to_string()));
        // Without this, Jaeger moves spans to make up for clock skew, and v3 does not say by how much.
        add(&[], &["raw_traces", "rawTraces"], Some("true".to_owned()));

        let path = if self == Api::V1 { "/api/traces" } else { "/api/v3/traces" };
        format!("{path}?{}", parameters.join("&"))
    }

    /// Splits a search response into the unparsed JSON of each `Batch`.
    fn batches(self, reply: &Reply) -> Result<Vec<&RawValue>, String> {
        if self == Api::V1 {
            let listed =
                serde_json::from_slice(&reply.body).map_err(|it| reply.parse_error(&it))?;
            return complete_data(reply, listed);
        }
        let mut batches = Vec::new();
        for message in serde_json::Deserializer::from_slice(&reply.body).into_iter() {
            let Message { result, error } = message.map_err(|it| reply.parse_error(&it))?;
            if let Some(error) = error {
                return Err(reply.partial_error(&error));
            }
            batches.extend(result.into_iter().flat_map(|result| result.batches));
        }
        Ok(batches)
    }
}

fn rfc3339(moment: Moment) -> jiff::Timestamp {
    jiff::Timestamp::UNIX_EPOCH + Duration::from_nanos(moment.0)
}
