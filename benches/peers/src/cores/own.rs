//! The adapter for `hustings::node::Node`, which always runs with its default settings.

use std::time::Duration;

use hustings::config::Config;
use hustings::event::CallId;
use hustings::message::Message;
use hustings::node::{Input, Node, Output};
use hustings::record::HardState;
use hustings::types::{ClusterId, DiskId, Incarnation, NodeId, Time, TraceContext};

use super::{Core, Wire};
use crate::system::{Settings, TIMEOUT};

pub struct Hustings(Node);

impl Core for Hustings {
    type Message = Message;
    type Buffer = Output;
    const MESSAGES_PER_ROUND: u32 = 4;

    fn new(index: usize, members: usize, _: Settings, wire: &mut Wire<Self>) -> Self {
        let name = |index| NodeId::new(format!("n{index}")).expect("a name");
        let cluster = ClusterId::new("bench").expect("a name");
        let config = Config::new(cluster, name(index), (0..members).map(name).collect());
        assert_eq!(config.timing.election_timeout_min, TIMEOUT, "T is the default");

        let mut state = HardState::new(DiskId(index as u128 + 1), config.timing.promise_max);
        state.incarnation = Incarnation(1);
        let node = Node::new(config, state, rand::random(), Time::ZERO, &mut wire.buffer);
        let mut node = Hustings(node);
        node.tick(wire);
        node
    }

    fn interval(&self) -> Duration {
        self.0.timing().heartbeat
    }

    fn deadline(&self) -> Duration {
        self.0.deadline().since(Time::ZERO)
    }

    fn tick(&mut self, wire: &mut Wire<Self>) {
        self.step(Input::Tick, wire);
    }

    fn receive(&mut self, message: Message, wire: &mut Wire<Self>) {
        let call = CallId(1);
        let context = TraceContext::NONE;
        let input = match message {
            Message::Request(request) => Input::Request { call, request, context, peer: None },
            Message::Reply(reply) => Input::Reply(reply),
        };
        self.step(input, wire);
    }

    fn change_leader(nodes: &mut [Self], from: usize, to: usize, wire: &mut Wire<Self>) {
        let to = nodes[to].0.config().node.clone();
        nodes[from].step(Input::Transfer(Some(to)), wire);
    }

    fn leader_term(&self) -> Option<u64> {
        (self.0.lease()?.committed_at < Time::NEVER).then(|| self.0.term().0)
    }

    fn is_acknowledgement(message: &Message) -> bool {
        matches!(message, Message::Reply(reply) if reply.verdict.is_granted())
    }
}

impl Hustings {
    fn step(&mut self, input: Input, wire: &mut Wire<Self>) {
        let now = Time::ZERO + wire.now;
        let out = &mut wire.buffer;
        self.0.step(now, input, out);
        while let Some(persist) = out.persist.take() {
            self.0.step(now, Input::Persisted(persist.write), out);
        }

        let index_of = |name: &NodeId| usize::from(name.as_str().as_bytes()[1] - b'0');
        for request in out.requests.drain(..) {
            let to = index_of(&request.to);
            wire.in_flight.push_back((wire.arrival, to, Message::Request(request)));
        }
        for (_, reply) in out.replies.drain(..) {
            let to = index_of(&reply.to.node);
            wire.in_flight.push_back((wire.arrival, to, Message::Reply(reply)));
        }
        out.clear();
    }
}
