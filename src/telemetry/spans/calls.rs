//! Records inbound requests as SERVER spans, renamed by their verdict: a vote becomes
//! `raft.vote.grant` or `raft.vote.deny`. Events with the same time belong to one *instant*.

use std::collections::BTreeMap;

use opentelemetry::trace::SpanKind;

use super::requests::verdict_of;
use super::trace::{Trace, unanswered};
use super::tree::Key;
use crate::raft::event::{CallId, Event, EventKind};
use crate::raft::message::{Instance, Reason, RequestId, RequestKind, Verdict};
use crate::raft::record::RecordId;
use crate::raft::types::{NodeId, Term, Time, TraceContext};
use crate::telemetry::keys;

#[derive(Debug, Default)]
pub(super) struct Calls {
    open: BTreeMap<CallId, Call>,
    /// The newest answered call, so that an election that it triggered can still link to it.
    answered: Option<(CallId, TraceContext)>,
}

#[derive(Debug)]
struct Call {
    key: Key,
    from: NodeId,
    id: RequestId,
    kind: RequestKind,
}

/// The fields of a `RequestReceived` event.
#[derive(Debug, Clone, Copy)]
pub(super) struct Received<'a> {
    pub(super) id: RequestId,
    pub(super) from: &'a Instance,
    pub(super) kind: RequestKind,
    pub(super) term: Term,
    /// The candidate's newest record.
    pub(super) last: Option<RecordId>,
    pub(super) context: TraceContext,
}

/// The fields of a `RequestAnswered` event.
#[derive(Debug, Clone, Copy)]
pub(super) struct Answer<'a> {
    pub(super) kind: RequestKind,
    pub(super) verdict: &'a Verdict,
    /// The time left on this node's lease grant to another node, or on its reason for refusing.
    pub(super) remainder: std::time::Duration,
    /// The newest record on this node's disk.
    pub(super) durable: Option<RecordId>,
}

impl Calls {
    /// Returns the span that waits for the write that `call` caused. If a retry has superseded
    /// that call, it is the next open one, because every later reply waits for the write too.
    pub(super) fn waiting_span(&self, call: CallId) -> Option<Key> {
        self.open.range(call..).next().map(|(_, call)| call.key)
    }

    /// The context of a call, also of the one that was answered last.
    pub(super) fn context(&self, trace: &Trace, call: CallId) -> Option<TraceContext> {
        let open = self.open.get(&call).map(|call| trace.tree.log_context(call.key));
        let answered = self.answered.filter(|(answered, _)| *answered == call);
        open.or(answered.map(|(_, context)| context))
    }

    /// Opens the call's span, and returns the context for the event's log line.
    pub(super) fn receive(
        &mut self,
        trace: &mut Trace,
        event: &Event,
        call: CallId,
        request: Received<'_>,
    ) -> TraceContext {
        let Received { id, from, kind, term, last, context } = request;
        let mut plan = trace.plan(event, keys::server(kind), SpanKind::Server);
        plan.attributes.extend(keys::request_terms(&event.who, event.term, kind, term));
        plan.attributes.extend([
            keys::node("raft.peer.id", &from.node),
            keys::count("raft.peer.incarnation", from.incarnation.0),
        ]);
        plan.attributes.extend(trace.rpc(kind));
        let is_vote_request = keys::is_vote_request(kind);
        let sender = if is_vote_request { "raft.candidate.id" } else { "raft.leader.id" };
        plan.attributes.push(keys::node(sender, &from.node));
        if let Some(last) = last {
            plan.attributes.extend([
                keys::count("raft.candidate.log.last_index", last.index),
                keys::count("raft.candidate.log.last_term", last.term.0),
            ]);
        }

        // A handover leaves without its context if the leader's observer thread is too late.
        let is_handover = matches!(kind, RequestKind::TimeoutNow | RequestKind::Resign);
        if is_handover && !context.is_valid() && event.leader.as_ref() == Some(&from.node) {
            plan.links.extend(trace.leader_elected_by());
        }

        // An untraced vote request gets a placeholder span, under which nothing is exported.
        let key = match is_vote_request && !is_traced(trace, request, event.at) {
            true => trace.tree.suppress(event.at),
            false => trace.late.serve(&mut trace.tree, id, context, plan),
        };
        self.open.insert(call, Call { key, from: from.node.clone(), id, kind });
        // The other events of this instant attach to this span.
        trace.open.call = Some((event.at, key));
        if term > event.term && kind != RequestKind::PreVote {
            trace.later_term = Some((event.at, trace.tree.context(key)));
        }
        trace.tree.log_context(key)
    }

    /// Ends the call's span with its verdict. Returns `None` for an unknown call.
    pub(super) fn answer(
        &mut self,
        trace: &mut Trace,
        event: &Event,
        call: CallId,
        answer: Answer<'_>,
    ) -> Option<TraceContext> {
        let Answer { kind, verdict, remainder, durable } = answer;
        self.end_superseded(trace, event);
        let Call { key, .. } = self.open.remove(&call)?;
        let log_context = trace.tree.log_context(key);

        let verdicts = verdict_of(kind, verdict);
        trace.tree.rename(key, keys::verdict(kind, verdict.is_granted()));
        if kind == RequestKind::RequestVote {
            let mut attributes = vec![trace.sequence(), keys::term(event.term)];
            attributes.extend(verdicts.clone());
            trace.tree.event(key, "raft.vote.cast", event.at, attributes);
        }
        for attribute in verdicts {
            trace.tree.set(key, attribute);
        }
        if keys::is_vote_request(kind) {
            trace.tree.set(key, keys::seconds("raft.vote.lease_remaining", remainder));
            explain_refusal(trace, key, event, verdict);
        }
        if let Some(durable) = durable {
            trace.tree.set(key, keys::count("raft.log.last_index", durable.index));
            trace.tree.set(key, keys::count("raft.log.last_term", durable.term.0));
        }

        trace.tree.end(key, event.at);
        self.answered = Some((call, log_context));
        Some(log_context)
    }

    /// Ends the spans of superseded calls. When the core holds a reply for a disk write, it drops
    /// the sender's older request of that kind without an event (`raft/node/persistence.rs`). The newest
    /// call is known to be held if it is still open after its instant.
    pub(super) fn settle(&mut self, trace: &mut Trace, now: Time) {
        let Some((at, key)) = trace.open.call.take_if(|(at, _)| *at != now) else { return };
        let Some(newer) = self.open.values().find(|call| call.key == key) else { return };
        let is_older =
            |call: &Call| call.kind == newer.kind && call.from == newer.from && call.id < newer.id;
        let superseded: Vec<CallId> =
            self.open.iter().filter(|(_, call)| is_older(call)).map(|(call, _)| *call).collect();
        for call in superseded {
            self.end_unanswered(trace, call, at);
        }
    }

    /// Ends the sender's earlier calls once a later one is granted. That one may have no span, as
    /// in a routine commit, and then `settle` does not see it.
    pub(super) fn end_superseded(&mut self, trace: &mut Trace, answer: &Event) {
        let EventKind::RequestAnswered { call, to, kind, verdict: Verdict::Granted, .. } =
            &answer.kind
        else {
            return;
        };
        let earlier = self.open.range(..call).filter(|(_, it)| it.from == *to && it.kind == *kind);
        for call in Vec::from_iter(earlier.map(|(call, _)| *call)) {
            self.end_unanswered(trace, call, answer.at);
        }
    }

    pub(super) fn drop_all(&mut self, trace: &mut Trace, at: Time) {
        for call in self.open.keys().copied().collect::<Vec<_>>() {
            self.end_unanswered(trace, call, at);
        }
    }

    fn end_unanswered(&mut self, trace: &mut Trace, call: CallId, at: Time) {
        if let Some(Call { key, kind, .. }) = self.open.remove(&call) {
            trace.tree.set(key, unanswered(kind));
            trace.tree.end(key, at);
        }
    }

    /// Forgets the calls whose spans have ended.
    pub(super) fn sweep(&mut self, trace: &Trace) {
        self.open.retain(|_, call| trace.tree.is_open(call.key));
    }
}

/// Whether the voter records its part of an election. It follows the candidate's sampling, so that
/// traces are complete. New traces are rate-limited per candidate (`budget.rs`), so that endless
/// campaigning cannot flood the backend.
fn is_traced(trace: &mut Trace, request: Received<'_>, now: Time) -> bool {
    let Received { from, kind, context, .. } = request;
    if context.is_valid() && !context.is_sampled() {
        return false;
    }
    trace.tree.is_recent_trace(context)
        || trace.budgets.take_for(&from.node, now)
        || kind == RequestKind::RequestVote && trace.budgets.others_votes.take(now)
}

/// Adds the candidate or leader because of which the voter refused.
fn explain_refusal(trace: &mut Trace, key: Key, event: &Event, verdict: &Verdict) {
    match (verdict, &event.leader, &event.voted_for) {
        (Verdict::Refused(Reason::AlreadyVoted), _, Some(other)) => {
            trace.tree.set(key, keys::node("raft.vote.for", other));
        }
        (Verdict::Refused(Reason::LeaderAlive), Some(leader), _) => {
            trace.tree.set(key, keys::node("raft.leader.id", leader));
        }
        _ => {}
    }
}
