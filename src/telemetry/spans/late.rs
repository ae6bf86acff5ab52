//! Keeps the answers to *late* requests, which waited while this process was paused, out of their
//! callers' traces. There, one answer would stretch an election of milliseconds to the whole pause.
//!
//! The caller may still be waiting, if it has no quorum without this member. It then goes on with
//! its next request. So the answers are deferred for a moment. If a timely request of their trace
//! arrives, they join that trace. Otherwise they get their own, under `raft.late_answers`.
//! Old heartbeats and handover requests are treated like votes.
//!
//! A request is late if this member has just resumed from a pause, and the request was sent more
//! than one round timeout before that. Its age comes from the two members' wall clocks. If those
//! differ, an answer just after a pause can land in the wrong one of the two traces. Nothing else
//! depends on the age.
//!
//! The answers are deferred for 100 ms. If a slow link or disk delays the caller's next request
//! for longer, its request has `raft.vote.granted` but no child, because the answer is under
//! `raft.late_answers`.
//!
//! In three cases a late answer remains the child of its `unanswered` request:
//! - The network delivered the request late, as when a partition ends. This member was awake, so
//!   the old request looks like one from a member whose clock is behind.
//! - A follower was frozen for less than about half an election timeout. It notices a pause only by
//!   missing a deadline.
//! - This member froze while it stored its vote. It had read the request in time.

use std::time::Duration;

use opentelemetry::trace::SpanKind;

use super::tree::{Key, Plan, Tree, UNEXPORTED_MAX};
use crate::observe::observer::LateRequest;
use crate::raft::message::RequestId;
use crate::raft::types::{Time, TraceContext};
use crate::telemetry::keys::{self, link, span};
use crate::telemetry::registry::SPAN_ATTRIBUTES;

#[derive(Debug, Default)]
pub(super) struct LateAnswers {
    announced: Option<LateRequest>,
    /// The callers' traces that have deferred answers, oldest first.
    undecided: Vec<Undecided>,
}

#[derive(Debug)]
struct Undecided {
    trace_id: u128,
    /// The root of the answers' own trace, should they get one.
    root: Plan,
}

impl LateAnswers {
    pub(super) fn announce(&mut self, request: &LateRequest) {
        self.announced = Some(request.clone());
    }

    /// Opens the span of the inbound request `id`, which is deferred if that was announced as late.
    pub(super) fn serve(
        &mut self,
        tree: &mut Tree,
        id: RequestId,
        caller: TraceContext,
        plan: Plan,
    ) -> Key {
        let trace_id = caller.trace_id;
        let undecided = self.undecided.iter().position(|it| it.trace_id == trace_id);
        let is_this = |late: &&LateRequest| late.id == id && late.context == caller;

        match (self.announced.as_ref().filter(is_this), undecided) {
            (Some(late), None) if caller.is_valid() => {
                self.undecided.push(Undecided { trace_id, root: root(&plan, caller, late.age) });
                tree.defer(caller, plan)
            }
            (Some(_), Some(_)) => tree.defer(caller, plan),
            (None, Some(at)) => {
                self.undecided.remove(at);
                tree.export_to_callers(trace_id);
                tree.serve(caller, plan)
            }
            (_, None) => tree.serve(caller, plan),
        }
    }

    /// Returns the time at which [`LateAnswers::settle`] next has work.
    pub(super) fn export_due(&self) -> Time {
        self.undecided.first().map_or(Time::NEVER, Undecided::export_due)
    }

    /// Exports the answers whose caller has not gone on, each caller's trace as one new trace.
    pub(super) fn settle(&mut self, tree: &mut Tree, now: Time) {
        let due = self.undecided.partition_point(|it| it.export_due() <= now);
        for Undecided { trace_id, root } in self.undecided.drain(..due) {
            tree.export_apart(trace_id, root);
        }
    }
}

impl Undecided {
    fn export_due(&self) -> Time {
        self.root.at + UNEXPORTED_MAX
    }
}

/// Describes `raft.late_answers`, from the span of the first late request.
fn root(first: &Plan, caller: TraceContext, age: Duration) -> Plan {
    const OF_REQUEST: [&str; 3] = ["raft.election.id", "raft.term.asked", "raft.peer.id"];
    let mut attributes = first.attributes.clone();
    attributes.retain(|attribute| {
        let key = attribute.key.as_str();
        SPAN_ATTRIBUTES.contains(&key) || OF_REQUEST.contains(&key)
    });
    attributes.push(keys::seconds("raft.rpc.age", age));

    let mut plan = Plan::new(span::LATE_ANSWERS, SpanKind::Internal, first.at, attributes);
    plan.links.push((link::TRIGGERED_BY, caller));
    plan
}
