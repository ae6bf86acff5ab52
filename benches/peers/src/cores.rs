//! One network for all state machines without I/O: one thread, instant disks, virtual time.

mod omni_paxos;
mod own;
mod raft_rs;

use std::collections::VecDeque;
use std::hint::black_box;
use std::marker::PhantomData;
use std::time::Duration;

use crate::system::{
    Failover, LINK_DELAY, PATIENCE, Settings, System, TIMEOUT, bytes_of_replica, cpu_ns, phase,
};

pub use omni_paxos::OmniPaxos;
pub use own::Hustings;
pub use raft_rs::RaftRs;

/// One replica. Members are numbered from 0.
pub trait Core: Sized {
    type Message: Clone;
    /// What a driver of many replicas needs only once.
    type Buffer: Default;
    /// The messages in a round of heartbeats of three members.
    const ROUND: u32;

    fn new(at: usize, members: usize, settings: Settings, wire: &mut Wire<Self>) -> Self;
    /// The time between two heartbeats.
    fn interval(&self) -> Duration;
    fn deadline(&self) -> Duration;
    fn tick(&mut self, wire: &mut Wire<Self>);
    fn receive(&mut self, message: Self::Message, wire: &mut Wire<Self>);
    /// Gives the order that makes another member the leader.
    fn change_leader(nodes: &mut [Self], from: usize, to: usize, wire: &mut Wire<Self>);
    /// Its term, if it leads and is established.
    fn leads(&self) -> Option<u64>;
    fn is_acknowledgement(message: &Self::Message) -> bool;
}

/// The time, and the messages on their way.
pub struct Wire<C: Core> {
    now: Duration,
    /// When a message arrives that is sent now.
    arrival: Duration,
    flying: VecDeque<(Duration, usize, C::Message)>,
    buffer: C::Buffer,
}

/// A core on this network.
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
        while wire.flying.is_empty() {
            wire.now = nodes[leader].deadline();
            nodes[leader].tick(&mut wire);
        }
        let (_, follower, heartbeat) = wire.flying.drain(..).next().expect("a heartbeat");
        let step = |_| {
            nodes[follower].receive(black_box(&heartbeat).clone(), &mut wire);
            let (_, to, answer) = wire.flying.front().expect("an answer");
            assert!(*to == leader && C::is_acknowledgement(answer), "it is acknowledged");
            wire.flying.clear();
        };
        cpu_ns(|| (0..TIMES).for_each(step)) / f64::from(TIMES)
    }

    fn round_ns(&self, settings: Settings) -> f64 {
        const TIMES: u32 = 20_000;
        let (mut cluster, _) = Cluster::<C>::settled(settings);
        let before = cluster.leader();
        let round = |_| assert_eq!(cluster.round(), C::ROUND, "all are asked, and answer");
        let spent = cpu_ns(|| (0..TIMES).for_each(round));
        assert_eq!(cluster.leader(), before, "the leader stays");
        spent / f64::from(TIMES)
    }

    fn change_ns(&self, settings: Settings) -> f64 {
        const TIMES: u32 = 3000;
        let (mut cluster, mut leader) = Cluster::<C>::settled(settings);
        let change = |_| {
            let (next, term) = ((leader + 1) % 3, cluster.nodes[leader].leads());
            C::change_leader(&mut cluster.nodes, leader, next, &mut cluster.wire);
            cluster.settle();
            assert!(cluster.nodes[next].leads() > term, "the next one leads");
            assert!(cluster.nodes[leader].leads().is_none(), "the former one knows it");
            leader = next;
        };
        cpu_ns(|| (0..TIMES).for_each(change)) / f64::from(TIMES)
    }

    fn replica_bytes(&self, settings: Settings) -> f64 {
        bytes_of_replica(|| Cluster::<C>::settled(settings).0.nodes)
    }

    fn failover(&self, settings: Settings, members: usize) -> Failover {
        let mut cluster = Cluster::<C>::led(settings, members);
        let (leader, term) = cluster.leader().expect("a leader");
        let silent_since = cluster.wire.now;
        cluster.silent = Some(leader);
        let terms = cluster.elect() - term;
        Failover { took: cluster.wire.now - silent_since, terms }
    }
}

impl<C: Core> Cluster<C> {
    /// At a random moment of a leadership that has lasted.
    fn led(settings: Settings, members: usize) -> Cluster<C> {
        let (now, buffer) = (Duration::ZERO, C::Buffer::default());
        let mut wire = Wire { now, arrival: LINK_DELAY, flying: VecDeque::new(), buffer };
        let nodes = (0..members).map(|at| C::new(at, members, settings, &mut wire)).collect();
        let mut cluster = Cluster { nodes, wire, silent: None };
        cluster.elect();
        let until = cluster.wire.now + TIMEOUT * 10 + phase(cluster.nodes[0].interval());
        while cluster.step(until) {}
        cluster.wire.now = until;
        cluster
    }

    /// Three members between two rounds, and which of them leads.
    fn settled(settings: Settings) -> (Cluster<C>, usize) {
        let mut cluster = Cluster::led(settings, 3);
        cluster.settle();
        cluster.round();
        let (leader, _) = cluster.leader().expect("a leader");
        (cluster, leader)
    }

    fn running(&self) -> impl Iterator<Item = (usize, &C)> {
        self.nodes.iter().enumerate().filter(|(at, _)| self.silent != Some(*at))
    }

    fn leader(&self) -> Option<(usize, u64)> {
        self.running().find_map(|(at, node)| Some((at, node.leads()?)))
    }

    /// Goes on until somebody leads, and returns its term.
    fn elect(&mut self) -> u64 {
        loop {
            match self.leader() {
                Some((_, term)) => return term,
                None => assert!(self.step(PATIENCE), "somebody is elected"),
            }
        }
    }

    /// The next arrival or deadline, if there is one until then.
    fn step(&mut self, until: Duration) -> bool {
        let deadlines = self.running().map(|(at, node)| (node.deadline(), at));
        let (deadline, due) = deadlines.min().expect("a member");
        let wire = &mut self.wire;
        let arrival = wire.flying.front().map_or(Duration::MAX, |(arrival, ..)| *arrival);
        if arrival.min(deadline) > until {
            return false;
        }
        wire.now = wire.now.max(arrival.min(deadline));
        wire.arrival = wire.now + LINK_DELAY;
        if deadline < arrival {
            self.nodes[due].tick(wire);
        } else if let Some((_, to, message)) = wire.flying.pop_front()
            && self.silent != Some(to)
        {
            self.nodes[to].receive(message, wire);
        }
        true
    }

    /// An interval passes. Returns how many messages that took.
    fn round(&mut self) -> u32 {
        self.wire.now += self.nodes[0].interval();
        for node in &mut self.nodes {
            while node.deadline() <= self.wire.now {
                node.tick(&mut self.wire);
            }
        }
        self.settle()
    }

    /// Delivers messages while the time stands still, and returns how many.
    fn settle(&mut self) -> u32 {
        let mut delivered = 0;
        while let Some((_, to, message)) = self.wire.flying.pop_front() {
            self.nodes[to].receive(message, &mut self.wire);
            delivered += 1;
        }
        delivered
    }
}
