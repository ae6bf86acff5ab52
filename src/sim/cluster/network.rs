//! The simulated links between hosts, one for each direction.
//!
//! Hosts are indexes. A link that is `cut` or `stalled` drops all messages, but only a cut one also
//! fails attempts to connect.

use std::time::Duration;

use crate::raft::types::Time;
use crate::sim::options::LinkOptions;
use crate::sim::rng::Rng;

/// All links, and which outbound connections are open.
#[derive(Debug)]
pub(crate) struct Network {
    nodes: usize,
    links: Vec<LinkOptions>,
    connected: Vec<bool>,
    loss: Rng,
    delay: Rng,
    duplicate: Rng,
}

impl Network {
    pub(crate) fn new(seed: u64, nodes: usize, link: &LinkOptions) -> Network {
        Network {
            nodes,
            links: vec![link.clone(); nodes * nodes],
            connected: vec![false; nodes * nodes],
            loss: Rng::stream(seed, "loss"),
            delay: Rng::stream(seed, "delay"),
            duplicate: Rng::stream(seed, "duplicate"),
        }
    }

    pub(crate) fn link(&self, from: usize, to: usize) -> &LinkOptions {
        &self.links[from * self.nodes + to]
    }

    pub(crate) fn link_mut(&mut self, from: usize, to: usize) -> &mut LinkOptions {
        &mut self.links[from * self.nodes + to]
    }

    pub(crate) fn connected(&mut self, from: usize, to: usize) -> &mut bool {
        &mut self.connected[from * self.nodes + to]
    }

    /// Whether the link delivers messages in this direction.
    pub(crate) fn passes(&self, from: usize, to: usize) -> bool {
        let link = self.link(from, to);
        !link.cut && !link.stalled
    }

    /// Whether a connection can be made.
    pub(crate) fn is_open(&self, a: usize, b: usize) -> bool {
        !self.link(a, b).cut && !self.link(b, a).cut
    }

    /// The arrival times of a message sent now: none if it is lost, two if it is duplicated.
    pub(crate) fn arrivals(&mut self, now: Time, from: usize, to: usize) -> [Option<Time>; 2] {
        let link = &self.links[from * self.nodes + to];
        if link.cut || link.stalled || self.loss.chance(link.loss) {
            return [None, None];
        }
        // With the probability `tail`, a message is held for up to `tail_max` beyond its delay.
        let mut arrival = || {
            let held = if self.delay.chance(link.tail) { link.tail_max } else { Duration::ZERO };
            now + self.delay.between(link.delay) + self.delay.between((Duration::ZERO, held))
        };
        let first = arrival();
        let second = self.duplicate.chance(link.duplicate).then(arrival);
        [Some(first), second]
    }
}
