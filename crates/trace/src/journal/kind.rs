//! Converts the `kind` object of a line in a member's journal to a `Fact`.
//!
//! That object is a serialized `EventKind` (`src/raft/event.rs`). Where two names are tried for one
//! value, journals of different releases differ.

use std::time::Duration;

use super::super::fact::{Ballot, Fact, Role, Timeout};
use super::super::name::{Name, Names};
use super::super::processes::{PendingVote, Process};
use super::super::value::{Fields, Value};
use super::{Event, PENDING_VOTES_MAX};

pub(super) struct KindReader<'k> {
    /// The fields that every event has, such as its time and term.
    pub(super) event: &'k Event<'k>,
    /// The `kind` object.
    pub(super) fields: &'k Fields<'k>,
    /// The string interner.
    pub(super) names: &'k mut Names,
    /// The state kept between the lines of one process, such as its unanswered vote requests.
    pub(super) process: &'k mut Process,
}

impl KindReader<'_> {
    /// Returns `Fact::Other` for an event that has no fact of its own, or lacks a required field.
    pub(super) fn fact(&mut self) -> Fact {
        let name = self.fields.text("event").unwrap_or_default();
        self.event_fact(name).unwrap_or_else(|| Fact::Other { name: self.names.get(name) })
    }

    #[allow(clippy::too_many_lines, reason = "a table")]
    fn event_fact(&mut self, name: &str) -> Option<Fact> {
        let (fields, term) = (self.fields, self.event.term);
        Some(match name {
            "request_sent" | "request_received" | "request_answered" | "reply_received"
            | "call_failed" => self.message(name)?,
            "started" => Fact::Started {
                amnesiac: fields.flag("amnesiac")?,
                quarantine: fields.duration("quarantine")?,
                last: fields.entry("record"),
            },
            "stopped" => Fact::Stopped { cause: self.name("cause") },
            "role_changed" => Fact::RoleChanged {
                from: Role::of(fields.text("from")?)?,
                to: Role::of(self.event.role)?,
            },
            "term_advanced" => Fact::TermAdvanced { from: fields.number("from")? },
            "paused" => Fact::Paused { lag: fields.duration("duration")? },
            "alarmed" => Fact::Alarm { alarm: self.name("alarm")?, about: self.name("about") },
            "willingness_changed" | "contention_changed" => Fact::WillingnessChanged {
                willingness: self.name("willingness").or_else(|| self.name("contention"))?,
                why: self.name("why"),
            },
            "election_started" => Fact::ElectionStarted {
                attempt: fields.number("attempt")?,
                trigger: self.name("trigger")?,
                timeout: fields.get("waited").and_then(|waited| timeout(waited.fields()?)),
                previous: match fields.list("previous") {
                    [leader, term] => Some((self.names.get(leader.text()?), term.number()?)),
                    _ => None,
                },
                contact_age: self.since("last_contact"),
            },
            "election_ended" => Fact::ElectionEnded {
                outcome: self.name("outcome")?,
                trigger: self.name("trigger"),
                rounds: fields.number("rounds")?,
                lost_to: fields
                    .get("evidence")
                    .and_then(|evidence| Some(self.names.get(evidence.fields()?.text("lost_to")?))),
                retry_in: fields.duration("retry_in"),
            },
            "round_started" => Fact::RoundStarted {
                ballot: self.ballot(),
                round: fields.number("round")?,
                term: fields.number("asked_term")?,
                quorum: fields.number("quorum")?,
                voters: fields.number("voters")?,
                last: fields.entry("last"),
            },
            "round_ended" => Fact::RoundEnded {
                ballot: self.ballot(),
                round: fields.number("round")?,
                won: fields.flag("won").or_else(|| Some(fields.text("outcome")? == "won")),
                granted: fields.number("granted"),
                denied: fields.number("denied"),
                unanswered: Some(fields.list("unanswered").len() as u64),
            },
            "elected" => Fact::Elected { barrier: fields.duration("barrier")? },
            "established" => Fact::Established {
                time_to_election: fields.duration("time_to_election"),
                time_to_leadership: fields.duration("time_to_leadership"),
                leaderless: fields.duration("leaderless"),
            },
            "became_exclusive" => Fact::Exclusive { after: fields.duration("after")? },
            "guard_revoked" => Fact::GuardRevoked {
                cause: self.name("cause").unwrap_or_else(|| self.names.get("resigning")),
                work_running: fields.flag("work_running")?,
            },
            "leadership_ended" => Fact::LeadershipEnded {
                term,
                cause: self.name("cause")?,
                lasted: self.since("since")?,
                work_running: fields.flag("work_running")?,
                missing: self.names_of("missing", Some("voter")),
            },
            "resigned" => Fact::Resigned { term: fields.number("resigned_term")? },
            "leader_changed" => Fact::LeaderKnown { leader: self.name("leader")?, trace_id: None },
            "leader_lost" => Fact::LeaderLost {
                leader: self.name("leader")?,
                term: fields.number("leader_term")?,
                contact_age: self.since("last_contact")?,
                cause: self.name("cause")?,
            },
            "work_started" => Fact::WorkStarted,
            "work_ended" => Fact::WorkEnded { term: fields.number("work_term")? },
            "transfer_started" => {
                Fact::TransferStarted { to: self.name("to")?, cause: self.name("cause") }
            }
            "transfer_ended" => {
                Fact::TransferEnded { to: self.name("to")?, outcome: self.name("outcome")? }
            }
            "record_appended" => Fact::Appended {
                entry: fields.entry("id")?,
                parent: fields.entry("parent"),
                cause: self.name("cause")?,
            },
            "record_accepted" => Fact::Accepted {
                entry: fields.entry("id")?,
                parent: fields.entry("parent"),
                from: self.name("from")?,
            },
            "record_adopted" => {
                Fact::Adopted { entry: fields.entry("id")?, from: self.name("from")? }
            }
            "committed" => Fact::Committed { entry: fields.entry("id")? },
            "members_changed" => Fact::MembersChanged {
                voters: self.names_of("voters", None),
                non_voters: self.names_of("non_voters", None),
                entry: fields.entry("id"),
            },
            "persist_started" => Fact::PersistStarted {
                write: fields.number("write")?,
                causes: self.names_of("causes", Some("cause")),
            },
            "persist_stalled" => {
                Fact::PersistStalled { outstanding: fields.duration("outstanding")? }
            }
            "persist_ended" | "persist_failed" => Fact::PersistEnded {
                write: fields.number("write")?,
                took: fields.duration("took").unwrap_or_default(),
                error: self.name("error"),
            },
            _ => return None,
        })
    }

    /// Converts an event about a request or a reply.
    fn message(&mut self, name: &str) -> Option<Fact> {
        let fields = self.fields;
        let method = self.fields.text("kind")?;
        let ballot = match method {
            "pre_vote" => Some(Ballot::PreVote),
            "request_vote" => Some(Ballot::Vote),
            _ => None,
        };

        match (name, ballot) {
            ("request_sent", Some(ballot)) => Some(Fact::VoteRequested {
                ballot,
                voter: self.name("to")?,
                term: fields.number("asked_term")?,
                request: fields.number("id"),
            }),
            ("request_received", Some(_)) => {
                self.remember_candidate();
                None
            }
            ("request_answered", Some(ballot)) => self.vote_cast(ballot),
            ("reply_received", Some(ballot)) => self.vote_counted(ballot),
            ("request_answered", None) if method == "append_entries" => {
                let (accepted, reason) = self.verdict()?;
                let leader = self.name("to")?;
                Some(Fact::Acknowledged { leader, accepted, reason, last: fields.entry("durable") })
            }
            ("reply_received", None) if method == "append_entries" => {
                let (accepted, reason) = self.verdict()?;
                let follower = self.name("from")?;
                Some(Fact::AcknowledgementReceived { follower, accepted, reason })
            }
            ("call_failed", _) => {
                Some(Fact::CallFailed { to: self.name("to")?, ballot, error: self.call_error()? })
            }
            _ => None,
        }
    }

    /// Keeps the request's fields, which the event of the response does not repeat.
    fn remember_candidate(&mut self) {
        let fields = self.fields;
        let Some(call) = fields.number("call") else { return };
        let from = fields.get("from").and_then(Value::fields);
        let incarnation = from.and_then(|from| from.number("incarnation"));
        if self.process.pending.len() >= PENDING_VOTES_MAX {
            self.process.pending.pop_front();
        }
        self.process.pending.push_back(PendingVote {
            call,
            incarnation,
            last: fields.entry("last"),
        });
    }

    fn vote_cast(&mut self, ballot: Ballot) -> Option<Fact> {
        let fields = self.fields;
        let call = fields.number("call")?;
        let pending = self.process.pending.iter().position(|pending| pending.call == call);
        let pending = pending.and_then(|at| self.process.pending.remove(at));
        let (granted, reason) = self.verdict()?;
        let vote = self.event.voted_for.filter(|_| reason == "already_voted");
        Some(Fact::VoteCast {
            ballot,
            candidate: self.name("to")?,
            candidate_incarnation: pending.as_ref().and_then(|pending| pending.incarnation),
            term: fields.number("asked_term")?,
            granted,
            reason,
            remaining: fields.duration("remainder"),
            took: fields.duration("processing_time"),
            candidate_last: pending.and_then(|pending| pending.last),
            last: fields.entry("durable"),
            voted_for: vote.map(|vote| self.names.get(vote)),
        })
    }

    fn vote_counted(&mut self, ballot: Ballot) -> Option<Fact> {
        let fields = self.fields;
        let (granted, reason) = self.verdict()?;
        let is_in_time = fields.flag("late").map(|late| !late);
        Some(Fact::VoteCounted {
            ballot,
            voter: self.name("from")?,
            // A pre-vote echoes the term; a vote counts in the candidate's own.
            term: match ballot {
                Ballot::PreVote => fields.number("reply_term").filter(|_| granted),
                Ballot::Vote => Some(self.event.term),
            },
            granted,
            reason,
            counted: is_in_time.or_else(|| Some(fields.text("counted")? == "yes")),
            remaining: fields.duration("remainder"),
            peer_took: fields.duration("processing_time").or_else(|| fields.duration("worked")),
            request: fields.number("id"),
        })
    }

    fn name(&mut self, field: &str) -> Option<Name> {
        Some(self.names.get(self.fields.text(field)?))
    }

    /// Reads a list of strings, or the field `inner` of each object in a list.
    fn names_of(&mut self, field: &str, inner: Option<&str>) -> Box<[Name]> {
        let text = |item: &Value<'_>| match inner {
            Some(inner) => Some(self.names.get(item.fields()?.text(inner)?)),
            None => Some(self.names.get(item.text()?)),
        };
        self.fields.list(field).iter().filter_map(text).collect()
    }

    /// Returns the time from the timestamp in `field` to this event.
    fn since(&self, field: &str) -> Option<Duration> {
        Some(Duration::from_nanos(self.event.at.saturating_sub(self.fields.number(field)?)))
    }

    fn ballot(&self) -> Ballot {
        let is_pre_vote = self.fields.flag("pre_vote") == Some(true)
            || self.fields.text("ballot") == Some("pre_vote");
        if is_pre_vote { Ballot::PreVote } else { Ballot::Vote }
    }

    /// Returns whether the request was granted, and the reason code.
    fn verdict(&mut self) -> Option<(bool, Name)> {
        match self.fields.get("verdict")? {
            Value::Object(refused) => Some((false, self.names.get(refused.text("Refused")?))),
            _ => Some((true, self.names.get("ok"))),
        }
    }

    /// Returns the error under the code that spans use.
    fn call_error(&mut self) -> Option<Name> {
        let error = self.fields.get("error")?;
        let detailed = || error.fields()?.0.first().map(|(name, _)| &**name);
        let code = match error.text().or_else(detailed)? {
            "refused" => "connection_refused",
            "closed" => "connection_closed",
            "malformed" => "malformed_reply",
            other => other,
        };
        Some(self.names.get(code))
    }
}

fn timeout(waited: &Fields<'_>) -> Option<Timeout> {
    Some(Timeout {
        min: waited.duration("min")?,
        max: waited.duration("max")?,
        drawn: waited.duration("drawn")?,
        elapsed: waited.duration("elapsed")?,
    })
}
