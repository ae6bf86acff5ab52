//! Two processes on copies of one disk, each with a supervisor that starts it again: nobody takes
//! the one for the other.
//!
//! Three members that reach each other, in virtual time. A fourth process began as a copy of the
//! first one's disk. Both are killed now and then, so that their incarnations are the higher one in
//! turn, or the same. What nobody can promise is left out: both may win the same term, each with
//! its own vote (PROPERTIES D4).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hustings::config::Config;
use hustings::event::{CallId, Role};
use hustings::message::{Reply, Request};
use hustings::node::{Input, Node, Output};
use hustings::record::{HardState, Member, Record};
use hustings::types::{ClusterId, DiskId, NodeId, Term, Time, TraceContext};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::support::bench::node;

const MS: Duration = Duration::from_millis(1);
/// The members, and the twin of the first.
const PLACES: [&str; 4] = ["a", "b", "c", "a"];

/// A scheduled event, which applies only to the process that it was meant for.
enum Happening {
    Asked {
        from: (usize, u64),
        request: Request,
    },
    Answered {
        start_id: u64,
        reply: Reply,
    },
    Written {
        start_id: u64,
        write: hustings::event::WriteId,
        state: HardState,
    },
    Killed,
    Started,
    /// The leader hands over to the member with the twin.
    HandsOver,
}

struct Place {
    config: Config,
    disk: HardState,
    process: Option<Node>,
    start_id: u64,
    /// The caller of each unanswered call.
    calls: BTreeMap<CallId, (usize, u64)>,
}

struct World {
    now: Time,
    places: Vec<Place>,
    agenda: BTreeMap<(Time, u64), (usize, Happening)>,
    planned: u64,
    chance: StdRng,
    /// Whether a member's address of `a` leads to the twin.
    misled: [bool; 4],
    /// The number of times that both twins were exclusive in one term.
    races: u32,
    elections: u32,
}

impl World {
    fn new(seed: u64) -> World {
        let names: Vec<NodeId> = PLACES[..3].iter().map(|name| node(name)).collect();
        let disk = |at: usize| DiskId(if at == 3 { 1 } else { at as u128 + 1 });
        let members = (0..3)
            .map(|at| Member { node: names[at].clone(), disk: disk(at), voter: true })
            .collect();
        let record = Arc::new(Record::first(members));
        let mut chance = StdRng::seed_from_u64(seed);
        let place = |at: usize| {
            let config = Config::new(
                ClusterId::new("twins").expect("a name"),
                node(PLACES[at]),
                names.clone(),
            );
            let mut disk = HardState::new(disk(at), config.timing.promise_max);
            (disk.votes_above, disk.cluster_hash, disk.record) =
                (Some(Term(0)), record.cluster_hash(), Some(record.clone()));
            Place { config, disk, process: None, start_id: 0, calls: BTreeMap::new() }
        };
        let places = (0..4).map(place).collect();
        let misled = [false, chance.random(), chance.random(), false];
        let (now, agenda) = (Time(1_000_000_000), BTreeMap::new());
        let mut world =
            World { now, places, agenda, planned: 0, chance, misled, races: 0, elections: 0 };
        (0..4).for_each(|at| world.plan(MS, at, Happening::Started));
        world.plan(MS * 500, 0, Happening::HandsOver);
        world
    }

    fn plan(&mut self, wait: Duration, at: usize, what: Happening) {
        self.planned += 1;
        self.agenda.insert((self.now + wait, self.planned), (at, what));
    }

    fn hop(&mut self) -> Duration {
        Duration::from_micros(self.chance.random_range(100..2_000))
    }

    fn run(&mut self, length: Duration) {
        let end = self.now + length;
        while self.now < end {
            let deadline =
                |(at, place): (usize, &Place)| Some((place.process.as_ref()?.deadline(), at));
            let tick = self.places.iter().enumerate().filter_map(deadline).min();
            let next = self.agenda.first_key_value().map(|((at, _), _)| *at).unwrap_or(Time::NEVER);
            match tick {
                Some((due, at)) if due <= next => {
                    self.now = self.now.max(due);
                    self.step(at, Input::Tick);
                }
                _ => {
                    let Some(((when, _), (at, what))) = self.agenda.pop_first() else { return };
                    self.now = self.now.max(when);
                    self.happen(at, what);
                }
            }
        }
    }

    fn happen(&mut self, at: usize, what: Happening) {
        let place = &mut self.places[at];
        let current = place.start_id;
        match what {
            Happening::Asked { from, request } => {
                let call = CallId(self.planned);
                self.planned += 1;
                let peer = Some(request.from.node.clone());
                self.places[at].calls.insert(call, from);
                self.step(at, Input::Request { call, request, context: TraceContext::NONE, peer });
            }
            Happening::Answered { start_id, reply } if start_id == current => {
                self.step(at, Input::Reply(reply));
            }
            Happening::Written { start_id, write, state } if start_id == current => {
                place.disk = state;
                self.step(at, Input::Persisted(write));
            }
            Happening::Answered { .. } | Happening::Written { .. } => {}
            Happening::HandsOver => {
                self.step(1, Input::Transfer(Some(node("a"))));
                self.step(2, Input::Transfer(Some(node("a"))));
                let wait = MS * self.chance.random_range(50..800);
                self.plan(wait, 0, Happening::HandsOver);
            }
            Happening::Killed => self.end(at),
            Happening::Started if place.process.is_none() => self.start(at),
            Happening::Started => {}
        }
    }

    fn start(&mut self, at: usize) {
        let place = &mut self.places[at];
        place.disk.incarnation.0 += 1;
        place.start_id += 1;
        let mut out = Output::default();
        let seed = self.chance.random();
        place.process =
            Some(Node::new(place.config.clone(), place.disk.clone(), seed, self.now, &mut out));
        self.carry_out(at, out);
        // One of the two that share a disk is killed before long.
        if PLACES[at] == "a" {
            let wait = MS * self.chance.random_range(200..3_000);
            self.plan(wait, at, Happening::Killed);
        }
    }

    /// Its supervisor starts it again.
    fn end(&mut self, at: usize) {
        let place = &mut self.places[at];
        (place.process, place.start_id) = (None, place.start_id + 1);
        place.calls.clear();
        let wait = MS * self.chance.random_range(1..300);
        self.plan(wait, at, Happening::Started);
    }

    fn step(&mut self, at: usize, input: Input) {
        let Some(process) = &mut self.places[at].process else { return };
        let before = process.role();
        let mut out = Output::default();
        process.step(self.now, input, &mut out);
        let after = process.role();
        self.elections += u32::from(before != Role::Leader && after == Role::Leader);
        self.carry_out(at, out);
        self.judge();
        if after == Role::Stopped {
            self.end(at);
        }
    }

    fn carry_out(&mut self, at: usize, out: Output) {
        let start_id = self.places[at].start_id;
        if let Some(persist) = out.persist {
            self.plan(
                MS / 5,
                at,
                Happening::Written { start_id, write: persist.write, state: persist.state },
            );
        }
        for request in out.requests {
            let to = PLACES.iter().position(|name| *name == request.to.as_str()).expect("a member");
            let to = if to == 0 && self.misled[at] { 3 } else { to };
            let hop = self.hop();
            self.plan(hop, to, Happening::Asked { from: (at, start_id), request });
        }
        for (call, reply) in out.replies {
            if let Some((to, start_id)) = self.places[at].calls.remove(&call) {
                let hop = self.hop();
                self.plan(hop, to, Happening::Answered { start_id, reply });
            }
        }
    }

    /// E1: at most one is exclusive.
    fn judge(&mut self) {
        let exclusive = |place: &&Place| {
            let lease = place.process.as_ref().and_then(Node::lease);
            lease.is_some_and(|lease| lease.is_exclusive(self.now))
        };
        let terms: Vec<Term> = self
            .places
            .iter()
            .filter(exclusive)
            .filter_map(|place| Some(place.process.as_ref()?.term()))
            .collect();
        if terms.len() < 2 {
            return;
        }
        assert!(
            terms.iter().all(|term| *term == terms[0]),
            "E1: exclusive in {terms:?} at {}",
            self.now
        );
        self.races += 1;
    }
}

/// D1, E1: what was promised or voted for the one is nothing for the other.
#[test]
fn clones_of_a_disk_share_no_votes_or_promises() {
    let (mut elections, mut races) = (0, 0);
    for seed in 0..60 {
        let mut world = World::new(seed);
        world.run(MS * 20_000);
        assert!(world.elections > 0, "seed {seed}: nobody was ever elected");
        elections += world.elections;
        races += world.races;
    }
    assert!(elections > 200, "{elections} elections, {races} steps in which both led one term");
}
