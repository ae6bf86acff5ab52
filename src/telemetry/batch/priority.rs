//! Ranks spans for export. A killed process loses its queue, and the spans of elections, tasks and
//! paid model calls are the ones that must not be missing.

use opentelemetry::KeyValue;
use opentelemetry_sdk::trace::SpanData;

use crate::observe::reports::Alive;
use crate::telemetry::keys::span;

/// Spans are sent in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::telemetry) enum Priority {
    /// The spans of an election's trace.
    Election,
    /// The other spans that `hustings why` reads, such as handovers, conditions and lost runs. With
    /// many groups, they fill the queue just when the elections do.
    Evidence,
    /// `raft.alive` and `raft.job`. They never stop, so in a long outage they would displace every
    /// election, and the reports of failed and lost runs.
    Periodic,
    /// Tasks, agents and model calls.
    Agent,
    /// Heartbeats, and the application's other spans.
    Routine,
}

impl Priority {
    pub(in crate::telemetry) fn of(span: &SpanData) -> Priority {
        match &*span.name {
            name if name == Alive::DECLARATION.span => Priority::Periodic,
            "raft.job" => Priority::Periodic,
            name if name.starts_with(span::HEARTBEAT) => Priority::Routine,
            name if name.starts_with("raft.") => {
                if is_of_election(name) {
                    Priority::Election
                } else {
                    Priority::Evidence
                }
            }
            name if name.starts_with("task.") || name.starts_with("agent.state") => Priority::Agent,
            _ if has_usage(&span.attributes) => Priority::Agent,
            _ => Priority::Routine,
        }
    }

    /// Whether `span`, which has this priority, gets the shorter batching delay. A heartbeat does,
    /// because it is the parent of other members' spans.
    pub(in crate::telemetry) fn is_urgent(self, span: &SpanData) -> bool {
        self != Priority::Routine || span.name.starts_with(span::HEARTBEAT)
    }
}

fn is_of_election(name: &str) -> bool {
    const PREFIXES: [&str; 7] = [
        span::ELECTION,
        span::INDEX,
        span::PRE_VOTE,
        span::VOTE,
        span::ESTABLISH,
        "raft.append_entries",
        span::PERSIST,
    ];
    PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

pub(in crate::telemetry) fn has_usage(attributes: &[KeyValue]) -> bool {
    attributes.iter().any(|pair| is_usage(pair.key.as_str()))
}

/// Whether the attribute marks an agent's operation, or holds its tokens or cost. Every key of every
/// span passes here, and the first letter rules out most.
fn is_usage(key: &str) -> bool {
    match key.as_bytes().first() {
        Some(b'a') => key.starts_with("ai.usage.") || key.starts_with("agent.cost."),
        Some(b'g') => key.starts_with("gen_ai."),
        Some(b'l') => key.starts_with("llm."),
        Some(b'o') => key.starts_with("openinference.") || key.starts_with("operation.cost"),
        Some(b't') => key.starts_with("traceloop."),
        _ => false,
    }
}
