//! Attaches the driver's telemetry hooks to an in-memory cluster of state machines.

use hustings::internal::Watch;
use hustings::node::{Input, Node, Output};
use hustings::types::{Time, TraceContext};
use hustings_bare::Cluster;

/// Returns three members with a leader. `watch` creates each member's hooks.
#[must_use]
pub(crate) fn watched_cluster(watch: impl Fn() -> Watch) -> Cluster {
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
