//! A cluster of `Node` state machines on one thread, with virtual time and no I/O. Writes and
//! messages complete at once, so a benchmark measures only the election core.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::time::Duration;

use hustings::config::Config;
use hustings::event::{CallId, EventKind, Role};
use hustings::message::{Message, Reply, Request, RequestBody};
use hustings::node::{Input, Node, Output};
use hustings::record::HardState;
use hustings::types::{ClusterId, DiskId, Incarnation, NodeId, Time, TraceContext};

/// Hooks around each step of a member, like those through which the driver records telemetry.
pub trait Watch: Debug {
    /// Before a step.
    fn before(&mut self, now: Time, node: &Node, input: &Input);
    /// After a step. Pushes a trace context to `contexts` for each request in `out`, in order.
    fn after(&mut self, now: Time, node: &Node, out: &Output, contexts: &mut Vec<TraceContext>);
}

/// The members and their message queue. After a warm-up, the harness itself allocates nothing.
#[derive(Debug)]
pub struct Cluster {
    now: Time,
    names: Vec<NodeId>,
    nodes: Vec<Node>,
    /// The member that gets no ticks and no messages.
    down: Option<usize>,
    calls: u64,
    /// The number of leaders that have been established so far.
    established: u64,
    in_flight: VecDeque<(NodeId, Message, TraceContext)>,
    out: Output,
    /// One for each member, or empty.
    watches: Vec<Box<dyn Watch>>,
    contexts: Vec<TraceContext>,
}

impl Cluster {
    /// A fresh cluster of `members` that has elected its first leader.
    #[must_use]
    pub fn with_leader(members: usize) -> Cluster {
        Cluster::elected(members, Vec::new())
    }

    /// Like [`Cluster::with_leader`], with one member for each of `watches`.
    #[must_use]
    pub fn watched<W: Watch + 'static>(watches: impl IntoIterator<Item = W>) -> Cluster {
        let watches: Vec<_> =
            watches.into_iter().map(|watch| Box::new(watch) as Box<dyn Watch>).collect();
        Cluster::elected(watches.len(), watches)
    }

    fn elected(members: usize, watches: Vec<Box<dyn Watch>>) -> Cluster {
        let names: Vec<NodeId> =
            (0..members).map(|index| NodeId::new(format!("n{index}")).expect("a name")).collect();
        let mut cluster = Cluster {
            now: Time(1_000_000_000),
            names: names.clone(),
            nodes: Vec::new(),
            down: None,
            calls: 0,
            established: 0,
            in_flight: VecDeque::new(),
            out: Output::default(),
            watches,
            contexts: Vec::new(),
        };

        for (index, name) in names.iter().enumerate() {
            let config =
                Config::new(ClusterId::new("bench").expect("a name"), name.clone(), names.clone());
            let mut state = HardState::new(DiskId(index as u128 + 1), config.timing.promise_max);
            state.incarnation = Incarnation(1);
            let node = Node::new(config, state, index as u64, cluster.now, &mut cluster.out);
            cluster.nodes.push(node);
            cluster.handle_output(index);
        }

        cluster.deliver_all();
        cluster.elect();
        cluster
    }

    /// Silences the leader, and runs until the others have elected a successor.
    pub fn replace_leader(&mut self) {
        self.down = self.leader();
        self.elect();
    }

    /// Changes the leader's heartbeat interval, and runs until all members have adopted it.
    pub fn change_pace(&mut self, heartbeat: Duration) {
        let leader = self.leader().expect("a leader");
        self.step(leader, Input::Pace(heartbeat));
        self.deliver_all();
        let follows = |node: &Node| node.timing().heartbeat == heartbeat;
        assert!(self.nodes.iter().all(follows), "the pace has changed");
    }

    /// Runs one round: the leader sends heartbeats, and receives each follower's reply.
    pub fn heartbeat_round(&mut self) {
        let leader = self.leader().expect("a leader");
        self.now = self.now + self.nodes[leader].timing().heartbeat;
        self.step(leader, Input::Heartbeat);
        self.deliver_all();
    }

    /// Returns the time, a heartbeat and the follower that it is for, to measure that step alone.
    #[must_use]
    pub fn heartbeat(&mut self) -> (Time, Request, &mut Node) {
        let leader = self.leader().expect("a leader");
        self.step(leader, Input::Heartbeat);
        let (heartbeat, _) = self.take_heartbeat();
        let follower = self.index_of(&heartbeat.to);
        (self.now, heartbeat, &mut self.nodes[follower])
    }

    /// Returns a closure that delivers the same heartbeat to a follower, including its hooks.
    pub fn heartbeat_replayer(&mut self) -> impl FnMut() + '_ {
        // Skip the first round of the leadership, which is always traced.
        (0..3).for_each(|_| self.heartbeat_round());

        let leader = self.leader().expect("a leader");
        self.step(leader, Input::Heartbeat);
        let (heartbeat, context) = self.take_heartbeat();
        let follower = self.index_of(&heartbeat.to);

        move || {
            let call = CallId(1);
            let request = heartbeat.clone();
            self.step(follower, Input::Request { call, request, context, peer: None });
            assert!(self.in_flight.pop_back().is_some(), "it is answered");
        }
    }

    /// Returns the time, a heartbeat's reply and the leader, to measure that step alone.
    #[must_use]
    pub fn acknowledgement(&mut self) -> (Time, Reply, &mut Node) {
        // Warm up until the leader is exclusive and its history of rounds is full.
        (0..20).for_each(|_| self.heartbeat_round());

        let (now, request, follower) = self.heartbeat();
        let call = CallId(1);
        let context = TraceContext::NONE;
        let mut out = Output::default();
        follower.step(now, Input::Request { call, request, context, peer: None }, &mut out);
        let (_, reply) = out.replies.pop().expect("an answer");
        assert!(reply.verdict.is_granted(), "it is acknowledged");
        (now, reply, self.idle_leader().1)
    }

    fn take_heartbeat(&mut self) -> (Request, TraceContext) {
        let heartbeat = self.in_flight.drain(..).find_map(|(_, message, context)| match message {
            Message::Request(request)
                if matches!(request.body, RequestBody::AppendEntries { .. }) =>
            {
                Some((request, context))
            }
            _ => None,
        });
        heartbeat.expect("a heartbeat")
    }

    /// Returns the time and the leader. No deadline is due, so a tick has nothing to do.
    #[must_use]
    pub fn idle_leader(&mut self) -> (Time, &mut Node) {
        let leader = self.leader().expect("a leader");
        (self.now, &mut self.nodes[leader])
    }

    fn leader(&self) -> Option<usize> {
        let leads =
            |index: &usize| self.down != Some(*index) && self.nodes[*index].role() == Role::Leader;
        (0..self.nodes.len()).find(leads)
    }

    /// Advances from deadline to deadline until a new leader is established.
    fn elect(&mut self) {
        let before = self.established;
        while self.established == before {
            let up = (0..self.nodes.len()).filter(|index| self.down != Some(*index));
            let next = up.min_by_key(|index| self.nodes[*index].deadline()).expect("a member");
            self.now = self.now.max(self.nodes[next].deadline());
            self.step(next, Input::Tick);
            self.deliver_all();
        }
    }

    fn deliver_all(&mut self) {
        while let Some((to, message, context)) = self.in_flight.pop_front() {
            let to = self.index_of(&to);
            if self.down == Some(to) {
                continue;
            }
            let input = match message {
                Message::Request(request) => {
                    self.calls += 1;
                    Input::Request { call: CallId(self.calls), request, context, peer: None }
                }
                Message::Reply(reply) => Input::Reply(reply),
            };
            self.step(to, input);
        }
    }

    fn step(&mut self, index: usize, input: Input) {
        if let Some(watch) = self.watches.get_mut(index) {
            watch.before(self.now, &self.nodes[index], &input);
        }
        self.nodes[index].step(self.now, input, &mut self.out);
        self.handle_output(index);
    }

    /// Completes a member's writes, calls its hook, and queues its messages.
    fn handle_output(&mut self, index: usize) {
        while let Some(persist) = self.out.persist.take() {
            self.nodes[index].step(self.now, Input::Persisted(persist.write), &mut self.out);
        }

        let established = |kind: &EventKind| matches!(kind, EventKind::Established { .. });
        self.established +=
            self.out.events.iter().filter(|event| established(&event.kind)).count() as u64;

        self.contexts.clear();
        if let Some(watch) = self.watches.get_mut(index) {
            watch.after(self.now, &self.nodes[index], &self.out, &mut self.contexts);
        }

        let contexts = self.contexts.iter().copied().chain(std::iter::repeat(TraceContext::NONE));
        let requests = self.out.requests.drain(..).zip(contexts);
        let requests = requests
            .map(|(request, context)| (request.to.clone(), Message::Request(request), context));
        self.in_flight.extend(requests);

        let replies = self
            .out
            .replies
            .drain(..)
            .map(|(_, reply)| (reply.to.node.clone(), Message::Reply(reply)));
        self.in_flight.extend(replies.map(|(to, reply)| (to, reply, TraceContext::NONE)));
        self.out.clear();
    }

    fn index_of(&self, name: &NodeId) -> usize {
        self.names.iter().position(|known| known == name).expect("a member")
    }
}
