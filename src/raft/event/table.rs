//! The table of event kinds, from which log lines, span events, the telemetry registry and
//! `is_routine` are generated.

use std::borrow::Cow;
use std::time::Duration;

use super::{Ballot, Counted, Event, EventKind, RoundOutcome};
use crate::raft::message::{Identity, RequestKind, Verdict};
use crate::raft::record::RecordId;
use crate::raft::types::{ClusterId, GroupId, NodeId, Term};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EventInfo {
    /// The name in logs and traces.
    pub(crate) name: &'static str,
    /// The description for the telemetry registry.
    pub(crate) when: &'static str,
    /// Whether it can be recorded as a span event. Other kinds always have a span of their own.
    pub(crate) in_spans: bool,
    /// The usual level of its log line.
    pub(crate) level: &'static str,
    pub(crate) attributes: &'static [&'static str],
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value<'a> {
    /// A count, term, index or sequence.
    Count(u64),
    Seconds(Duration),
    Flag(bool),
    /// A text that is known at compile time.
    Code(&'static str),
    Text(Cow<'a, str>),
}

use Value::{Code, Count, Flag, Seconds};

/// Passes the table of event kinds to the macro `$with`.
///
/// A row has, in this order:
/// - the kind, and the fields that its attributes need;
/// - its name in logs and traces;
/// - the level of its log line, and another level for a pattern;
/// - whether brief timelines show it (`main`) or omit it (`routine`), and a routine pattern;
/// - whether it can be an `event` of a span, or always has a `span` of its own;
/// - its description;
/// - its attributes.
macro_rules! event_kinds {
    ($with:ident) => {
        $with! { event
            Started { amnesiac, quarantine, record } "raft.started", INFO, main, event,
            "the node loaded its state and started" [
                "raft.amnesiac" = Flag(*amnesiac),
                "raft.quarantine" = Seconds(*quarantine),
                "raft.log.last_index" = record.map(index),
                "raft.log.last_term" = record.map(term),
            ]
            MembersAwaited { missing } "raft.members.awaited", INFO, main, event,
            "the bootstrap is waiting for members" [
                "raft.members.missing" = names(missing),
            ]
            Bootstrapped { members } "raft.founded", INFO, main, event,
            "the first membership record was created or received" [
                "raft.members" = size(*members),
            ]
            DiskAdmitted { votes_above } "raft.disk.admitted", INFO, main, event,
            "this disk may vote from now on" [
                "raft.term.floor" = Count(votes_above.0),
            ]
            RoleChanged { from } "raft.role.changed", INFO, main, event,
            "the role changed" [
                "raft.role" = Code(event.role.code()),
                "raft.role.previous" = Code(from.code()),
                "raft.term" = Count(event.term.0),
            ]
            TermAdvanced { from } "raft.term.advanced", INFO, main, event,
            "the term increased" [
                "raft.term" = Count(event.term.0),
                "raft.term.previous" = Count(from.0),
            ]
            LeaderChanged { leader } "raft.leader.changed", INFO, main, event,
            "a leader is known" [
                "raft.summary" = summary(event),
                "raft.leader.id" = name(leader),
                "raft.term" = Count(event.term.0),
            ]
            LeaderLost { leader, leader_term, last_contact, cause } "raft.leader.lost", INFO, main,
            event, "the leader was lost" [
                "raft.leader.previous" = name(leader),
                "raft.term.previous" = Count(leader_term.0),
                "raft.leader.contact.age" = Seconds(event.at.since(*last_contact)),
                "raft.leader.loss" = Code(cause.code()),
            ]
            EvidenceFound { leader, refused } "raft.evidence.found", INFO, main, event,
            "the connection to the leader closed and a reconnect failed" [
                "raft.leader.id" = name(leader),
                "raft.evidence.refused" = Flag(*refused),
            ]
            ElectionStarted { attempt, trigger, waited, retry_after, previous, last_contact }
            "raft.election.started", INFO, main, span, "the node decided to campaign" [
                "raft.election.attempt" = Count(*attempt),
                "raft.election.retry_after" = retry_after.map(Seconds),
                "raft.election.trigger" = Code(trigger.code()),
                "raft.timeout.min" = waited.map(|waited| Seconds(waited.min)),
                "raft.timeout.max" = waited.map(|waited| Seconds(waited.max)),
                "raft.timeout.drawn" = waited.map(|waited| Seconds(waited.drawn)),
                "raft.timeout.elapsed" = waited.map(|waited| Seconds(waited.elapsed)),
                "raft.leader.previous" = previous.as_ref().map(|(leader, _)| name(leader)),
                "raft.term.previous" = previous.as_ref().map(|(_, term)| Count(term.0)),
                "raft.leader.contact.age" =
                    last_contact.map(|contact| Seconds(event.at.since(contact))),
            ]
            RoundStarted { ballot, round, asked_term, last, quorum, voters } "raft.round.started",
            INFO, main, event, "a round started; in spans only if the election is not traced" [
                "raft.term" = Count(event.term.0),
                "raft.term.asked" = (*ballot == Ballot::PreVote).then(|| Count(asked_term.0)),
                "raft.election.id" = (*ballot == Ballot::Vote).then(|| {
                    let Identity { cluster, group, .. } = &*event.who;
                    Value::Text(Cow::Owned(election_id(cluster, group, *asked_term)))
                }),
                "raft.round" = Count(*round),
                "raft.quorum.required" = size(*quorum),
                "raft.voters" = size(*voters),
                "raft.log.last_index" = last.map(index),
                "raft.log.last_term" = last.map(term),
            ]
            RequestSent {} "raft.request.sent", DEBUG, routine, span,
            "a request is about to be sent" []
            ReplyReceived {} "raft.reply.received", DEBUG, main (routine for
                EventKind::ReplyReceived {
                    kind: RequestKind::PreVote | RequestKind::RequestVote,
                    counted: Counted::No,
                    ..
                } | EventKind::ReplyReceived {
                    kind: RequestKind::AppendEntries
                        | RequestKind::TimeoutNow
                        | RequestKind::Resign,
                    verdict: Verdict::Granted,
                    ..
                }), span, "a request was answered" []
            CallFailed {} "raft.call.failed", DEBUG, main, span, "a request got no answer" []
            QuorumReached { ballot, granted, quorum } "raft.quorum.reached", INFO, routine, event,
            "a quorum granted a pre-vote or a vote" [
                "raft.vote.pre" = Flag(*ballot == Ballot::PreVote),
                "raft.votes.granted" = size(*granted),
                "raft.quorum.required" = size(*quorum),
            ]
            RoundEnded { round, outcome } "raft.round.ended", INFO, main, event,
            "a round was decided; in spans only if the election is not traced" [
                "raft.round" = Count(*round),
                "raft.round.won" = Flag(*outcome == RoundOutcome::Won),
            ]
            ElectionEnded { outcome, evidence } "raft.election.ended", INFO, main, event,
            "this node's election ended; in spans only if it is not traced" [
                "raft.summary" = summary(event),
                "raft.election.outcome" = Code(outcome.code()),
                "raft.election.lost_to" = evidence.lost_to.as_ref().map(name),
            ]
            Elected { barrier } "raft.elected", INFO, main, event,
            "the node leads, and appends its no-op" [
                "raft.term" = Count(event.term.0),
                "raft.barrier" = Seconds(*barrier),
            ]
            RecordAppended { id, cause } "raft.record.appended", DEBUG, routine, event,
            "the leader created a record" [
                "raft.record.cause" = Code(cause.code()),
                "raft.log.last_index" = index(*id),
                "raft.log.last_term" = term(*id),
            ]
            RecordAccepted { id, from } "raft.record.accepted", DEBUG, routine, event,
            "a follower holds a new record in memory" [
                "raft.peer.id" = name(from),
                "raft.log.last_index" = index(*id),
                "raft.log.last_term" = term(*id),
            ]
            RecordAdopted { id, from } "raft.record.adopted", INFO, main, event,
            "a record was learned from a refusal, before leading" [
                "raft.peer.id" = name(from),
                "raft.log.last_index" = index(*id),
                "raft.log.last_term" = term(*id),
            ]
            Committed { id } "raft.record.committed", DEBUG, routine, event,
            "a record is committed" [
                "raft.log.last_index" = index(*id),
                "raft.log.last_term" = term(*id),
            ]
            Established {} "raft.established", INFO, main, event,
            "the no-op is committed; in spans only if the election is not traced" [
                "raft.term" = Count(event.term.0),
            ]
            BecameExclusive { after } "raft.exclusive", INFO, main, event,
            "the leases of all former leaders have expired" [
                "raft.term" = Count(event.term.0),
                "raft.exclusive.after" = Seconds(*after),
            ]
            LeadershipEnded {} "raft.leadership.ended", INFO, main, span,
            "the leadership of this node ended" []
            GuardRevoked { cause, work_running } "raft.guard.revoked",
            INFO (WARN for EventKind::GuardRevoked { cause: Revocation::LeaseLapsed, .. }), main,
            event, "a leader's guard was revoked ahead of its resignation" [
                "raft.revocation" = Code(cause.code()),
                "raft.work.running" = Flag(*work_running),
            ]
            Resigned { resigned_term } "raft.resigned", INFO, main, event,
            "Resign is about to be sent" [
                "raft.term.resigned" = Count(resigned_term.0),
            ]
            LeaderResigned { leader, resigned_term } "raft.leader.resigned", INFO, main, event,
            "the leader's Resign was accepted" [
                "raft.leader.id" = name(leader),
                "raft.term.resigned" = Count(resigned_term.0),
            ]
            WorkStarted {} "raft.work.started", DEBUG, main, event,
            "the user's work began under this term" [
                "raft.term" = Count(event.term.0),
            ]
            WorkEnded { work_term } "raft.work.ended", DEBUG, main, event,
            "the user's work ended" [
                "raft.term.work" = Count(work_term.0),
            ]
            WillingnessChanged { willingness, why } "raft.contention.changed", INFO, main, event,
            "the node became available or unavailable to lead" [
                "raft.contention" = Code(willingness.code()),
                "raft.contention.why" = why.as_deref().map(text),
            ]
            PaceChanged { heartbeat, promise } "raft.pace.changed", INFO, main, event,
            "the leader changed its heartbeat interval" [
                "raft.pace.heartbeat" = Seconds(*heartbeat),
                "raft.pace.promise" = Seconds(*promise),
            ]
            LeaderIdled { willingness, since } "raft.leader.idled", WARN, main, event,
            "a leader runs no work, and no member that would run it is in contact" [
                "raft.term" = Count(event.term.0),
                "raft.contention" = Code(willingness.code()),
                "raft.leader.idle" = Seconds(event.at.since(*since)),
            ]
            ChangeStarted { change, node } "raft.members.change_started", INFO, main, event,
            "a membership change started" [
                "raft.members.change" = Code(change.code()),
                "raft.peer.id" = name(node),
            ]
            ChangeEnded { change, node, outcome } "raft.members.change_ended", INFO, main,
            event, "a membership change ended" [
                "raft.members.change" = Code(change.code()),
                "raft.peer.id" = name(node),
                "raft.members.outcome" = Code(outcome.code()),
            ]
            MembersChanged { id, voters, non_voters } "raft.members.changed", INFO, main, event,
            "a new member list is in effect, committed or not" [
                "raft.voters" = size(voters.len()),
                "raft.members.voters" = names(voters),
                "raft.members.non_voters" = names(non_voters),
                "raft.log.last_index" = index(*id),
                "raft.log.last_term" = term(*id),
            ]
            TransferStarted {} "raft.transfer.started", INFO, main, span, "a transfer began" []
            TransferEnded { to, outcome } "raft.transfer.ended", INFO, main, event,
            "a transfer ended; in spans only if it is not traced" [
                "raft.transfer.to" = name(to),
                "raft.transfer.outcome" = Code(outcome.code()),
            ]
            RequestReceived {} "raft.request.received", DEBUG, routine, span, "a request was received" []
            RequestAnswered {} "raft.request.answered", DEBUG (INFO for
                EventKind::RequestAnswered {
                    kind: RequestKind::PreVote | RequestKind::RequestVote,
                    // Refusals of non-members are logged as a condition, not one line each.
                    verdict: Verdict::Granted | Verdict::Refused(
                        Reason::StaleTerm | Reason::AlreadyVoted | Reason::LeaderAlive
                        | Reason::RestartQuarantine | Reason::RecordBehind | Reason::NotAVoter
                        | Reason::Amnesiac | Reason::StorageError | Reason::StorageStalled
                        | Reason::Stopping
                    ),
                    ..
                }), routine, span, "the answer to a request is about to be sent" []
            PersistStarted {} "raft.hard_state.started", DEBUG, routine, span,
            "a write of the hard state is about to start" []
            PersistEnded {} "raft.hard_state.written", DEBUG, routine, span, "a write is durable" []
            PersistStalled { outstanding } "raft.hard_state.stalled", WARN, main, event,
            "a write takes too long: the node does not campaign until it ends, a leader hands over" [
                "raft.hard_state.outstanding" = Seconds(*outstanding),
            ]
            PersistFailed { error } "raft.hard_state.failed", WARN, main, event,
            "a write failed; in spans only if no operation waited for it" [
                "error.message" = text(error),
            ]
            StorageHealed { failed_for, attempts } "raft.storage.healed", WARN, main, event,
            "the storage recovered after a failed write" [
                "raft.storage.failed_for" = Seconds(*failed_for),
                "raft.storage.attempts" = Count((*attempts).into()),
            ]
            Paused { duration } "raft.driver.paused", WARN, main, event,
            "the driver, or the whole process, was paused" [
                "raft.driver.lag" = Seconds(*duration),
            ]
            Alarmed { alarm, about } "raft.alarm.raised",
            WARN (ERROR for EventKind::Alarmed { alarm: Alarm::Equivocation, .. }), main, event,
            "an alarm was raised" [
                "raft.alarm" = Code(alarm.code()),
                "raft.peer.id" = about.as_ref().map(name),
            ]
            Stopped {} "raft.stopped", INFO, main, event, "the node stopped" []
        }
    };
}
pub(crate) use event_kinds;

/// Generates `EVENT_INFO`, `EventKind::name`, `EventKind::is_routine` and `Event::attributes`.
macro_rules! define_from_table {
    ($event:ident $(
        $kind:ident { $($field:ident),* } $name:literal,
        $level:ident $(($other_level:ident for $other:pat))?,
        $importance:ident $((routine for $routine:pat))?,
        $place:ident, $when:literal [$($key:literal = $value:expr,)*]
    )*) => {
        /// The metadata of every kind of event, in the table's order.
        pub(crate) const EVENT_INFO: &[EventInfo] = &[$(EventInfo {
            name: $name,
            when: $when,
            in_spans: in_spans!($place),
            level: stringify!($level),
            attributes: &[$($key),*],
        }),*];

        impl EventKind {
            /// The stable name, as in logs and traces: `raft.role.changed`.
            #[must_use]
            pub fn name(&self) -> &'static str {
                match self { $(EventKind::$kind { .. } => $name,)* }
            }

            /// Whether this event is a detail that brief timelines omit: a disk write, a single
            /// request, or an event that another one summarizes. A voter's decision on a candidate
            /// is not routine, and neither is a failure.
            #[must_use]
            pub fn is_routine(&self) -> bool {
                match self {
                    $($($routine => true,)?)*
                    $(EventKind::$kind { .. } => is_routine!($importance),)*
                }
            }
        }

        impl Event {
            /// Calls `each` with the name and value of every attribute, without collecting them.
            pub(crate) fn attributes(&self, mut each: impl FnMut(&'static str, Value<'_>)) {
                let $event = self;
                match &$event.kind {$(
                    EventKind::$kind { $($field,)* .. } => {$(
                        if let Some(value) = Option::<Value<'_>>::from($value) {
                            each($key, value);
                        }
                    )*}
                )*}
            }
        }
    };
}

macro_rules! in_spans {
    (event) => {
        true
    };
    (span) => {
        false
    };
}

macro_rules! is_routine {
    (main) => {
        false
    };
    (routine) => {
        true
    };
}

event_kinds!(define_from_table);

/// Returns the id shared by the traces of all candidates in one term.
pub(crate) fn election_id(cluster: &ClusterId, group: &GroupId, term: Term) -> String {
    format!("{cluster}/{group}/{}", term.0)
}

fn size(value: usize) -> Value<'static> {
    Count(u64::try_from(value).unwrap_or(u64::MAX))
}

fn index(id: RecordId) -> Value<'static> {
    Count(id.index)
}

fn term(id: RecordId) -> Value<'static> {
    Count(id.term.0)
}

fn text(text: &str) -> Value<'_> {
    Value::Text(Cow::Borrowed(text))
}

fn summary(event: &Event) -> Option<Value<'static>> {
    event.summary().map(|summary| Value::Text(Cow::Owned(summary)))
}

fn name(node: &NodeId) -> Value<'_> {
    text(node.as_str())
}

fn names(nodes: &[NodeId]) -> Value<'static> {
    let names: Vec<&str> = nodes.iter().map(NodeId::as_str).collect();
    Value::Text(Cow::Owned(names.join(" ")))
}
