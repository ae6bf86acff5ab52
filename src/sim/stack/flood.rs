//! Generates the requests of a *flood*, a simulated burst of replayed or forged requests.

use std::sync::Arc;

use super::transport::Traffic;
use crate::raft::message::{Identity, Request};
use crate::raft::types::{ClusterHash, ClusterId, NodeId, Term};
use crate::sim::rng::Rng;

/// Returns a request for `to`, made from a random recent one (`traffic.copies`). If `strangers`, it
/// is forged and unauthenticated. Otherwise it is replayed with its authenticated sender. `None` if
/// nothing was captured, or the request to replay was for another node.
pub(super) fn message(
    traffic: &Traffic,
    to: &NodeId,
    strangers: bool,
    rng: &mut Rng,
) -> Option<(Request, Option<NodeId>)> {
    let copy = traffic.copies.get(rng.index(traffic.copies.len()))?.clone();
    if strangers {
        return Some((forge(copy, to, rng), None));
    }
    let sender = copy.from.node.clone();
    (copy.to == *to).then_some((copy, Some(sender)))
}

/// Forges a request from a captured one, as a non-member could. It keeps a member's name only if it
/// is invalid for another reason, because only TLS could detect impersonation.
fn forge(copy: Request, to: &NodeId, rng: &mut Rng) -> Request {
    let mut from: Identity = (*copy.from).clone();
    let mut term = copy.term;
    match rng.below(4) {
        0 => from.cluster = ClusterId::new("other").unwrap_or(from.cluster),
        // A jump beyond `TERM_JUMP_MAX` in `raft/node/admission.rs`.
        1 => term = Term(term.0.saturating_add(1 << 40)),
        // A member with another timing is accepted, for rolling restarts, so change the name too.
        2 => {
            let drawn = 1 + u32::try_from(rng.below(8)).unwrap_or(0);
            from.timing ^= drawn;
            from.node = stranger(drawn.into()).unwrap_or(from.node);
        }
        _ => {
            from.node = stranger(rng.below(30)).unwrap_or(from.node);
            if rng.chance(0.3) {
                from.cluster_hash = ClusterHash(1 + rng.below(1000));
            }
        }
    }
    Request { from: Arc::new(from), to: to.clone(), term, ..copy }
}

fn stranger(number: u64) -> Option<NodeId> {
    NodeId::new(format!("stranger-{number}")).ok()
}
