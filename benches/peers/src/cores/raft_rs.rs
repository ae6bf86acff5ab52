//! The adapter for `raft::RawNode`, on its own `MemStorage` and without logging.

use std::time::Duration;

use raft::prelude::{Config, HardState, Message, MessageType, RawNode};
use raft::{StateRole, storage::MemStorage};

use super::{Core, Wire};
use crate::system::{Settings, TIMEOUT, random_phase};

pub struct RaftRs {
    node: RawNode<MemStorage>,
    settings: Settings,
    stored: HardState,
    tick: Duration,
    next_tick: Duration,
}

impl Core for RaftRs {
    type Message = Message;
    type Buffer = ();
    const MESSAGES_PER_ROUND: u32 = 4;

    fn new(index: usize, members: usize, settings: Settings, _: &mut Wire<Self>) -> Self {
        let defaults = Config::new(index as u64 + 1);
        let config = match settings {
            Settings::Defaults => defaults,
            Settings::Cheapest => Config {
                heartbeat_tick: 1,
                election_tick: 3,
                max_inflight_msgs: 4,
                skip_bcast_commit: true,
                ..defaults
            },
            // Stagger the members' timeouts by more than one tick plus one link delay.
            Settings::Quickest => Config {
                heartbeat_tick: 50,
                election_tick: 150,
                min_election_tick: 150 + 3 * index,
                max_election_tick: 151 + 3 * index,
                ..defaults
            },
        };

        let storage = MemStorage::new_with_conf_state((1..=members as u64, []));
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&config, storage, &logger).expect("a sound configuration");
        let tick = TIMEOUT / config.election_tick as u32;
        RaftRs { node, settings, stored: HardState::default(), tick, next_tick: random_phase(tick) }
    }

    fn interval(&self) -> Duration {
        self.tick * self.node.raft.heartbeat_timeout() as u32
    }

    fn deadline(&self) -> Duration {
        self.next_tick
    }

    fn tick(&mut self, wire: &mut Wire<Self>) {
        self.next_tick += self.tick;
        if self.node.tick() {
            self.flush(wire);
        }
    }

    fn receive(&mut self, message: Message, wire: &mut Wire<Self>) {
        self.node.step(message).expect("a member's message");
        self.flush(wire);
    }

    fn change_leader(nodes: &mut [Self], _: usize, to: usize, wire: &mut Wire<Self>) {
        nodes[to].node.campaign().expect("it may campaign");
        nodes[to].flush(wire);
    }

    fn leader_term(&self) -> Option<u64> {
        let raft = &self.node.raft;
        (raft.state == StateRole::Leader && raft.commit_to_current_term()).then_some(raft.term)
    }

    fn is_acknowledgement(message: &Message) -> bool {
        message.msg_type == MessageType::MsgHeartbeatResponse
    }
}

impl RaftRs {
    fn flush(&mut self, wire: &mut Wire<Self>) {
        // `Ready` costs more than the heartbeat itself, so bypass it when there is nothing to
        // store.
        if self.settings == Settings::Cheapest && self.is_stored() {
            return send(self.node.raft.msgs.drain(..), wire);
        }
        if !self.node.has_ready() {
            return;
        }

        let mut ready = self.node.ready();
        send(ready.take_messages(), wire);
        if !ready.entries().is_empty() {
            self.node.store().wl().append(ready.entries()).expect("no gap");
        }
        if let Some(state) = ready.hs() {
            self.stored = state.clone();
        }
        send(ready.take_persisted_messages(), wire);

        let mut rest = self.node.advance(ready);
        self.stored.commit = rest.commit_index().unwrap_or(self.stored.commit);
        send(rest.take_messages(), wire);
        self.node.advance_apply();
    }

    fn is_stored(&self) -> bool {
        let raft = &self.node.raft;
        let stored = &self.stored;
        (raft.term, raft.vote, raft.raft_log.committed) == (stored.term, stored.vote, stored.commit)
            && raft.raft_log.unstable_entries().is_empty()
    }
}

fn send(messages: impl IntoIterator<Item = Message>, wire: &mut Wire<RaftRs>) {
    for message in messages {
        wire.in_flight.push_back((wire.arrival, message.to as usize - 1, message));
    }
}
