//! Jaeger: its v3 API, or where that is absent the internal API of its UI.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use hustings::trace::explain::Moment;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::address::escaped;
use super::client::{Answer, Backend};
use super::paging::{Page, Pager};
use super::{HEARTBEAT, Range, Subject};

/// Jaeger counts in microseconds; more traces than a page in one millisecond are none of elections.
const LEAST: Duration = Duration::from_millis(1);
/// In the error, with status 500, of a store that allows only a smaller page.
pub(super) const TOO_DEEP: &str = "search depth";

/// Spans that always have a parent on the same member. A search for the parent finds their trace.
const CHILDREN: [&str; 5] = [
    "raft.pre_vote.request",
    "raft.vote.request",
    "raft.heartbeat.request",
    "raft.establish",
    "raft.detect",
];
/// How the names of spans of agents begin, and how they end with OpenLLMetry and OpenInference.
const AGENT_PREFIXES: [&str; 7] =
    ["task.", "invoke_agent", "execute_tool", "chat ", "generate_content", "call_llm", "agent run"];
const AGENT_SUFFIXES: [&str; 5] = [".agent", ".chat", ".tool", ".workflow", "ChatCompletion"];

#[derive(Clone, Copy, PartialEq)]
enum Api {
    V3,
    /// Jaeger 2.21 no longer has its routes for searches.
    V1,
}

/// What either API answers, but for the traces of v3.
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
struct Batch {
    #[serde(default)]
    spans: Vec<Span>,
    #[serde(default, rename = "scopeSpans")]
    scopes: Vec<Batch>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Span {
    #[serde(alias = "traceID")]
    trace_id: String,
    #[serde(alias = "spanID")]
    span_id: String,
    start_time_unix_nano: Option<String>,
}

pub(super) fn trace(backend: Backend<'_>, id: u128) -> Result<Vec<u8>, String> {
    let path = match services(backend)?.0 {
        Api::V3 => format!("/api/v3/traces/{id:032x}?raw_traces=true"),
        Api::V1 => format!("/api/traces/{id:032x}"),
    };
    Ok(backend.ask(&path)?.success()?.body)
}

pub(super) fn search(
    backend: Backend<'_>,
    subject: Subject<'_>,
    range: Range,
    each: &mut dyn FnMut(&[u8]),
) -> Result<(), String> {
    let (api, services) = services(backend)?;
    let (mut pager, mut known) = (Pager::new(LEAST), HashSet::new());
    for service in services {
        let operations = names(&backend.ask(&api.operations(&service))?)?;
        for operation in searches(subject, &operations) {
            let filter = api.filter(&service, operation, subject);
            pager.run(vec![range], |range, limit| {
                let answer = backend.ask(&api.search(&filter, range, limit))?;
                read_page(api, answer, limit, &mut known, each)
            })?;
        }
    }
    Ok(())
}

/// Which API there is, and its services.
fn services(backend: Backend<'_>) -> Result<(Api, BTreeSet<String>), String> {
    let answer = backend.ask("/api/v3/services")?;
    // Some releases answer an unknown path with the page of the UI.
    let is_page = answer.status.is_success() && answer.body.trim_ascii_start().starts_with(b"<");
    if answer.status != 404 && !is_page {
        return Ok((Api::V3, names(&answer)?));
    }
    let answer = backend.ask("/api/services")?;
    if answer.status == 404 {
        return Err(format!(
            "{}: found neither /api/v3/services nor /api/services: give the address of Jaeger's UI, with its base path",
            backend.address.url
        ));
    }
    Ok((Api::V1, names(&answer)?))
}

fn names(answer: &Answer) -> Result<BTreeSet<String>, String> {
    let names = whole(answer, answer.json::<Listed<Named>>()?)?.into_iter();
    Ok(names.map(|(Named::Text(name) | Named::Object { name })| name).collect())
}

fn whole<T>(answer: &Answer, listed: Listed<T>) -> Result<Vec<T>, String> {
    match listed.errors.unwrap_or_default().first() {
        Some(error) => Err(answer.partial(error)),
        None => Ok(listed.data.unwrap_or_default()),
    }
}

/// The operations of a service to search for; `None` is any. Jaeger cannot exclude one.
fn searches<'o>(subject: Subject<'_>, operations: &'o BTreeSet<String>) -> Vec<Option<&'o str>> {
    let mut names = operations.iter().map(String::as_str);
    let is_of_agent = |name: &str| {
        AGENT_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || AGENT_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
    };
    let is_of_election =
        |name: &&str| name.starts_with("raft.") && *name != HEARTBEAT && !CHILDREN.contains(name);
    match subject {
        Subject::Elections(_) => names.filter(is_of_election).map(Some).collect(),
        Subject::HeartbeatGaps(_) => names.filter(|name| *name == HEARTBEAT).map(Some).collect(),
        Subject::Agents => names.any(is_of_agent).then_some(None).into_iter().collect(),
    }
}

/// Gives away the spans of a whole page that no earlier page had.
fn read_page(
    api: Api,
    answer: Answer,
    limit: usize,
    known: &mut HashSet<(String, String)>,
    each: &mut dyn FnMut(&[u8]),
) -> Result<Page, String> {
    // v3 says so with 404. The 404 of a proxy is an error.
    if answer.status == 404 && answer.complains_of("\"httpCode\"") {
        return Ok(Page::Whole);
    }
    let is_too_deep = answer.complains_of(TOO_DEEP);
    let answer = match answer.success() {
        Err(error) if is_too_deep => return Ok(Page::TooLarge(error)),
        answer => answer?,
    };
    let (mut batches, mut starts) = (Vec::new(), BTreeMap::new());
    for text in api.batches(&answer)? {
        let batch: Batch = serde_json::from_str(text.get()).map_err(|it| answer.unknown(&it))?;
        let mut ids = Vec::new();
        for span in batch.scopes.into_iter().flat_map(|scope| scope.spans).chain(batch.spans) {
            let start = span.start_time_unix_nano.and_then(|start| start.parse().ok());
            starts.entry(span.trace_id.clone()).or_insert(start);
            ids.push((span.trace_id, span.span_id));
        }
        batches.push((text.get(), ids));
    }
    if starts.len() >= limit {
        return Ok(Page::Full(starts.into_values().flatten().collect()));
    }
    let mut new = Vec::new();
    for (text, ids) in batches {
        let before = known.len();
        known.extend(ids);
        new.extend((known.len() > before).then_some(text));
    }
    if !new.is_empty() {
        let list = if api == Api::V3 { "resourceSpans" } else { "data" };
        each(format!("{{\"{list}\":[{}]}}", new.join(",")).as_bytes());
    }
    Ok(Page::Whole)
}

impl Api {
    fn operations(self, service: &str) -> String {
        match self {
            Api::V3 => format!("/api/v3/operations?service={}", escaped(service)),
            Api::V1 => format!("/api/services/{}/operations", escaped(service)),
        }
    }

    /// The parameters of a search that all its pages share. Jaeger 2.12 ignores `query.attributes`.
    fn filter(self, service: &str, operation: Option<&str>, subject: Subject<'_>) -> String {
        let tags = match subject {
            Subject::Elections(cluster) | Subject::HeartbeatGaps(cluster) => {
                cluster.map(|cluster| json!({ "raft.cluster.id": cluster }).to_string())
            }
            Subject::Agents => None,
        };
        let names = match self {
            Api::V3 => ["query.service_name", "query.operation_name", "query.attributes"],
            Api::V1 => ["service", "operation", "tags"],
        };
        let pairs = names.into_iter().zip([Some(service), operation, tags.as_deref()]);
        let pairs = pairs.filter_map(|(name, value)| Some(format!("{name}={}", escaped(value?))));
        pairs.collect::<Vec<_>>().join("&")
    }

    fn search(self, filter: &str, Range { from, until }: Range, limit: usize) -> String {
        match self {
            // Without `raw_traces` Jaeger moves spans to make up for clock skew, and v3 does not say
            // by how much. `num_traces` is the older name of `search_depth`.
            Api::V3 => format!(
                "/api/v3/traces?{filter}&query.start_time_min={}&query.start_time_max={}\
                 &query.search_depth={limit}&query.num_traces={limit}&query.raw_traces=true",
                rfc3339(from),
                rfc3339(until)
            ),
            Api::V1 => {
                let (start, end) = (from.0 / 1000, until.0 / 1000);
                format!("/api/traces?{filter}&start={start}&end={end}&limit={limit}")
            }
        }
    }

    fn batches(self, answer: &Answer) -> Result<Vec<&RawValue>, String> {
        if self == Api::V1 {
            let listed = serde_json::from_slice(&answer.body).map_err(|it| answer.unknown(&it))?;
            return whole(answer, listed);
        }
        let mut batches = Vec::new();
        for message in serde_json::Deserializer::from_slice(&answer.body).into_iter() {
            let Message { result, error } = message.map_err(|it| answer.unknown(&it))?;
            if let Some(error) = error {
                return Err(answer.partial(&error));
            }
            batches.extend(result.into_iter().flat_map(|result| result.batches));
        }
        Ok(batches)
    }
}

fn rfc3339(moment: Moment) -> jiff::Timestamp {
    jiff::Timestamp::UNIX_EPOCH + Duration::from_nanos(moment.0)
}
