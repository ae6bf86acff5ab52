//! Observable instruments, whose callbacks read each node's gauges when metrics are exported.

mod conditions;
mod jobs;
mod requests;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{AsyncInstrument, Meter};

use super::cardinality::has_room_for_zeros;
use super::stopwatch::Stopwatch;
use crate::host::clock;
use crate::host::sync::{Arc, Mutex};
use crate::observe::conditions::ConditionKind;
use crate::observe::gauges::{DriverGauges, Gauges};
use crate::observe::work_state::WorkState;
use crate::raft::event::Role;
use crate::raft::message::Identity;
use crate::raft::types::Time;
use crate::telemetry::keys;
use crate::telemetry::registry::entry;

/// Counts of one group's dropped telemetry, for `raft.telemetry.dropped`.
#[derive(Debug, Default)]
pub(in crate::telemetry) struct Drops {
    pub(in crate::telemetry) elections: AtomicU64,
    pub(in crate::telemetry) spans: AtomicU64,
    pub(in crate::telemetry) events: AtomicU64,
    /// Spans that were recorded and could not be exported.
    #[cfg_attr(not(feature = "otlp"), allow(dead_code))]
    pub(in crate::telemetry) exports: AtomicU64,
}

impl Drops {
    pub(in crate::telemetry) fn count(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

/// The state of one node that the callbacks read.
#[derive(Debug, Clone)]
pub(super) struct WatchedNode {
    pub(super) gauges: Arc<Gauges>,
    pub(super) drops: Arc<Drops>,
    pub(super) leaderless: Arc<Stopwatch>,
    pub(super) conditions: Arc<conditions::ExportedConditions>,
    /// The work states that have been exported as current.
    pub(super) work_states: Arc<Mutex<BTreeSet<&'static str>>>,
}

/// The nodes that one meter provider reports on. Each callback holds a clone.
#[derive(Debug, Clone, Default)]
pub(super) struct Nodes {
    list: Arc<Mutex<Vec<Entry>>>,
}

#[derive(Debug)]
struct Entry {
    node: WatchedNode,
    attributes: Vec<KeyValue>,
    /// The node was dropped, and has been exported as stopped.
    is_retired: bool,
}

pub(super) fn group_attributes(who: &Identity) -> Vec<KeyValue> {
    let group = keys::text("raft.group.id", who.group.as_str());
    [driver_attributes(who), vec![group]].concat()
}

/// The attributes of measurements that all groups of a driver share.
fn driver_attributes(who: &Identity) -> Vec<KeyValue> {
    let cluster = keys::text("raft.cluster.id", who.cluster.as_str());
    vec![cluster, keys::node("raft.node.id", &who.node)]
}

impl Nodes {
    /// Adds the node, and replaces an earlier incarnation of it.
    pub(super) fn watch(&self, node: WatchedNode) {
        let attributes = group_attributes(node.gauges.who());
        let mut list = self.list.lock();
        list.retain(|entry| entry.attributes != attributes);
        list.push(Entry { node, attributes, is_retired: false });
    }

    /// Whether a provider has kept a callback.
    pub(super) fn has_readers(&self) -> bool {
        Arc::strong_count(&self.list) > 1
    }

    /// Marks dropped nodes as stopped, and removes them one export later. Backends keep showing the
    /// last exported value.
    fn retire_dropped(&self) {
        let mut list = self.list.lock();
        list.retain(|entry| !entry.is_retired);

        // A node was dropped if only this list still holds its gauges.
        for entry in list.iter_mut().filter(|entry| Arc::strong_count(&entry.node.gauges) == 1) {
            entry.node.gauges.set_state(Role::Stopped, entry.node.gauges.term());
            entry.node.gauges.set_leadership(None, None);
            entry.is_retired = true;
        }
    }

    fn each_node(&self, visit: Visit<'_, WatchedNode>) {
        for entry in self.list.lock().iter() {
            visit(&entry.node, &entry.attributes);
        }
    }

    /// Visits each driver once, however many groups it has.
    fn each_driver(&self, visit: Visit<'_, DriverGauges>) {
        let mut seen = BTreeSet::new();
        for entry in self.list.lock().iter() {
            let driver = entry.node.gauges.driver_gauges();
            if seen.insert(Arc::as_ptr(driver)) {
                visit(driver, &driver_attributes(entry.node.gauges.who()));
            }
        }
    }
}

/// Takes a source of measurements, and its attributes.
type Visit<'a, S> = &'a dyn Fn(&S, &[KeyValue]);

/// Registers instruments that read each source of type `S`: each node, or each driver.
struct Registrar<'a, S = WatchedNode> {
    meter: &'a Meter,
    nodes: &'a Nodes,
    each: fn(&Nodes, Visit<'_, S>),
}

impl<S: 'static> Registrar<'_, S> {
    fn gauge(&self, name: &str, read: impl Fn(&S, &mut Report<'_, f64>) + Send + Sync + 'static) {
        let entry = entry(name);
        let gauge = self.meter.f64_observable_gauge(entry.name).with_unit(entry.unit);
        gauge.with_description(entry.meaning).with_callback(self.reader(read)).build();
    }

    fn counter(&self, name: &str, read: impl Fn(&S, &mut Report<'_, u64>) + Send + Sync + 'static) {
        let entry = entry(name);
        let counter = self.meter.u64_observable_counter(entry.name).with_unit(entry.unit);
        counter.with_description(entry.meaning).with_callback(self.reader(read)).build();
    }

    fn seconds_counter(
        &self,
        name: &str,
        read: impl Fn(&S, &mut Report<'_, f64>) + Send + Sync + 'static,
    ) {
        let entry = entry(name);
        let counter = self.meter.f64_observable_counter(entry.name).with_unit(entry.unit);
        counter.with_description(entry.meaning).with_callback(self.reader(read)).build();
    }

    /// Returns a callback that calls `read` for each source.
    fn reader<T>(
        &self,
        read: impl Fn(&S, &mut Report<'_, T>) + Send + Sync + 'static,
    ) -> impl Fn(&dyn AsyncInstrument<T>) + Send + Sync + 'static {
        let (nodes, each) = (self.nodes.clone(), self.each);
        move |instrument| {
            each(&nodes, &|source, attributes| {
                read(source, &mut Report { instrument, attributes });
            });
        }
    }
}

/// An instrument, with the attributes of the node that is being read.
struct Report<'a, T> {
    instrument: &'a dyn AsyncInstrument<T>,
    attributes: &'a [KeyValue],
}

impl<T> Report<'_, T> {
    fn put(&mut self, value: T) {
        self.instrument.observe(value, self.attributes);
    }

    fn put_with(&mut self, value: T, more: &[KeyValue]) {
        self.instrument.observe(value, &[self.attributes, more].concat());
    }
}

impl Report<'_, f64> {
    fn put_seconds(&mut self, duration: Duration) {
        self.put(duration.as_secs_f64());
    }

    /// Reports the time since `since`, or zero for `None`.
    fn put_age(&mut self, since: Option<Time>) {
        self.put_seconds(since.map_or(Duration::ZERO, |since| clock::now().since(since)));
    }
}

pub(super) fn observe(meter: &Meter, nodes: &Nodes) {
    let register = &Registrar { meter, nodes, each: Nodes::each_node };
    observe_state(register);
    observe_heartbeats(register);
    observe_contact(register);
    observe_leadership(register);
    observe_work(register);
    conditions::observe(register);
    jobs::observe(register);
    requests::observe(register);
    observe_losses(register);
    observe_driver(&Registrar { meter, nodes, each: Nodes::each_driver });
}

/// Registers the role and the term. Must come first, because its callback retires dropped nodes.
fn observe_state(register: &Registrar<'_>) {
    let Registrar { meter, nodes, .. } = *register;
    let status = entry("raft.node.status");
    let gone = nodes.clone();
    let read = register.reader(|node, status| {
        let now = node.gauges.role();
        for role in
            [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader, Role::Stopped]
        {
            status.put_with(i64::from(role == now), &[keys::code("raft.role", role.code())]);
        }
    });
    meter
        .i64_observable_up_down_counter(status.name)
        .with_unit(status.unit)
        .with_description(status.meaning)
        .with_callback(move |instrument| {
            gone.retire_dropped();
            read(instrument);
        })
        .build();

    let term = entry("raft.node.term");
    meter
        .u64_observable_gauge(term.name)
        .with_unit(term.unit)
        .with_description(term.meaning)
        .with_callback(register.reader(|node, term| term.put(node.gauges.term().0)))
        .build();
}

fn observe_heartbeats(register: &Registrar<'_>) {
    register.counter("raft.heartbeats", |WatchedNode { gauges, .. }, heartbeats| {
        heartbeats.put_with(gauges.heartbeats_sent(), &[direction("transmit")]);
        heartbeats.put_with(gauges.heartbeats_received(), &[direction("receive")]);

        let has_zeros = has_room_for_zeros(gauges);
        for (code, count) in gauges.heartbeats_failed().filter(|(_, count)| has_zeros || *count > 0)
        {
            let failed = [direction("transmit"), keys::code(keys::ERROR_TYPE, code)];
            heartbeats.put_with(count, &failed);
        }
    });
    register.counter("raft.heartbeat.gaps", |node, gaps| {
        for (peer, known) in node.gauges.peers().known() {
            gaps.put_with(known.gaps(), &[keys::node("raft.peer.id", &peer)]);
        }
    });
}

fn observe_contact(register: &Registrar<'_>) {
    register.gauge("raft.leader.contact.age", |node, age| {
        if let Some(since) = node.gauges.leader_contact_age(clock::now()) {
            age.put_seconds(since);
        }
    });

    register.gauge("raft.peer.contact.age", |node, age| {
        for (peer, known) in node.gauges.peers().known() {
            let since = known.heard().map_or(Duration::ZERO, |at| clock::now().since(at));
            age.put_with(since.as_secs_f64(), &[keys::node("raft.peer.id", &peer)]);
        }
    });

    register.gauge("raft.peer.clock.offset", |node, offset| {
        for (peer, known) in node.gauges.peers().known() {
            offset.put_with(known.clock_offset(), &[keys::node("raft.peer.id", &peer)]);
        }
    });

    register.gauge("raft.members.voting", |node, members| {
        members.put(f64::from(node.gauges.voters(clock::now()).0));
    });
    register.gauge("raft.members.in_contact", |node, members| {
        members.put(f64::from(node.gauges.voters(clock::now()).1));
    });
    register.gauge("raft.members.can_vote", |node, members| {
        members.put(f64::from(node.gauges.able_voters(clock::now())));
    });

    register.gauge("raft.quorum.contact.age", |node, age| {
        age.put_age(node.gauges.quorum_contact());
    });
}

fn observe_leadership(register: &Registrar<'_>) {
    register.gauge("raft.lease.remaining", |node, remaining| {
        let end = node.gauges.lease_end().unwrap_or(Time::ZERO);
        remaining.put_seconds(end.since(clock::now()));
    });
    register.gauge("raft.leader.idle", |node, idle| {
        let leads = node.gauges.role() == Role::Leader;
        idle.put_age(node.gauges.idle_since().filter(|_| leads));
    });
}

fn observe_work(register: &Registrar<'_>) {
    for (name, kind) in [
        ("raft.work.absent", ConditionKind::WorkAbsent),
        ("raft.command.failing", ConditionKind::CommandFailing),
    ] {
        register.gauge(name, move |node, holds| {
            let is_stopped = node.gauges.role() == Role::Stopped;
            let fault = node.gauges.work().application_fault;
            holds.put(f64::from(u8::from(!is_stopped && fault == Some(kind))));
        });
    }

    register.gauge("raft.work.stuck", |node, holds| {
        holds.put(f64::from(u8::from(node.gauges.work().is_stuck)));
    });

    register.gauge("raft.work.status", |node, status| {
        let current = node.gauges.work().state.code();
        let mut exported = node.work_states.lock();
        exported.insert(current);

        // A former state needs its 0, because a backend keeps showing the last pushed value.
        let has_zeros = has_room_for_zeros(&node.gauges);
        for state in WorkState::CODES.iter().filter(|it| has_zeros || exported.contains(*it)) {
            let value = f64::from(u8::from(*state == current));
            status.put_with(value, &[keys::code("raft.work.state", state)]);
        }
    });

    register.counter("raft.work.failures", |node, failures| {
        failures.put(node.gauges.work().failures);
    });
    register.gauge("raft.work.failing", |node, failing| {
        let is_stopped = node.gauges.role() == Role::Stopped;
        let is_failing = !is_stopped && node.gauges.work().is_failing;
        failing.put(f64::from(u8::from(is_failing)));
    });

    register.gauge("raft.work.running", |node, running| {
        running.put(f64::from(node.gauges.work().is_running));
    });
    register.gauge("raft.leader.work.age", |node, age| {
        age.put_age(node.gauges.work().silent_since);
    });
}

/// Registers the total time without a leader, and the counts of dropped telemetry.
fn observe_losses(register: &Registrar<'_>) {
    register.seconds_counter("raft.leaderless.time", |node, time| {
        time.put_seconds(node.leaderless.read(clock::now()));
    });
    register.counter("raft.telemetry.dropped", |node, dropped| {
        let Drops { elections, spans, events, exports } = &*node.drops;
        let counts =
            [("election", elections), ("span", spans), ("event", events), ("export", exports)];
        for (item, count) in counts {
            dropped.put_with(count.load(Ordering::Relaxed), &[dropped_item(item)]);
        }
    });
}

fn observe_driver(register: &Registrar<'_, DriverGauges>) {
    register.gauge("raft.driver.lag", |driver, lag| {
        lag.put_seconds(driver.lag().largest_lately(clock::now()));
    });

    register.gauge("raft.certificate.remaining", |driver, remaining| {
        if let Some(left) = driver.certificate_remaining(clock::now()) {
            remaining.put_seconds(left);
        }
    });
    register.gauge("raft.certificate.threshold", |driver, threshold| {
        if let Some(seconds) = driver.certificate_threshold() {
            threshold.put_seconds(seconds);
        }
    });

    register.counter("raft.rpc.bytes", |driver, bytes| {
        bytes.put_with(driver.traffic().sent(), &[direction("transmit")]);
        bytes.put_with(driver.traffic().received(), &[direction("receive")]);
    });

    register.seconds_counter("raft.driver.busy", |driver, busy| busy.put_seconds(driver.busy()));

    register.gauge("raft.driver.observers.waiting", |driver, waiting| {
        let items = u32::try_from(driver.observers().waiting()).unwrap_or(u32::MAX);
        waiting.put(f64::from(items));
    });
    register.counter("raft.driver.observers.dropped", |driver, dropped| {
        let backlog = driver.observers();
        dropped.put_with(backlog.events_left_out(), &[dropped_item("event")]);
        dropped.put_with(backlog.samples_left_out(), &[dropped_item("sample")]);
        dropped.put_with(backlog.contexts_missed(), &[dropped_item("context")]);
        dropped.put_with(crate::host::logging::lines_dropped(), &[dropped_item("log_line")]);
    });

    register.counter("raft.driver.turned_away", |driver, requests| {
        requests.put(driver.turned_away());
    });
}

fn direction(direction: &'static str) -> KeyValue {
    keys::code("network.io.direction", direction)
}

fn dropped_item(item: &'static str) -> KeyValue {
    keys::code("raft.telemetry.item", item)
}
