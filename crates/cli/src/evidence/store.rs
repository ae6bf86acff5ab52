//! Clients for the trace stores Jaeger and Tempo.
//!
//! A partial response is an error, because a report on some of the traces would look complete.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hustings_trace::internal::explain::Moment;

mod address;
mod client;
mod jaeger;
mod paging;
mod tempo;

use address::Address;
pub(crate) use client::Client;

/// The span that each member exports every few seconds.
const ALIVE_SPAN: &str = "raft.alive";
/// A sampled round of heartbeats, or one heartbeat as a follower received it.
const HEARTBEAT: &str = "raft.heartbeat";
/// The state that a worker has published.
const WORKER_STATE: &str = "agent.state";
/// A span with any of these attributes is an agent's, whatever its name is.
const AGENT_ATTRIBUTES: [&str; 13] = [
    "gen_ai.operation.name",
    "gen_ai.system",
    "gen_ai.request.model",
    "gen_ai.usage.input_tokens",
    "gen_ai.usage.prompt_tokens",
    "agent.task.id",
    "traceloop.span.kind",
    "openinference.span.kind",
    "ai.operationId",
    "llm.request.type",
    "llm.request.model",
    "llm.token_count.prompt",
    "llm.usage.prompt_tokens",
];

#[derive(Debug, Clone, Copy)]
pub(crate) struct Range {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
}

impl Range {
    /// Whether `wall` (Unix nanoseconds) is in the range. As with `--until`, both ends count.
    pub(crate) fn contains(self, wall: u64) -> bool {
        (self.from.0..=self.until.0).contains(&wall)
    }
}

/// Selects the spans that start in `range` and last at least `min_duration`.
#[derive(Debug, Clone, Copy)]
struct StartFilter {
    range: Range,
    min_duration: Option<Duration>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum TraceKind<'a> {
    /// The members' traces, optionally of one cluster, without sampled heartbeats.
    Elections(Option<&'a str>),
    /// The heartbeats that arrived after an unusually long silence. Jaeger cannot filter for them,
    /// so this fetches all heartbeats from it. On Tempo, `Elections` includes them and this fetches
    /// nothing.
    HeartbeatGaps,
    /// The traces of AI agents: their tasks, and their model and tool calls.
    Agents,
    /// The `agent.state` spans, in which the agents that work for a leader publish their state.
    WorkerStates,
}

impl TraceKind<'_> {
    /// The searches for all spans that overlap `range`. A backend selects spans by their start, and
    /// an earlier span reaches the range only if it is long: so further back, only long spans are
    /// asked for.
    ///
    /// A day is far more than members need. Every release backdates the span of a leadership or of a
    /// leaderless period by at most an hour, and ends any other after ten minutes without an event.
    fn overlapping(self, range: Range) -> Vec<StartFilter> {
        const DAY: u64 = 24 * 60;

        // Minutes before the range. Back to the first value, all spans are wanted. Between two
        // values, only spans that last at least the smaller one.
        let minutes: &[u64] = match self {
            TraceKind::Elections(_) | TraceKind::HeartbeatGaps => &[1, DAY],
            TraceKind::WorkerStates => &[0],
            // Long tasks are common, and their traces large.
            TraceKind::Agents => &[5, 60, DAY],
        };
        let length = |minutes: u64| Duration::from_mins(minutes);
        let before = |minutes| range.from.before(length(minutes));
        let all =
            StartFilter { range: Range { from: before(minutes[0]), ..range }, min_duration: None };
        let long = minutes.windows(2).map(|pair| StartFilter {
            range: Range { from: before(pair[1]), until: before(pair[0]) },
            min_duration: Some(length(pair[0])),
        });
        [all].into_iter().chain(long).filter(|it| it.range.from < it.range.until).collect()
    }
}

#[derive(Debug)]
pub(crate) enum Store {
    Jaeger(Address),
    Tempo(Address),
}

impl Store {
    pub(crate) fn jaeger(url: &str) -> Store {
        Store::Jaeger(Address::new(url))
    }

    pub(crate) fn tempo(url: &str) -> Store {
        Store::Tempo(Address::new(url))
    }

    /// The address without credentials.
    pub(crate) fn url(&self) -> &str {
        let (Store::Jaeger(address) | Store::Tempo(address)) = self;
        &address.url
    }

    pub(crate) fn trace(&self, client: &Client, id: u128) -> Result<Vec<u8>, String> {
        match self {
            Store::Jaeger(address) => jaeger::trace(client.at(address), id),
            Store::Tempo(address) => tempo::trace(client.at(address), id, None),
        }
    }

    /// Passes all matching traces with a span that overlaps `range` to `each`. The traces have all
    /// that is read of `subject`, and may include some of other clusters and times.
    ///
    /// Tempo may hide the newest traces, so for it this returns the newest time that it is known to show.
    pub(crate) fn search(
        &self,
        client: &Client,
        subject: TraceKind<'_>,
        range: Range,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<Option<Moment>, String> {
        match self {
            Store::Jaeger(address) => {
                jaeger::search(client.at(address), subject, range, each).map(|()| None)
            }
            Store::Tempo(address) => {
                tempo::search(client.at(address), subject, range, each).map(Some)
            }
        }
    }
}

/// Returns the time by this machine's clock.
pub(crate) fn now() -> Moment {
    Moment::default().after(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

#[cfg(test)]
mod tests;
