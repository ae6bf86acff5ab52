//! Messages whose answers nobody awaits: copies of old ones, and those that strangers make up.

use std::sync::Arc;

use super::transport::Traffic;
use crate::message::{Identity, Request};
use crate::sim::rng::Rng;
use crate::types::{ClusterHash, ClusterId, NodeId, Term};

/// A message for that node, and who is known to have sent it.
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

/// What somebody sends who has read a message and is no member: not in the name of one, which only
/// TLS would tell apart, unless it is refused for another reason.
fn forge(copy: Request, to: &NodeId, rng: &mut Rng) -> Request {
    let mut from: Identity = (*copy.from).clone();
    let mut term = copy.term;
    match rng.below(4) {
        0 => from.cluster = ClusterId::new("other").unwrap_or(from.cluster),
        1 => term = Term(term.0.saturating_add(1 << 40)),
        // A member with other timing is heard: that is how it changes by rolling restart.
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
