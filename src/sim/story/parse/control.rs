//! Parses the command `set`, which gives a node an input that only a driver can give.

use std::time::Duration;

use super::Parsed;
use super::tokens::Tokens;
use crate::raft::node::Control;
use crate::raft::types::NodeId;

const EXPECTED: &str = "early_election, defer_stall, storage_blocked, avoid_succession, \
    abandon_commit, abandon_work, linger, limit_linger or successor";

/// Parses what follows `set NODE`. `node` parses a node's name.
pub(super) fn control(
    tokens: &mut Tokens<'_>,
    node: impl FnOnce(&mut Tokens<'_>) -> Parsed<NodeId>,
) -> Parsed<Control> {
    Ok(match tokens.word(EXPECTED)? {
        "early_election" => Control::EarlyElection(is_on(tokens)?),
        "defer_stall" => Control::DeferStallResignation(is_on(tokens)?),
        "storage_blocked" => Control::StorageBlocked(is_on(tokens)?),
        "avoid_succession" => Control::AvoidSuccession(is_on(tokens)?),
        "abandon_commit" => Control::AbandonCommit,
        "abandon_work" => Control::AbandonWork,
        "linger" => Control::Linger { signalled_ago: Duration::ZERO, limit: tokens.duration()? },
        "limit_linger" => Control::LimitLinger(tokens.duration()?),
        "successor" => Control::SuccessorAfterFailure(Some(node(tokens)?)),
        _ => return Err(tokens.reject_last(EXPECTED)),
    })
}

fn is_on(tokens: &mut Tokens<'_>) -> Parsed<bool> {
    match tokens.word("on or off")? {
        "on" => Ok(true),
        "off" => Ok(false),
        _ => Err(tokens.reject_last("on or off")),
    }
}
