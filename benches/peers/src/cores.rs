//! A simulated network for the sans-I/O state machines: one thread, instant disks, virtual time.

mod omni_paxos;
mod own;
mod raft_rs;

use std::collections::VecDeque;
use std::hint::black_box;
use std::marker::PhantomData;
use std::time::Duration;

use crate::system::{
    ELECTION_LIMIT, Failover, LINK_DELAY, Settings, System, TIMEOUT, bytes_per_replica, cpu_ns,
    random_phase,
};

pub use omni_paxos::OmniPaxos;
pub use own::Hustings;
pub use raft_rs::RaftRs;

/// One replica. Members are numbered from 0.
pub trait Core: Sized {
    type Message: Clone;
    /// An output buffer that all replicas share, so it does not count towards a replica's memory.
    type Buffer: Default;
    /// The messages in a round of heartbeats of three members.
    const MESSAGES_PER_ROUND: u32;

    fn new(index: usize, members: usize, settings: Settings, wire: &mut Wire<Self>) -> Self;
    /// The time between two heartbeats.
    fn interval(&self) -> Duration;
    fn deadline(&self) -> Duration;
    fn tick(&mut self, wire: &mut Wire<Self>);
    fn receive(&mut self, message: Self::Message, wire: &mut Wire<Self>);
    /// Requests that leadership move from `from` to `to`.
    fn change_leader(nodes: &mut [Self], from: usize, to: usize, wire: &mut Wire<Self>);
    /// Returns the term, if this replica is an established leader.
    fn leader_term(&self) -> Option<u64>;
    fn is_acknowledgement(message: &Self::Message) -> bool;
}

/// The virtual clock and the message queue.
pub struct Wire<C: Core> {
    now: Duration,
    /// The arrival time of a message that is sent now.
    arrival: Duration,
    /// Each message, after its arrival time and its recipient.
    in_flight: VecDeque<(Duration, usize, C::Message)>,
    buffer: C::Buffer,
}

/// Implements [`System`] for a [`Core`], by running it on this network.
pub struct Bare<C>(PhantomData<C>);

struct Cluster<C: Core> {
    nodes: Vec<C>,
    wire: Wire<C>,
    silent: Option<usize>,
}

impl<C> Bare<C> {
    pub const NEW: Bare<C> = Bare(PhantomData);
}

impl<C: Core> System for Bare<C> {
    fn heartbeat_ns(&self, settings: Settings) -> f64 {
        const TIMES: u32 = 100_000;
        let (Cluster { mut nodes, mut wire, .. }, leader) = Cluster::<C>::settled(settings);
        while wire.in_flight.is_empty() {
            wire.now = nodes[leader].deadline();
            nodes[leader].tick(&mut wire);
        }
        let (_, follower, heartbeat) = wire.in_flight.drain(..).next().expect("a heartbeat");

        let step = |_| {
            nodes[follower].receive(black_box(&heartbeat).clone(), &mut wire);
            let (_, to, answer) = wire.in_flight.front().expect("an answer");
            assert!(*to == leader && C::is_acknowledgement(answer), "it is acknowledged");
            wire.in_flight.clear();
        };
        cpu_ns(|| (0..TIMES).for_each(step)) / f64::from(TIMES)
    }

    fn round_ns(&self, settings: Settings) -> f64 {
        const TIMES: u32 = 20_000;
        let (mut cluster, _) = Cluster::<C>::settled(settings);
        let before = cluster.leader();

        let round =
            |_| assert_eq!(cluster.round(), C::MESSAGES_PER_ROUND, "all are asked, and answer");
        let spent = cpu_ns(|| (0..TIMES).for_each(round));
        assert_eq!(cluster.leader(), before, "the leader stays");
        spent / f64::from(TIMES)
    }

    fn change_ns(&self, settings: Settings) -> f64 {
        const TIMES: u32 = 3000;
        let (mut cluster, mut leader) = Cluster::<C>::settled(settings);

        let change = |_| {
            let next = (leader + 1) % 3;
            let term = cluster.nodes[leader].leader_term();
            C::change_leader(&mut cluster.nodes, leader, next, &mut cluster.wire);
            cluster.deliver_all();
            assert!(cluster.nodes[next].leader_term() > term, "the next one leads");
            assert!(cluster.nodes[leader].leader_term().is_none(), "the former one knows it");
            leader = next;
        };
        cpu_ns(|| (0..TIMES).for_each(change)) / f64::from(TIMES)
    }

    fn replica_bytes(&self, settings: Settings) -> f64 {
        bytes_per_replica(|| Cluster::<C>::settled(settings).0.nodes)
    }

    fn failover(&self, settings: Settings, members: usize) -> Failover {
        let mut cluster = Cluster::<C>::with_stable_leader(settings, members);
        let (leader, term) = cluster.leader().expect("a leader");

        let silent_since = cluster.wire.now;
        cluster.silent = Some(leader);
        let terms = cluster.elect() - term;
        Failover { took: cluster.wire.now - silent_since, terms }
    }
}

impl<C: Core> Cluster<C> {
    /// Elects a leader, and runs for ten timeouts plus a random part of a heartbeat interval.
    fn with_stable_leader(settings: Settings, members: usize) -> Cluster<C> {
        let now = Duration::ZERO;
        let buffer = C::Buffer::default();
        let mut wire = Wire { now, arrival: LINK_DELAY, in_flight: VecDeque::new(), buffer };
        let nodes = (0..members).map(|index| C::new(index, members, settings, &mut wire)).collect();
        let mut cluster = Cluster { nodes, wire, silent: None };
        cluster.elect();

        let until = cluster.wire.now + TIMEOUT * 10 + random_phase(cluster.nodes[0].interval());
        while cluster.step(until) {}
        cluster.wire.now = until;
        cluster
    }

    /// Returns three members with no message in flight, and the leader's index.
    fn settled(settings: Settings) -> (Cluster<C>, usize) {
        let mut cluster = Cluster::with_stable_leader(settings, 3);
        cluster.deliver_all();
        cluster.round();
        let (leader, _) = cluster.leader().expect("a leader");
        (cluster, leader)
    }

    fn running(&self) -> impl Iterator<Item = (usize, &C)> {
        self.nodes.iter().enumerate().filter(|(index, _)| self.silent != Some(*index))
    }

    fn leader(&self) -> Option<(usize, u64)> {
        self.running().find_map(|(index, node)| Some((index, node.leader_term()?)))
    }

    /// Runs until there is a leader, and returns its term.
    fn elect(&mut self) -> u64 {
        loop {
            match self.leader() {
                Some((_, term)) => return term,
                None => assert!(self.step(ELECTION_LIMIT), "somebody is elected"),
            }
        }
    }

    /// Processes the next arrival or deadline. Returns false if there is none by `until`.
    fn step(&mut self, until: Duration) -> bool {
        let deadlines = self.running().map(|(index, node)| (node.deadline(), index));
        let (deadline, due) = deadlines.min().expect("a member");
        let wire = &mut self.wire;
        let arrival = wire.in_flight.front().map_or(Duration::MAX, |(arrival, ..)| *arrival);
        if arrival.min(deadline) > until {
            return false;
        }

        wire.now = wire.now.max(arrival.min(deadline));
        wire.arrival = wire.now + LINK_DELAY;
        if deadline < arrival {
            self.nodes[due].tick(wire);
        } else if let Some((_, to, message)) = wire.in_flight.pop_front()
            && self.silent != Some(to)
        {
            self.nodes[to].receive(message, wire);
        }
        true
    }

    /// Advances by one heartbeat interval, and returns the number of messages delivered.
    fn round(&mut self) -> u32 {
        self.wire.now += self.nodes[0].interval();
        for node in &mut self.nodes {
            while node.deadline() <= self.wire.now {
                node.tick(&mut self.wire);
            }
        }
        self.deliver_all()
    }

    /// Delivers all messages without advancing the clock, and returns their number.
    fn deliver_all(&mut self) -> u32 {
        let mut delivered = 0;
        while let Some((_, to, message)) = self.wire.in_flight.pop_front() {
            self.nodes[to].receive(message, &mut self.wire);
            delivered += 1;
        }
        delivered
    }
}
