//! Parses `inject FROM -> TO KIND key=value ...`, a simulator script's command to forge a request.

use super::tokens::Tokens;
use super::{Parsed, Parser};
use crate::raft::message::RequestBody;
use crate::raft::record::RecordId;
use crate::raft::types::{ClusterId, NodeId, Term};
use crate::sim::story::command::Inject;

impl Parser {
    /// Parses the words after `inject`. `FROM -> TO` is the link that carries the request, and
    /// `from=` overrides the name of its sender. `Inject` in `sim/story/command.rs` explains
    /// `last=` and `members=`.
    pub(super) fn inject(&self, tokens: &mut Tokens<'_>) -> Parsed<Inject> {
        const KINDS: &str = "heartbeat, prevote, vote, resign or timeout_now";
        let from = self.node(tokens)?;
        tokens.keyword("->")?;
        let edge = (from, self.node(tokens)?);
        let body = match tokens.word(KINDS)? {
            "heartbeat" => RequestBody::heartbeat(self.setting.timing.promise),
            "prevote" => RequestBody::PreVote { last: None },
            "vote" => RequestBody::RequestVote { last: None, transfer: None },
            "resign" => RequestBody::Resign,
            "timeout_now" => RequestBody::TimeoutNow,
            _ => return Err(tokens.reject_last(KINDS)),
        };
        let mut inject = Inject::new(edge, body, Term::default());
        while !tokens.is_at_end() {
            const KEYS: &str =
                "term=, last=TERM.INDEX, members=NAME,.., from=, cluster= or incarnation=";
            let (key, value) = tokens.pair(KEYS)?;
            set_field(&mut inject, key, value).ok_or_else(|| tokens.reject_last(KEYS))?;
        }
        Ok(inject)
    }
}

/// Applies one `key=value`. Returns `None` for an unknown key or an unparsable value.
fn set_field(inject: &mut Inject, key: &str, value: &str) -> Option<()> {
    let number = |text: &str| text.parse::<u64>().ok();
    match key {
        "term" => inject.term = Term(if value == "max" { u64::MAX } else { number(value)? }),
        "incarnation" => inject.incarnation = Some(number(value)?),
        "last" => {
            let (term, index) = value.split_once('.')?;
            inject.last = Some(RecordId { term: Term(number(term)?), index: number(index)? });
        }
        "members" => {
            inject.members = value.split(',').map(NodeId::new).collect::<Result<_, _>>().ok()?;
        }
        "from" => inject.from = Some(NodeId::new(value).ok()?.to_string()),
        "cluster" => inject.cluster = Some(ClusterId::new(value).ok()?.to_string()),
        _ => return None,
    }
    Some(())
}
