//! Keeps a group that a panic has ended in its member's status.
//!
//! The same code runs on the next leader, so a panic can end a group on every member within
//! milliseconds. The other groups go on, and so no probe fails.

use super::{Shared, StopReason};
use crate::host::error_text;
use crate::host::secrets::without_passwords;
use crate::observe::codes::Working;
use crate::observe::observer::STATUS_LEN_MAX;
use crate::observe::status::{Reader, Status};
use crate::raft::event::Role;
use crate::raft::types::{GroupId, Term};

/// The panic that has ended a group on this member.
#[derive(Debug)]
pub(super) struct Panicked {
    group: GroupId,
    term: Term,
    message: String,
}

impl Shared {
    /// Records and logs that a panic ends this group. Returns that as the reason to stop.
    pub(super) fn record_panic(&self, message: String) -> StopReason {
        let term = self.handle.view.borrow().term;
        let text = error_text::shortened(&without_passwords(&message), STATUS_LEN_MAX);
        let _ = self.panicked.set(Panicked { group: self.group.clone(), term, message: text });

        let group = self.group.clone();
        let node = self.handle.node.clone();
        crate::host::logging::log_and_wait(move || {
            tracing::error!(
                target: "hustings::election", %group, %node,
                "the work panicked: this member leaves the group until its process is restarted"
            );
        });
        StopReason::WorkFailed(message)
    }
}

impl Panicked {
    /// Returns the group's status, given that of any group of the same member.
    pub(super) fn status(&self, of_member: Status, reader: Reader) -> Status {
        let Panicked { group, term, message } = self;
        let message = reader.text(message);
        Status {
            group: group.clone(),
            role: Role::Stopped.into(),
            term: term.0,
            leader: None,
            leader_ms: None,
            election_trace_id: None,
            exclusive: None,
            advertised: None,
            heartbeat_ms: None,
            promise_ms: None,
            verdict: Some("degraded".to_owned()),
            ready: false,
            unready: Some(format!(
                "its work ended this group, which runs again only after a restart: {message}"
            )),
            working: Working::No.into(),
            work: None,
            jobs: Vec::new(),
            job_orders: Vec::new(),
            members: Vec::new(),
            conditions: Vec::new(),
            other_clusters: Vec::new(),
            elections: Vec::new(),
            ..of_member
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_trusted_reader_gets_the_message() {
        let of_member = json!({
            "version": "v", "cluster": "c", "group": "g", "node": "a", "role": "r", "term": 1,
            "health": "h", "ready": true, "working": "no", "members": [], "conditions": [],
            "elections": [],
        });
        let of_member: Status = serde_json::from_value(of_member).expect("a status");
        let group = of_member.group.clone();
        let panicked = Panicked { group, term: Term(1), message: "private".to_owned() };

        for (reader, is_shown) in [(Reader::Trusted, true), (Reader::OtherUser, false)] {
            let json = reader.to_json(&panicked.status(of_member.clone(), reader));
            assert_eq!(json.contains("private"), is_shown, "{json}");
        }
    }
}
