//! The adapter for `omnipaxos::OmniPaxos`, on its own `MemoryStorage`. On each tick, every member
//! sends a heartbeat request to every other.

use std::time::Duration;

use omnipaxos::messages::Message;
use omnipaxos::messages::ballot_leader_election::{BLEMessage, HeartbeatMsg};
use omnipaxos::storage::{Entry, NoSnapshot};
use omnipaxos::{ClusterConfig, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;

use super::{Core, Wire};
use crate::system::{Settings, TIMEOUT, random_phase};

pub struct OmniPaxos {
    node: omnipaxos::OmniPaxos<EmptyEntry, MemoryStorage<EmptyEntry>>,
    tick: Duration,
    next_tick: Duration,
}

#[derive(Debug, Clone)]
pub struct EmptyEntry;

impl Entry for EmptyEntry {
    type Snapshot = NoSnapshot;
}

impl Core for OmniPaxos {
    type Message = Message<EmptyEntry>;
    type Buffer = Vec<Message<EmptyEntry>>;
    const MESSAGES_PER_ROUND: u32 = 12;

    fn new(index: usize, members: usize, settings: Settings, wire: &mut Wire<Self>) -> Self {
        let defaults = ServerConfig { pid: index as u64 + 1, ..ServerConfig::default() };
        let (server, tick) = match settings {
            Settings::Defaults => (defaults, TIMEOUT),
            // A successor takes over three rounds after the leader's last reply.
            _ => (ServerConfig { buffer_size: 4, ..defaults }, TIMEOUT / 3),
        };

        let nodes = (1..=members as u64).collect();
        let cluster = ClusterConfig { configuration_id: 1, nodes, flexible_quorum: None };
        let node = cluster.build_for_server(server, MemoryStorage::default());
        let node = node.expect("a sound configuration");
        let mut node = OmniPaxos { node, tick, next_tick: tick + random_phase(tick) };
        node.flush(wire);
        node
    }

    fn interval(&self) -> Duration {
        self.tick
    }

    fn deadline(&self) -> Duration {
        self.next_tick
    }

    fn tick(&mut self, wire: &mut Wire<Self>) {
        self.next_tick += self.tick;
        self.node.tick();
        self.flush(wire);
    }

    fn receive(&mut self, message: Self::Message, wire: &mut Wire<Self>) {
        self.node.handle_incoming(message);
        self.flush(wire);
    }

    fn change_leader(nodes: &mut [Self], _: usize, to: usize, wire: &mut Wire<Self>) {
        nodes[to].node.try_become_leader();
        nodes[to].flush(wire);
    }

    fn leader_term(&self) -> Option<u64> {
        let accepts = self.node.get_current_leader() == Some((self.node.get_pid(), true));
        accepts.then(|| self.node.get_promise().n.into())
    }

    fn is_acknowledgement(message: &Self::Message) -> bool {
        matches!(message, Message::BLE(BLEMessage { msg: HeartbeatMsg::Reply(_), .. }))
    }
}

impl OmniPaxos {
    fn flush(&mut self, wire: &mut Wire<Self>) {
        self.node.take_outgoing_messages(&mut wire.buffer);
        for message in wire.buffer.drain(..) {
            wire.in_flight.push_back((wire.arrival, message.get_receiver() as usize - 1, message));
        }
    }
}
