//! Spans produced by real `Node` state machines in virtual time, so that the events and requests
//! come in the core's own order and not from a script.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use hustings::config::{Config, Timing};
use hustings::event::{CallId, Event, EventKind, Role};
use hustings::message::{CallError, ReplyBody, Request, RequestBody};
use hustings::node::{Input, Node, Output};
use hustings::record::HardState;
use hustings::telemetry::Spans;
use hustings::types::{ClusterId, DiskId, Incarnation, NodeId, Time, TraceContext};
use opentelemetry::Value;
use opentelemetry::trace::{SpanId, SpanKind, Status};

use super::stage::*;

const LINK_US: u64 = 120;
const DISK_US: u64 = 400;

/// A simulated cluster: the nodes, their exported spans and the deliveries in flight.
struct World {
    exported: Exported,
    members: BTreeMap<NodeId, Member>,
    /// The due time in microseconds and the id of each delivery, earliest first.
    queue: BinaryHeap<Reverse<(u64, u64)>>,
    deliveries: BTreeMap<u64, (NodeId, Delivery)>,
    now: u64,
    last_id: u64,
    emitted: Vec<Event>,
}

struct Member {
    node: Node,
    spans: Spans,
    calls: BTreeMap<CallId, Request>,
}

enum Delivery {
    Call(Request, TraceContext),
    Step(Input),
}

impl World {
    fn of(names: &[&str]) -> World {
        let mut world = World {
            exported: Exported::default(),
            members: BTreeMap::new(),
            queue: BinaryHeap::new(),
            deliveries: BTreeMap::new(),
            now: 1_000_000,
            last_id: 0,
            emitted: Vec::new(),
        };

        let names: Vec<NodeId> = names.iter().map(|name| node(name)).collect();
        for (at, name) in names.iter().enumerate() {
            let mut config =
                Config::new(ClusterId::new("planner").unwrap(), name.clone(), names.clone());
            config.timing = Timing::of(us(50_000));
            let mut state = HardState::new(DiskId(at as u128 + 1), config.timing.promise_max);
            state.incarnation = Incarnation(1);
            let spans = Spans::builder().provider(world.exported.provider()).anchor(anchor).build();
            let mut out = Output::default();
            let machine = Node::new(config, state, at as u64, world.time(), &mut out);
            world
                .members
                .insert(name.clone(), Member { node: machine, spans, calls: BTreeMap::new() });
            world.process_output(name, out);
        }
        world
    }

    fn time(&self) -> Time {
        Time::ZERO + us(self.now)
    }

    fn step_node(&mut self, name: &NodeId, input: Input) {
        let now = self.time();
        let Some(member) = self.members.get_mut(name) else { return };
        let mut out = Output::default();
        member.node.step(now, input, &mut out);
        self.process_output(name, out);
    }

    /// Processes a node's output in the same order as the driver.
    fn process_output(&mut self, name: &NodeId, out: Output) {
        if let Some(persist) = out.persist {
            self.schedule(DISK_US, name, Delivery::Step(Input::Persisted(persist.write)));
        }

        let member = self.members.get_mut(name).unwrap();
        let mut outgoing = Vec::new();
        for event in &out.events {
            member.spans.record(event);
        }

        for mut request in out.requests {
            let context = member.spans.request(&main_group(), request.id);
            if let RequestBody::AppendEntries { election, .. } = &mut request.body {
                *election = member.spans.election(&main_group());
            }
            outgoing.push((request.to.clone(), Delivery::Call(request, context)));
        }

        for (call, mut reply) in out.replies {
            if let ReplyBody::TimeoutNow { election } = &mut reply.body {
                *election = member.spans.election(&main_group());
            }
            if let Some(request) = member.calls.remove(&call) {
                outgoing.push((request.from.node.clone(), Delivery::Step(Input::Reply(reply))));
            }
        }
        for call in out.dropped {
            if let Some(request) = member.calls.remove(&call) {
                outgoing.push((request.from.node.clone(), failed(&request, CallError::Closed)));
            }
        }

        self.emitted.extend(out.events);
        for (to, delivery) in outgoing {
            self.schedule(LINK_US, &to, delivery);
        }
    }

    fn schedule(&mut self, after: u64, to: &NodeId, delivery: Delivery) {
        self.last_id += 1;
        self.queue.push(Reverse((self.now + after, self.last_id)));
        self.deliveries.insert(self.last_id, (to.clone(), delivery));
    }

    fn deliver(&mut self, to: &NodeId, delivery: Delivery) {
        match delivery {
            Delivery::Step(input) => self.step_node(to, input),
            Delivery::Call(request, context) => match self.members.get_mut(to) {
                Some(member) => {
                    let call = CallId(self.last_id + 1_000_000);
                    self.last_id += 1;
                    member.calls.insert(call, request.clone());
                    self.step_node(to, Input::Request { call, request, context, peer: None });
                }
                None => {
                    let caller = request.from.node.clone();
                    self.schedule(LINK_US, &caller, failed(&request, CallError::Refused));
                }
            },
        }
    }

    /// Advances virtual time until `condition` holds.
    fn run_until(&mut self, condition: impl Fn(&World) -> bool) {
        for _ in 0..200_000 {
            if condition(self) {
                return;
            }

            let due = self
                .members
                .iter()
                .map(|(name, m)| (m.node.deadline(), name.clone()))
                .min()
                .unwrap();
            let due_us = due.0.0.div_ceil(1_000);
            match self.queue.peek() {
                Some(Reverse((at, number))) if *at <= due_us => {
                    let (at, number) = (*at, *number);
                    self.queue.pop();
                    self.now = self.now.max(at);
                    let (to, delivery) = self.deliveries.remove(&number).unwrap();
                    self.deliver(&to, delivery);
                }
                _ => {
                    self.now = self.now.max(due_us);
                    self.step_node(&due.1, Input::Tick);
                }
            }
        }
        panic!("it never came to that");
    }

    fn run_for(&mut self, micros: u64) {
        let until = self.now + micros;
        self.run_until(|world| world.now >= until);
    }

    /// Returns the exclusive leader, if there is one.
    fn exclusive(&self) -> Option<NodeId> {
        let leads =
            |m: &&Member| m.node.lease().is_some_and(|lease| lease.is_exclusive(self.time()));
        self.members.values().find(leads).map(|m| m.node.config().node.clone())
    }

    /// Kills a node. Its peers see the connection close, and then a refused reconnect.
    fn kill(&mut self, name: &NodeId) {
        self.members.remove(name);
        for other in self.members.keys().cloned().collect::<Vec<_>>() {
            self.step_node(&other, Input::PeerClosed(name.clone()));
            self.schedule(
                LINK_US,
                &other,
                Delivery::Step(Input::PeerLost { peer: name.clone(), refused: true }),
            );
        }
    }

    /// Shuts down all nodes, which ends every open span.
    fn stop(&mut self) {
        for name in self.members.keys().cloned().collect::<Vec<_>>() {
            self.step_node(&name, Input::Shutdown);
        }
        self.run_until(|world| world.members.values().all(|m| m.node.role() == Role::Stopped));
        self.members.clear();
    }

    fn elections_won(&self) -> Vec<opentelemetry_sdk::trace::SpanData> {
        let mut won = self.exported.named("raft.election");
        won.retain(|span| text(span, "raft.election.outcome") == "won");
        won
    }

    /// Asserts that each event is the start of a span, the end of one, or a span event.
    fn assert_no_orphans(&self) {
        let mut seen: BTreeSet<(String, i64)> = BTreeSet::new();
        for span in self.exported.all() {
            let name = text(&span, "raft.node.id");
            let on_events = span.events.events.iter().flat_map(|event| &event.attributes);
            for attribute in span.attributes.iter().chain(on_events) {
                if let ("raft.event.sequence", Value::I64(sequence)) =
                    (attribute.key.as_str(), &attribute.value)
                {
                    seen.insert((name.clone(), *sequence));
                }
            }
        }

        for event in self.emitted.iter().filter(|event| !ends_a_span(&event.kind)) {
            let key = (event.who.node.to_string(), i64::try_from(event.sequence).unwrap());
            assert!(seen.contains(&key), "nothing tells of {event}");
        }
    }
}

/// Whether the event needs no sequence number in the trace: it ends a span, or starts a write,
/// which has no span unless something waits for it.
fn ends_a_span(kind: &EventKind) -> bool {
    matches!(
        kind,
        EventKind::ReplyReceived { .. }
            | EventKind::CallFailed { .. }
            | EventKind::RoundEnded { .. }
            | EventKind::ElectionEnded { .. }
            | EventKind::Established { .. }
            | EventKind::RequestAnswered { .. }
            | EventKind::PersistStarted { .. }
            | EventKind::PersistEnded { .. }
            | EventKind::TransferEnded { .. }
    )
}

fn failed(request: &Request, error: CallError) -> Delivery {
    Delivery::Step(Input::CallFailed { id: request.id, to: request.to.clone(), error })
}

#[test]
pub(crate) fn every_event_of_a_cold_start_is_in_a_span() {
    let mut world = World::of(&["a", "b", "c"]);

    world.run_until(|world| world.exclusive().is_some());
    world.run_for(300_000);
    world.stop();

    world.exported.assert_sound();
    world.assert_no_orphans();

    let won = world.elections_won();
    assert!(!won.is_empty());
    let tree = world.exported.tree(&won[0]);
    for name in
        ["raft.pre_vote.request", "raft.pre_vote.grant", "raft.vote.grant", "raft.establish"]
    {
        assert!(tree.contains(name), "{name} is missing:\n{tree}");
    }

    for span in world.exported.all().iter().filter(|span| span.span_kind == SpanKind::Server) {
        assert_ne!(span.parent_span_id, SpanId::INVALID, "{} has no caller: {span:#?}", span.name);
        assert_eq!(span.status, Status::Unset);
    }

    let gaps = world.exported.named("raft.leaderless");
    let nodes: BTreeSet<_> = gaps.iter().map(|gap| text(gap, "raft.node.id")).collect();
    assert_eq!(nodes.len(), 3, "every node was leaderless until then");
}

#[test]
pub(crate) fn the_election_after_a_kill_names_the_previous_leader() {
    let mut world = World::of(&["a", "b", "c"]);
    world.run_until(|world| world.exclusive().is_some());
    world.run_for(200_000);
    let killed = world.exclusive().unwrap();
    let first_election = world.elections_won().pop().unwrap();

    world.kill(&killed);
    world.run_until(|world| world.exclusive().is_some());
    world.run_for(500_000);
    world.stop();

    world.exported.assert_sound();
    world.assert_no_orphans();

    let second_election = &world.elections_won()[1];
    assert_eq!(text(second_election, "raft.leader.previous"), killed.as_str());
    assert_eq!(text(second_election, "raft.election.trigger"), "connection_lost");

    let round = &world.exported.below(second_election)[0];
    let relations = links(round);
    assert!(
        relations
            .contains(&("previous_election".to_owned(), first_election.span_context.span_id())),
        "{relations:?}"
    );

    let requests = world.exported.below(round);
    let to_killed = requests
        .iter()
        .find(|span| text(span, "raft.peer.id") == killed.as_str())
        .expect("the dead was asked");
    assert!(to_killed.name.ends_with(".request"));

    // The repeated calls to the dead member do not each start a trace.
    let stray = world.exported.named("raft.append_entries").into_iter();
    let stray: Vec<_> = stray.filter(|s| s.parent_span_id == SpanId::INVALID).collect();
    assert!(stray.len() <= 1, "{}", stray.len());
}

#[test]
pub(crate) fn a_transfer_links_to_the_election_that_it_caused() {
    let mut world = World::of(&["a", "b", "c"]);
    world.run_until(|world| world.exclusive().is_some());
    world.run_for(200_000);
    let first = world.exclusive().unwrap();
    world.step_node(&first, Input::WorkStarted);
    world.run_for(10_000);

    world.step_node(&first, Input::Transfer(None));
    world.run_for(10_000);
    world.step_node(&first, Input::WorkEnded);
    world.run_until(|world| world.exclusive().is_some_and(|leader| leader != first));
    world.run_for(200_000);
    world.stop();

    world.exported.assert_sound();
    world.assert_no_orphans();

    let transfer = &world.exported.named("raft.transfer")[0];
    assert_eq!(text(transfer, "raft.transfer.outcome"), "completed");
    let second_election = &world.elections_won()[1];
    assert_eq!(
        leads_to(transfer).last(),
        Some(&("elected_by".to_owned(), second_election.span_context.trace_id()))
    );

    let client_span = &world.exported.below(transfer)[0];
    assert_eq!(client_span.name, "raft.timeout_now");
    let server_span = &world.exported.below(client_span)[0];
    assert_eq!(server_span.span_kind, SpanKind::Server);
    let round = &world.exported.below(second_election)[0];
    assert!(
        links(round).contains(&("triggered_by".to_owned(), server_span.span_context.span_id()))
    );

    let leadership = &world.exported.named("raft.leadership")[0];
    assert_eq!(text(leadership, "raft.leadership.end"), "transferred");
}
