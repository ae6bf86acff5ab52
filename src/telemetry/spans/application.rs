//! Traces the application's input: the span that asked for a campaign or transfer, and the state of
//! all members with the application's status text.
//!
//! The core's events do not name the command that caused them. So `Command` remembers the newest
//! one just long enough for the span of its election or transfer to link to the caller's span.

use opentelemetry::trace::SpanKind;
use opentelemetry::{Array, KeyValue, StringValue, Value};

use super::trace::Trace;
use crate::observe::observer::{CollectiveState, UserCommand, UserCommandKind};
use crate::raft::types::{Time, TraceContext};
use crate::telemetry::keys::{self, link, span};

/// The application's newest command. `at` is the time of the first event after it, which all events
/// that the command causes share.
#[derive(Debug, Default)]
pub(super) struct Command {
    /// The kind of the command, and the application's span that issued it.
    newest: Option<(UserCommandKind, TraceContext)>,
    at: Option<Time>,
}

impl Command {
    pub(super) fn set(&mut self, command: &UserCommand) {
        *self = Command { newest: Some((command.kind, command.context)), at: None };
    }

    /// Takes the time of an event. The first call after `set` fixes `at`. An event with another
    /// time was not caused by the command, which is then forgotten.
    pub(super) fn settle(&mut self, now: Time) {
        if self.newest.is_some() && *self.at.get_or_insert(now) != now {
            *self = Command::default();
        }
    }

    /// Takes a link to the command's caller, if the newest command is of this kind.
    pub(super) fn caller(&mut self, kind: UserCommandKind) -> Option<(&'static str, TraceContext)> {
        let (_, context) = self.newest.take_if(|(newest, _)| *newest == kind)?;
        context.is_valid().then_some((link::TRIGGERED_BY, context))
    }
}

/// Exports the members' state as a span event of the election in progress. Without one, a
/// zero-length `raft.transition` span is created to carry the event.
pub(super) fn record_state(trace: &mut Trace, state: &CollectiveState) {
    let mut attributes = describe(state);

    // The sequence number of the core's newest event, which orders this state among the events.
    attributes.push(trace.sequence());
    if let Some(root) = trace.open.election.filter(|key| trace.tree.is_open(*key)) {
        return trace.tree.event(root, keys::COLLECTIVE_STATE, state.at, attributes);
    }
    let mut plan = trace.plan_at(&state.who, state.at, span::TRANSITION, SpanKind::Internal);
    let own = state.member(&state.who.node).and_then(|member| member.role);
    plan.attributes.extend(keys::in_term(&state.who, state.term));
    plan.attributes.extend(own.map(|role| keys::code("raft.role", role.code())));
    plan.links.extend(trace.elected_by());
    let key = trace.tree.root(plan);
    trace.tree.event(key, keys::COLLECTIVE_STATE, state.at, attributes);
    trace.tree.end(key, state.at);
}

fn describe(state: &CollectiveState) -> Vec<KeyValue> {
    let members = &state.members;
    let in_contact = members.iter().filter(|member| member.in_contact == Some(true)).count();
    let lines = members.iter().map(|member| StringValue::from(member.to_string())).collect();
    let mut attributes = vec![
        keys::term(state.term),
        keys::size("raft.members", members.len()),
        keys::size("raft.voters", members.iter().filter(|member| member.voter).count()),
        keys::size("raft.members.in_contact", in_contact),
        KeyValue::new("raft.members.states", Value::Array(Array::String(lines))),
    ];
    attributes.extend(state.leader.iter().map(|leader| keys::node("raft.leader.id", leader)));
    let status = state.member(&state.who.node).and_then(|member| member.status.as_deref());
    attributes.extend(status.map(|status| keys::text("raft.application.status", status)));
    attributes
}
