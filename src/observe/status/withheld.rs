//! Withholds the error texts of a status from the other users of a host. An error can quote a
//! customer's data, or a secret that masking has missed.
//!
//! **Invariant:** a text is withheld unless `PUBLIC` lists its field, so a new field cannot leak.
//! A notice takes its place. Every reader thus parses the answer, sees that there is an error, and
//! shows how to get its text.

use serde_json::Value;

use super::Status;
use crate::observe::conditions::{Condition, PeerCause};
use crate::observe::observer::explain::{Answered, ElectionSummary, Perspective};
use crate::raft::message::CallError;

const NOTICE: &str = "text withheld; ask as the member's user, or with sudo";

/// The fields that every user may read, under the path of their object. They hold names, codes,
/// times and this library's own sentences.
const PUBLIC: &[(&str, &[&str])] = &[
    ("", &["version", "cluster", "group", "groups", "node", "role", "leader", "advertised"]),
    ("", &["election_trace_id", "health", "verdict", "working", "other_clusters"]),
    (".work", &["state", "application"]),
    (".work.last_failure", &["kind", "job"]),
    (".work.command.last_exit", &["kind"]),
    (".requests", &["state", "gap_cause"]),
    (".jobs", &["name", "schedule", "due", "outcome", "gave_up", "next_due", "reason"]),
    (".jobs", &["running_since", "retry_at", "waits_for", "waits_until"]),
    (".jobs.last_success", &["due", "at"]),
    (".jobs.lost", &["first", "due", "reason"]),
    (".jobs.paused", &["at", "by"]),
    (".jobs.ordered", &["due", "outcome", "running_since", "retry_at"]),
    (".job_orders", &["id", "job", "action", "by", "at", "due", "result"]),
    (".waiting_move", &["kind"]),
    (".waiting_move.awaits", &["name"]),
    (".telemetry", &["state"]),
    (".members", &["node", "address", "role", "connection", "disk", "willingness"]),
    (".members", &["undeclared_jobs"]),
    (".members.fault", &["kind"]),
    (".conditions", &["kind", "advice", "severity", "jobs", "peers"]),
    (".conditions", &["blocked_jobs", "cause", "in_progress", "until"]),
    (".elections", &["candidate"]),
    // These sentences quote errors, so each is composed of parts that a `Reader` has passed.
    ("", &["unready"]),
    (".conditions", &["message"]),
    (".elections", &["told"]),
];

/// The recipient of a status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reader {
    /// The application itself, or a caller who may also read the journal.
    Trusted,
    /// Another user of the host.
    OtherUser,
}

impl Reader {
    /// Serializes a status that was composed for this reader.
    pub(crate) fn to_json(self, status: &Status) -> String {
        if self == Reader::Trusted {
            return status.to_json();
        }

        // Serializing strings and numbers cannot fail.
        let mut json = serde_json::to_value(status).unwrap_or_default();
        withhold(&mut json, "");
        json.to_string()
    }

    /// Returns an error's text, or the notice.
    pub(crate) fn text(self, text: &str) -> &str {
        if self == Reader::Trusted || text.is_empty() { text } else { NOTICE }
    }

    /// Leaves another user the condition's own words, and the kind of each peer's fault.
    pub(crate) fn condition(self, mut condition: Condition) -> Condition {
        condition.detail = self.text(&condition.detail).to_owned();
        for peer in &mut condition.peers {
            if let PeerCause::Tls(text)
            | PeerCause::Unreachable(text)
            | PeerCause::Malformed(text) = &mut peer.cause
            {
                *text = self.text(text).to_owned();
            }
        }
        condition
    }

    /// Describes an election, unless that would give another user the text of a transport's error.
    pub(crate) fn election(self, election: &ElectionSummary) -> String {
        let told = election.to_string();
        if quotes_error(election) { self.text(&told).to_owned() } else { told }
    }
}

fn quotes_error(election: &ElectionSummary) -> bool {
    let Perspective::Candidate(campaign) = &election.perspective else { return false };
    let of_rounds = campaign.rounds.iter().flat_map(|round| &round.requests);
    let of_leader = campaign.establishing.iter().flat_map(|phase| &phase.requests);

    of_rounds.chain(of_leader).any(|request| match &request.answer {
        Answered::Failed { error, .. } => {
            !matches!(error, CallError::Timeout | CallError::Refused | CallError::Closed)
        }
        Answered::Open | Answered::Reply { .. } => false,
    })
}

/// Replaces the texts in `value`, except in the public fields of the objects at `path`.
fn withhold(value: &mut Value, path: &str) {
    match value {
        Value::String(text) => *text = Reader::OtherUser.text(text).to_owned(),
        Value::Array(items) => items.iter_mut().for_each(|item| withhold(item, path)),
        Value::Object(fields) => {
            for (name, field) in fields.iter_mut().filter(|(name, _)| !is_public(path, name)) {
                withhold(field, &format!("{path}.{name}"));
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn is_public(path: &str, name: &str) -> bool {
    PUBLIC.iter().any(|(object, names)| *object == path && names.contains(&name))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;
    use crate::observe::conditions::{ConditionKind, PeerState, Severity};
    use crate::observe::observer::explain::{Campaign, Establishing, Question};
    use crate::raft::event::Trigger;
    use crate::raft::message::RequestId;
    use crate::raft::types::{NodeId, Term, Time};

    /// A status with every text field. Those that can hold an error have the text `error`.
    fn complete(error: &str) -> Status {
        let failure = json!({"kind": "k", "message": error, "term": 1, "ago_ms": 1});
        let work = json!({
            "state": "s", "failures": 1, "last_failure": failure, "application": "a",
            "command": {"running": true, "exits": 1, "last_exit": failure},
            // A job may have the name of a public field.
            "requests": {"admitted": 1, "open": 0, "panicked": 1, "last_panic": error, "check_error": error},
            "jobs": {"state": {"error": error}, "bill": {"error": error}},
        });
        let job = json!({
            "name": "n", "declared": true, "schedule": "s", "due": "d", "attempt": 1,
            "outcome": "o", "error": error, "failures": 1, "gave_up": "g", "missed": 0,
            "next_due": "n", "reason": "r", "running_since": "r", "retry_at": "r",
            "waits_for": "w", "waits_until": "w",
            "last_success": {"due": "d", "at": "a"},
            "lost": [{"first": "f", "due": "d", "count": 1, "reason": "r", "error": error}],
            "paused": {"at": "a", "by": "b"},
            "ordered": {
                "due": "d", "attempt": 1, "outcome": "o", "running_since": "r", "error": error,
                "retry_at": "r",
            },
        });
        let member = json!({
            "node": "a", "address": "a", "voter": true, "role": "r", "connection": "c",
            "connection_error": error, "disk": "d", "willingness": "w", "says": error,
            "fault": {"kind": "k", "detail": error}, "undeclared_jobs": "u",
        });

        let status = json!({
            "version": "v", "cluster": "c", "group": "g", "groups": ["g"], "node": "a", "role": "r",
            "term": 1, "leader": "a", "election_trace_id": "e", "advertised": "a", "health": "h",
            "verdict": "v", "ready": false, "unready": "u", "working": "w", "other_clusters": ["o"],
            "journal_error": error, "work": work, "jobs": [job], "members": [member],
            "requests": {
                "term": 1, "state": "s", "gap_cause": "g", "error": error, "gap_began_ago_ms": 1,
            },
            "job_orders": [{
                "id": "i", "job": "j", "action": "a", "by": "b", "at": "a", "due": "d",
                "result": "r", "error": error,
            }],
            "waiting_move": {"kind": "k", "for_ms": 1, "awaits": [{"name": "n", "stop_within_ms": 1}]},
            "telemetry": {"state": "s", "message": error},
            "conditions": [{
                "kind": "k", "for_ms": 1, "message": "m", "advice": "a", "severity": "s",
                "jobs": ["j"], "peers": ["b"], "blocked_jobs": ["j"], "cause": "c", "in_progress": ["j"],
                "until": "u",
            }],
            "elections": [{"candidate": "a", "term": 1, "ago_ms": 1, "told": "t"}],
        });
        serde_json::from_value(status).expect("a status")
    }

    #[test]
    fn another_user_gets_all_but_the_errors_and_a_trusted_reader_gets_all() {
        let status = complete("private");
        for (reader, error) in [(Reader::OtherUser, NOTICE), (Reader::Trusted, "private")] {
            let read: Status = serde_json::from_str(&reader.to_json(&status)).expect("a status");
            assert_eq!(read, complete(error));
        }
    }

    #[test]
    fn a_condition_keeps_only_its_own_words_for_another_user() {
        let causes = [PeerCause::Tls, PeerCause::Unreachable, PeerCause::Malformed];
        let peer = |cause| PeerState { node: "b".parse().expect("a name"), address: None, cause };
        let condition = Condition {
            kind: ConditionKind::NoQuorum,
            since: Time(0),
            peers: causes.map(|cause| peer(cause("private".to_owned()))).to_vec(),
            detail: "private".to_owned(),
            severity: Severity::Page,
            blocks_rollout: true,
            jobs: Vec::new(),
            blocked_jobs: Vec::new(),
            until: None,
            in_progress: Vec::new(),
            cause: None,
            links: Vec::new(),
        };
        assert_eq!(Reader::Trusted.condition(condition.clone()), condition);

        let message = Reader::OtherUser.condition(condition.clone()).to_string();
        assert!(
            message.starts_with(condition.words()) && !message.contains("private"),
            "{message}"
        );
    }

    #[test]
    fn an_election_is_withheld_only_if_it_quotes_an_error() {
        let unreachable = CallError::Unreachable("private".to_owned());
        for (error, is_withheld) in [(unreachable, true), (CallError::Refused, false)] {
            let election = election_with(error);
            let told = election.to_string();
            assert_eq!(Reader::Trusted.election(&election), told);
            assert_eq!(
                Reader::OtherUser.election(&election),
                if is_withheld { NOTICE } else { &told }
            );
        }
    }

    fn election_with(error: CallError) -> ElectionSummary {
        let node: NodeId = "a".parse().expect("a name");
        let answer = Answered::Failed { error, after: Duration::ZERO };
        let request = Question { id: RequestId(1), to: node.clone(), sent: Time(0), answer };
        let establishing = Establishing {
            elected: Time(0),
            barrier: Duration::ZERO,
            own_record: None,
            requests: vec![request],
            established: None,
            leaderless: None,
            exclusive: None,
        };

        let campaign = Campaign {
            attempt: 1,
            trigger: Trigger::ElectionTimeout,
            waited: None,
            previous: None,
            last_contact: None,
            rounds: Vec::new(),
            rounds_left_out: 0,
            establishing: Some(establishing),
            summary: None,
            outcome: None,
            retry_in: None,
            leader: None,
            leadership_ended: None,
        };
        ElectionSummary {
            node: node.clone(),
            group: "main".parse().expect("a name"),
            candidate: node,
            term: Term(1),
            started: Time(0),
            perspective: Perspective::Candidate(Box::new(campaign)),
        }
    }

    #[test]
    fn a_new_field_is_withheld() {
        let with = |text| json!({"new": [text], "jobs": [{"name": "a", "new": {"name": text}}]});
        let mut status = with("private");

        withhold(&mut status, "");
        assert_eq!(status, with(NOTICE));
    }
}
