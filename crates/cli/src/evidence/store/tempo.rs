//! Searches Tempo for trace IDs, and fetches each trace by its ID. The `raft.alive` spans and those
//! of jobs are too many for that. They have no events, so search results hold all that is needed.

use std::collections::HashSet;
use std::time::Duration;

use hustings::internal::registry::{SPAN_ATTRIBUTES, SPANS};
use hustings_trace::internal::explain::Moment;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::address::percent_encoded;
use super::client::{Backend, Reply};
use super::paging::{Page, Pager};
use super::{
    AGENT_ATTRIBUTES, ALIVE_SPAN, HEARTBEAT, Range, StartFilter, TraceKind, WORKER_STATE, now,
};

/// The shortest range to search: Tempo counts in seconds.
const RANGE_MIN: Duration = Duration::from_secs(1);
/// The longest range to search: Tempo's default `max_duration`, less 2 s for rounding.
const RANGE_MAX: Duration = Duration::from_secs(168 * 3600 - 2);
/// How much recent time may be hidden from searches: Tempo 3's default `query_end_cutoff` of 30 s,
/// and 10 s for clocks that differ.
const HIDDEN_MAX: Duration = Duration::from_secs(40);

/// How far beyond its known times a member's trace is read: a search may see only a part of it.
const MEMBER_MARGIN: Duration = Duration::from_hours(1);
/// The same for an agent's trace. A task may wait for days between its steps.
const AGENT_MARGIN: Duration = Duration::from_hours(7 * 24);

const ANY_CLUSTER: &str = "span.raft.cluster.id != nil";
/// The reports that a member may export every few seconds.
pub(super) const FREQUENT_REPORTS: [&str; 3] = [ALIVE_SPAN, "raft.job.failed", "raft.job.lost"];
pub(super) const JOB_SPAN: &str = "raft.job";
/// Selects the attempts that have no report, so that their own span is the only record.
const UNREPORTED: &str =
    r#"(span.raft.job.outcome = "succeeded" || span.raft.job.outcome = "stopped")"#;
/// Selects the attempts that may have lost work.
const UNSUCCESSFUL: &str =
    r#"(span.raft.job.outcome != nil && span.raft.job.outcome != "succeeded")"#;

/// The attributes of `raft.alive` spans that no reader needs.
const UNREAD: [&str; 2] = ["raft.election.id", "raft.event.sequence"];

/// The attributes of the members' spans that show lost work.
const LOSS_ATTRIBUTES: [&str; 3] =
    ["raft.time_to_election", "raft.leadership.end", "raft.term.work"];

#[derive(Deserialize)]
struct Found {
    #[serde(default)]
    traces: Vec<Trace>,
    #[serde(default)]
    metrics: Jobs,
}

/// Tempo divides a search into jobs, and leaves some undone if it ends early.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Jobs {
    #[serde(deserialize_with = "number")]
    completed_jobs: u64,
    #[serde(deserialize_with = "number")]
    total_jobs: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Trace {
    /// Tempo leaves out leading zeros.
    #[serde(rename = "traceID", deserialize_with = "hexadecimal")]
    id: u128,
    #[serde(default, deserialize_with = "number")]
    start_time_unix_nano: u64,
    #[serde(default, deserialize_with = "number")]
    duration_ms: u64,
    #[serde(default)]
    span_sets: Vec<SpanSet>,
}

#[derive(Deserialize)]
struct SpanSet {
    #[serde(default)]
    spans: Vec<Span>,
    /// The number of matching spans. `spans` has the first few.
    #[serde(default, deserialize_with = "number")]
    matched: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Span {
    #[serde(rename = "spanID", deserialize_with = "hexadecimal")]
    id: u128,
    #[serde(deserialize_with = "number")]
    start_time_unix_nano: u64,
    #[serde(default, deserialize_with = "number")]
    duration_nanos: u64,
    #[serde(default)]
    attributes: Vec<Value>,
}

/// The response for one trace.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Fetched {
    status: String,
    message: String,
    trace: FetchedTrace,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct FetchedTrace {
    #[serde(alias = "resourceSpans")]
    batches: Vec<IgnoredAny>,
}

/// Passes the traces of `subject` that overlap `range` to `each`, as JSON. Returns the newest time
/// that Tempo is known to show.
pub(super) fn search(
    backend: Backend<'_>,
    subject: TraceKind<'_>,
    range: Range,
    each: &mut dyn FnMut(&[u8]),
) -> Result<Moment, String> {
    let shown_until = now().before(HIDDEN_MAX);
    let mut search = Search { backend, subject, range, known: HashSet::new(), shown_until, each };
    match subject {
        TraceKind::Elections(cluster) => search.elections(cluster)?,
        // The search for `Elections` includes them. Only Jaeger needs a separate one.
        TraceKind::HeartbeatGaps => {}
        TraceKind::WorkerStates => search.fetch(&format!("name = \"{WORKER_STATE}\""))?,
        TraceKind::Agents => search.agents()?,
    }
    Ok(search.shown_until)
}

struct Search<'s> {
    backend: Backend<'s>,
    subject: TraceKind<'s>,
    range: Range,
    /// The traces that `each` has got.
    known: HashSet<u128>,
    /// A trace that starts later moves this forward, because it proves a lower cutoff.
    shown_until: Moment,
    each: &'s mut dyn FnMut(&[u8]),
}

impl Search<'_> {
    fn elections(&mut self, cluster: Option<&str>) -> Result<(), String> {
        let cluster = match cluster {
            Some(cluster) => format!("span.raft.cluster.id = {}", json!(cluster)),
            None => ANY_CLUSTER.to_owned(),
        };

        // A heartbeat with a `gap` followed a long silence, and is wanted.
        let frequent = FREQUENT_REPORTS.iter().chain(&[JOB_SPAN]);
        let others: Vec<String> = frequent.map(|name| format!("name != \"{name}\"")).collect();
        self.fetch(&format!(
            "{cluster} && {} && name != \"{HEARTBEAT}.request\" \
             && (name != \"{HEARTBEAT}\" || span.raft.heartbeat.gap != nil)",
            others.join(" && ")
        ))?;

        for name in FREQUENT_REPORTS {
            self.rebuild(name, &cluster)?;
        }
        self.rebuild(JOB_SPAN, &format!("{cluster} && {UNREPORTED}"))
    }

    fn agents(&mut self) -> Result<(), String> {
        let keys = AGENT_ATTRIBUTES.iter().chain(&LOSS_ATTRIBUTES);
        let tests: Vec<String> = keys.map(|key| format!("span.{key} != nil")).collect();
        self.fetch(&format!("({} || {UNSUCCESSFUL})", tests.join(" || ")))?;
        self.rebuild(JOB_SPAN, &format!("{ANY_CLUSTER} && {UNREPORTED}"))
    }

    /// Fetches each trace with a span that meets `condition` and overlaps the range.
    fn fetch(&mut self, condition: &str) -> Result<(), String> {
        let margin = match self.subject {
            TraceKind::Elections(_) | TraceKind::HeartbeatGaps => MEMBER_MARGIN,
            TraceKind::Agents | TraceKind::WorkerStates => AGENT_MARGIN,
        };

        // Spans are selected by their start, so `overlapping` adds searches for long, earlier ones.
        for filter in self.subject.overlapping(self.range) {
            find(self.backend, &filter.query(condition), filter.range, &mut |found, page| {
                for found in self.keep_new(found) {
                    (self.each)(&trace(self.backend, found.id, Some(found.range(page, margin)))?);
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Rebuilds the spans called `name` that meet `condition`, from the search results alone.
    fn rebuild(&mut self, name: &str, condition: &str) -> Result<(), String> {
        let condition = format!("{condition} && name = \"{name}\"");
        let selected = selected_attributes(name).join(", ");
        let filters = match name {
            JOB_SPAN => self.subject.overlapping(self.range),
            // A report takes no time.
            _ => vec![StartFilter { range: self.range, min_duration: None }],
        };

        for filter in filters {
            let query = format!("{} | select({selected})", filter.query(&condition));
            find(self.backend, &query, filter.range, &mut |found, _| {
                if let Some(Trace { id, .. }) = found.iter().find(|it| it.spans().is_empty()) {
                    let url = &self.backend.address.url;
                    return Err(format!(
                        "{url}/api/search: partial response: no spans for trace {id:032x}"
                    ));
                }

                let found = self.keep_new(found);
                let spans: Vec<Value> = found.iter().flat_map(|it| it.as_otlp(name)).collect();
                let export = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": spans }] }] });
                (self.each)(export.to_string().as_bytes());
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Takes in a page. Removes the traces that end before the range, or that an earlier page had.
    fn keep_new(&mut self, mut found: Vec<Trace>) -> Vec<Trace> {
        self.shown_until =
            found.iter().filter_map(Trace::start).fold(self.shown_until, Moment::max);

        found.retain(|trace| !trace.ends_before(self.range) && self.known.insert(trace.id));
        found
    }
}

/// Returns the attributes that readers need of the spans called `name`, for TraceQL's `select`.
fn selected_attributes(name: &str) -> Vec<String> {
    let mut keys = SPAN_ATTRIBUTES.to_vec();
    keys.extend(SPANS.iter().filter(|span| span.name == name).flat_map(|span| span.attributes));
    match name {
        ALIVE_SPAN => keys.retain(|key| !UNREAD.contains(key)),
        JOB_SPAN => keys.extend(["raft.link.authorized_by", "raft.sampling.partial"]),
        _ => {}
    }
    keys.iter().map(|key| format!("span.{key}")).collect()
}

impl StartFilter {
    fn query(self, condition: &str) -> String {
        match self.min_duration {
            Some(min) => format!("{{ {condition} && duration >= {}s }}", min.as_secs()),
            None => format!("{{ {condition} }}"),
        }
    }
}

impl Range {
    /// Returns the parameters of a request, in whole seconds.
    fn parameters(self) -> String {
        let (start, end) = (self.from.0 / 1_000_000_000, self.until.0.div_ceil(1_000_000_000));
        format!("start={start}&end={end}")
    }
}

/// Passes each page of a query's results to `take`, with its range. A trace can be in several.
/// `Pager` (`paging.rs`) searches again with other ranges or limits until each page is `Complete`.
fn find(
    backend: Backend<'_>,
    query: &str,
    range: Range,
    take: &mut dyn FnMut(Vec<Trace>, Range) -> Result<(), String>,
) -> Result<(), String> {
    let query = percent_encoded(query);
    Pager::new(RANGE_MIN).run(range.shorter_than(RANGE_MAX), |range, limit| {
        let times = range.parameters();
        let reply = backend.fetch(&format!("/api/search?q={query}&{times}&limit={limit}"))?;
        let Found { traces, metrics: Jobs { completed_jobs, total_jobs } } = match reply.json() {
            Err(error) if reply.error_contains("end exceeds") => return Ok(Page::TooLong(error)),
            Err(error) if reply.error_contains("max limit") => return Ok(Page::TooLarge(error)),
            Err(_) if is_hidden(&reply, range) => return Ok(Page::Complete),
            found => found?,
        };

        if traces.len() >= limit {
            let starts = traces.iter().map(|trace| trace.start_time_unix_nano);
            return Ok(Page::Full(starts.filter(|start| *start > 0).collect()));
        }
        if completed_jobs < total_jobs {
            return Ok(Page::TooLong(reply.partial_error(&format_args!(
                "Tempo completed {completed_jobs} of {total_jobs} search jobs; check its queriers"
            ))));
        }
        if !traces.is_empty() {
            take(traces, range)?;
        }
        Ok(Page::Complete)
    })
}

/// Whether Tempo refused a search because its cutoff leaves nothing of `range`. The wording is not
/// documented, so any refusal of a recent range counts. A search for older spans always goes with
/// it, and that one fails if the query is at fault.
fn is_hidden(reply: &Reply, range: Range) -> bool {
    let is_recent = range.from.after(HIDDEN_MAX) > now();
    reply.status == 400 && (is_recent || reply.error_contains("must be before end"))
}

/// Fetches a trace. Without a `range`, Tempo looks for it in all of its blocks.
pub(super) fn trace(
    backend: Backend<'_>,
    id: u128,
    range: Option<Range>,
) -> Result<Vec<u8>, String> {
    // A server may prune by default, which replaces similar spans, such as votes, with a summary.
    let times = range.map(|range| range.parameters() + "&").unwrap_or_default();
    let query = format!("?{times}span_pruning=false");

    let reply = backend.fetch(&format!("/api/v2/traces/{id:032x}{query}"))?;
    let Fetched { status, message, trace } = reply.json()?;
    if status == "PARTIAL" {
        return Err(reply.partial_error(&message));
    }
    // For a trace that it lacks, Tempo answers 200.
    if trace.batches.is_empty() {
        return Err(reply.error(
            &"Tempo has no spans of this trace: it is unknown, has expired, or cannot be read yet; \
              try again, or read the members' journals",
        ));
    }
    Ok(reply.body)
}

impl Trace {
    fn spans(&self) -> &[Span] {
        self.span_sets.first().map_or(&[], |set| &set.spans)
    }

    /// Returns the start of the trace, or else that of its first matching span.
    fn start(&self) -> Option<Moment> {
        let of_spans = self.spans().iter().map(|span| span.start_time_unix_nano);
        of_spans.chain([self.start_time_unix_nano]).filter(|start| *start > 0).min().map(Moment)
    }

    /// Returns the range in which to fetch it. Tempo selects blocks by time, and a backdated span
    /// may be in a much later one. So the range includes that of the `page` that found the trace.
    fn range(&self, page: Range, margin: Duration) -> Range {
        let Range { mut from, mut until } = page;
        if self.start_time_unix_nano > 0 {
            let start = Moment(self.start_time_unix_nano);
            from = from.min(start);
            until = until.max(start.after(Duration::from_millis(self.duration_ms)));
        }
        Range { from: from.before(margin), until: until.after(margin) }
    }

    /// Whether the search result proves that all matching spans end before `range`.
    fn ends_before(&self, range: Range) -> bool {
        self.span_sets.first().is_some_and(|set| set.matched == set.spans.len() as u64)
            && self.spans().iter().map(Span::end).max().is_some_and(|end| end < range.from.0)
    }

    /// The spans that the search returned, as OTLP.
    fn as_otlp(&self, name: &str) -> impl Iterator<Item = Value> {
        self.spans().iter().map(move |span| {
            json!({
                "traceId": format!("{:032x}", self.id),
                "spanId": format!("{:016x}", span.id),
                "name": name,
                "startTimeUnixNano": span.start_time_unix_nano.to_string(),
                "endTimeUnixNano": span.end().to_string(),
                "attributes": span.attributes,
            })
        })
    }
}

impl Span {
    fn end(&self) -> u64 {
        self.start_time_unix_nano.saturating_add(self.duration_nanos)
    }
}

fn hexadecimal<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u128, D::Error> {
    u128::from_str_radix(&String::deserialize(from)?, 16).map_err(serde::de::Error::custom)
}

/// Protobuf's JSON allows a 64-bit number as text.
fn number<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    let value = Value::deserialize(from)?;
    let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
    number.ok_or_else(|| serde::de::Error::custom(format_args!("{value} is not a number")))
}
