//! Attaches the driver's bookkeeping to a cluster of bare cores.

use hustings::internals::Watch;
use hustings::node::{Input, Node, Output};
use hustings::types::{Time, TraceContext};
use hustings_bare::Cluster;

/// A cluster of three with a leader, each member with its own `watch()`.
#[must_use]
pub fn three(watch: impl Fn() -> Watch) -> Cluster {
    Cluster::watched((0..3).map(|_| Attached(watch())))
}

#[derive(Debug)]
struct Attached(Watch);

impl hustings_bare::Watch for Attached {
    fn before(&mut self, now: Time, node: &Node, input: &Input) {
        self.0.before(now, node, input);
    }

    fn after(&mut self, now: Time, node: &Node, out: &Output, contexts: &mut Vec<TraceContext>) {
        self.0.after(now, node, out, contexts);
    }
}
