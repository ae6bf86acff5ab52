//! Records the end of a leadership: `raft.transfer`, a resignation, and `raft.leadership`.
//!
//! A returned `TraceContext` is for the event's log line.

use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;

use super::BACK_DATED_MAX;
use super::trace::{Leadership, Trace};
use super::tree::Key;
use crate::raft::event::{Event, EventKind, TransferCause, TransferOutcome};
use crate::raft::types::{NodeId, Time, TraceContext};
use crate::telemetry::keys::{self, link, span};

/// The wait for replies to `Resign`. No event reports that such a call failed.
const RESIGN_REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The transfer that this node began. Its span is `trace.open.transfer`.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// The time of the outcome. The span stays open through that instant, to take the link to the
    /// resulting election, or the failed call.
    ended_at: Option<Time>,
    /// Whether the election that it caused is known.
    linked: bool,
}

impl Transfer {
    pub(super) fn start(
        &mut self,
        trace: &mut Trace,
        event: &Event,
        to: &NodeId,
        cause: TransferCause,
        caller: Option<(&'static str, TraceContext)>,
    ) -> TraceContext {
        if let Some(previous) = trace.open.transfer.take() {
            trace.tree.end(previous, event.at);
        }

        let mut plan = trace.plan(event, span::TRANSFER, SpanKind::Internal);
        plan.attributes.extend(keys::in_term(&event.who, event.term));
        plan.attributes.extend([
            keys::node("raft.transfer.to", to),
            keys::code("raft.transfer.cause", cause.code()),
        ]);
        let previous = trace.elected_by().map(|(_, election)| (link::PREVIOUS_ELECTION, election));
        plan.links.extend(previous);
        plan.links.extend(caller);
        let key = trace.tree.root(plan);
        trace.open.transfer = Some(key);
        *self = Transfer::default();
        trace.tree.log_context(key)
    }

    /// Links the transfer to the election of the new leader.
    pub(super) fn link(&mut self, trace: &mut Trace, election: TraceContext) {
        if let Some(key) = trace.open.transfer {
            self.linked = true;
            trace.tree.link(key, link::ELECTED_BY, election);
        }
    }

    pub(super) fn end(
        &mut self,
        trace: &mut Trace,
        event: &Event,
        outcome: TransferOutcome,
    ) -> TraceContext {
        let Some(key) = trace.open.transfer else { return trace.add_event(event) };
        self.ended_at = Some(event.at);
        let log_context = trace.tree.log_context(key);
        trace.tree.set(key, keys::code("raft.transfer.outcome", outcome.code()));
        trace.tree.rename(key, keys::outcome_name(span::TRANSFER, outcome.code()));

        // End the span if there is no link to wait for. Otherwise `settle` ends it.
        if self.linked || outcome == TransferOutcome::CalledOff {
            trace.tree.end(key, event.at);
            trace.open.transfer = None;
        }
        log_context
    }

    pub(super) fn sweep(&mut self, trace: &mut Trace) {
        let tree = &trace.tree;
        trace.open.transfer.take_if(|key| !tree.is_open(*key));
    }

    /// Ends the transfer's span once the clock has moved past the time of its outcome.
    pub(super) fn settle(&mut self, trace: &mut Trace, now: Time) {
        if let Some(ended_at) = self.ended_at.filter(|ended_at| *ended_at != now)
            && let Some(key) = trace.open.transfer.take()
        {
            trace.tree.end(key, ended_at);
        }
    }
}

/// Tracks the `Resign` requests. Their parent is a transition span, which stays open until the
/// peers have replied.
#[derive(Debug, Default)]
pub(super) struct Resignation {
    current: Option<Resigning>,
}

#[derive(Debug)]
struct Resigning {
    key: Key,
    since: Time,
    /// The number of `Resign` requests without a reply.
    unanswered: usize,
}

impl Resignation {
    pub(super) fn start(&mut self, trace: &mut Trace, event: &Event) -> TraceContext {
        let key = self.open(trace, event).key;
        trace.add_event_to(key, event)
    }

    /// Links to the election of a leader whose heartbeat has just deposed this node.
    pub(super) fn link(&self, trace: &mut Trace, at: Time, election: TraceContext) {
        if let Some(resigning) = self.current.as_ref().filter(|it| it.since == at) {
            trace.tree.link(resigning.key, link::ELECTED_BY, election);
        }
    }

    /// Counts an outgoing `Resign`, and returns its parent span.
    pub(super) fn send(&mut self, trace: &mut Trace, event: &Event) -> Key {
        let resigning = self.open(trace, event);
        resigning.unanswered += 1;
        resigning.key
    }

    fn open(&mut self, trace: &mut Trace, event: &Event) -> &mut Resigning {
        self.current.get_or_insert_with(|| Resigning {
            key: trace.take_transition(event),
            since: event.at,
            unanswered: 0,
        })
    }

    /// Counts a reply or a failure, and ends the span after the last one.
    pub(super) fn settle_request(&mut self, trace: &mut Trace, at: Time) {
        let Some(resigning) = &mut self.current else { return };
        resigning.unanswered = resigning.unanswered.saturating_sub(1);
        if resigning.unanswered == 0 {
            trace.tree.end(resigning.key, at);
            self.current = None;
        }
    }

    /// Ends the span if no `Resign` was sent, or if the replies have timed out.
    pub(super) fn settle(&mut self, trace: &mut Trace, now: Time) {
        let is_over = |resigning: &mut Resigning| {
            (resigning.unanswered == 0 && resigning.since != now)
                || now.since(resigning.since) > RESIGN_REPLY_TIMEOUT
        };
        if let Some(Resigning { key, since, .. }) = self.current.take_if(is_over) {
            trace.tree.end(key, since);
        }
    }

    pub(super) fn sweep(&mut self, trace: &Trace) {
        self.current.take_if(|resigning| !trace.tree.is_open(resigning.key));
    }
}

/// Exports a leadership as a backdated span when it ends. A span that stayed open so long would be
/// invisible until then, and would join everything into one trace.
pub(super) fn end_leadership(trace: &mut Trace, event: &Event) -> TraceContext {
    let EventKind::LeadershipEnded { cause, since, work_running, missing } = &event.kind else {
        return TraceContext::NONE;
    };
    let since = *since;
    let mut plan = trace.plan(event, span::LEADERSHIP, SpanKind::Internal);
    plan.at = since.max(event.at.before(BACK_DATED_MAX)).min(event.at);
    plan.links.extend(trace.elected_by());
    plan.links.extend(trace.triggered_by(event.at));

    let leadership = trace.leadership.take();
    let term = leadership.map_or(event.term, |leadership| leadership.term);
    plan.attributes.extend(keys::in_term(&event.who, term));
    plan.attributes.extend([
        keys::code("raft.leadership.end", cause.code()),
        keys::seconds("raft.leadership.duration", event.at.since(since)),
        keys::flag("raft.work.running", *work_running),
    ]);
    plan.attributes.extend(leadership.iter().flat_map(Leadership::delays));
    plan.attributes.extend(keys::summary(event));
    if !missing.is_empty() {
        let voters: Vec<&str> = missing.iter().map(|missing| missing.voter.as_str()).collect();
        plan.attributes.push(keys::text("raft.leadership.missing", &voters.join(" ")));
    }
    let key = trace.tree.root(plan);
    trace.tree.rename(key, keys::outcome_name(span::LEADERSHIP, cause.code()));
    if let Some(start) = trace.tree.wall_seconds(key, since) {
        trace.tree.set(key, KeyValue::new("raft.leadership.start", start));
    }
    let log_context = trace.tree.log_context(key);
    trace.tree.end(key, event.at);
    log_context
}
