//! Feeds the observers and queries the trace propagator. Both run on their own thread, so that no
//! heartbeat waits for user code or a blocked log. The loop flushes its items once per iteration.
//!
//! A traced request needs its context from the propagator. Its task waits for that for at most
//! [`context_max`]. After a timeout, requests leave without a context until the observers have
//! caught up. An election's requests do not wait if its ids were [reserved](Reservation).
//!
//! Building spans takes CPU time that an election needs. So during an election, items that no
//! request waits for are held for at most [`HOLD_MAX`]. While the propagator records nothing, only
//! the first requests of an election or a handover wait, to learn whether that is still so. With
//! the default telemetry none waits, because the loop can see that no provider is installed.

#[cfg(all(feature = "jobs", feature = "telemetry"))]
pub(crate) mod queue;
mod reserved;
mod thread;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::heartbeats::HeartbeatSampler;
use super::members::MemberMonitor;
use super::routine::RoutineSteps;
use crate::host::clock::Clock;
use crate::member::driver::peers::Peers;
use crate::member::work::lease_cell::LeaseCell;
use crate::observe::conditions::ConditionNews;
use crate::observe::gauges::{DriverGauges, Gauges};
use crate::observe::observer::{
    CollectiveState, InternalNotice, LateRequest, Notice, Observer, Propagator, Reservation,
    Reserver, UnlistedAddresses, UserCommand,
};
use crate::observe::reports::MemberReport;
use crate::raft::config::Timing;
use crate::raft::event::{Ballot, Event, EventKind};
use crate::raft::message::{Request, RequestId, RequestKind};
use crate::raft::node::{Node, Output};
use crate::raft::types::{GroupId, Time, TraceContext};
use reserved::ReservedIds;
use thread::{ObserverThread, Published, Tracing};

/// A heartbeat's longest wait for its trace context. Short, since its reply renews the lease.
const HEARTBEAT_CONTEXT_MAX: Duration = Duration::from_millis(2);
/// The longest delay of an election's events: more than an election takes within a data center.
const HOLD_MAX: Duration = Duration::from_millis(5);
/// Beyond this backlog, heartbeat samples and member states are dropped, and counted.
const SAMPLES_WAITING_MAX: usize = 4096;
/// Beyond this backlog everything is dropped, so that a blocked observer cannot fill the memory.
const EVENTS_WAITING_MAX: usize = 65_536;
/// The time that the observers get to finish after the driver has stopped.
const FINISH_MAX: Duration = Duration::from_secs(2);

/// Returns how long a request waits for its trace context. In a CPU-starved process the observers
/// are milliseconds late, and the trace of such an election should still be complete.
pub(crate) fn context_max(is_heartbeat: bool, timing: &Timing) -> Duration {
    if is_heartbeat { HEARTBEAT_CONTEXT_MAX } else { timing.election_timeout_min / 10 }
}

/// Whether the request is the first of an election or a handover. Their traces must be complete
/// even if tracing was only just turned on.
pub(crate) fn begins_trace(request: &Request, events: &[Event]) -> bool {
    is_handover(request)
        || events.iter().any(|event| matches!(event.kind, EventKind::ElectionStarted { .. }))
}

fn is_handover(request: &Request) -> bool {
    matches!(request.body.kind(), RequestKind::TimeoutNow | RequestKind::Resign)
}

/// Whether an election is under way after that event.
fn is_of_election(event: &Event) -> bool {
    match event.kind {
        EventKind::Elected { .. } => false,
        EventKind::RequestAnswered { kind, .. } if Ballot::of(kind).is_some() => true,
        _ => event.leader.is_none(),
    }
}

/// The parts of a group from which its events, samples and states are made.
pub(crate) struct Observed<'a> {
    pub(crate) index: usize,
    pub(crate) node: &'a Node,
    pub(crate) peers: &'a Peers,
    pub(crate) lease: Option<&'a Arc<LeaseCell>>,
    pub(crate) members: &'a mut MemberMonitor,
    pub(crate) heartbeats: &'a mut HeartbeatSampler,
}

/// One entry in the queue to the observer thread.
enum Item {
    Event(Event),
    Notice(Notice),
    /// Sets the trace context of the election that led to this lease.
    SetElection(usize, Arc<LeaseCell>),
    ContextQuery(ContextQuery),
    /// Asks the propagator whether it traces that group now.
    Refresh(usize),
    /// Gives the propagator the ids of that group's election.
    Reserved(usize, Option<Reservation>),
    Log(Box<dyn FnOnce() + Send>),
}

/// A query for a request's contexts, answered after the observers have seen all earlier items.
pub(crate) struct ContextQuery {
    pub(crate) group: usize,
    pub(crate) request: RequestId,
    pub(crate) answer: oneshot::Sender<Contexts>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Contexts {
    pub(crate) request: TraceContext,
    /// The context of the latest election.
    pub(crate) election: TraceContext,
}

/// The contexts of a request, which the propagator has yet to supply.
pub(crate) struct PendingContexts {
    /// `None` if they were reserved.
    answer: Option<oneshot::Receiver<Contexts>>,
    fallback: Contexts,
    /// Set for a vote request, whose missed context a reservation would have prevented.
    reserver: Option<Arc<dyn Reserver>>,
    driver_gauges: Arc<DriverGauges>,
}

impl PendingContexts {
    /// Waits for the contexts. Returns those that were known before if the observers are too slow.
    pub(crate) async fn get(self, clock: &Clock, limit: Duration) -> Contexts {
        let Some(answer) = self.answer else { return self.fallback };
        match clock.timeout(limit, answer).await {
            Some(answer) => answer.unwrap_or(self.fallback),
            None => {
                self.driver_gauges.observers().count_missed_context();
                self.reserver.inspect(|it| it.warn_of_missed_context());
                self.fallback
            }
        }
    }
}

/// The loop's handle to the observer thread.
pub(crate) struct Observers {
    sender: mpsc::UnboundedSender<Vec<Item>>,
    /// The items that have not been flushed yet.
    items: Vec<Item>,
    driver_gauges: Arc<DriverGauges>,
    has_propagator: bool,
    reserver: Option<Arc<dyn Reserver>>,
    /// By group: the state that the observer thread publishes, and the last copy read.
    tracing: Vec<(Arc<Published>, Tracing)>,
    /// By group.
    elections: Vec<ReservedIds>,
    /// By group: recognizes the steps that only replicate the job table (`routine.rs`).
    routine: Vec<RoutineSteps>,
    /// When the oldest event among the items happened.
    oldest: Option<Time>,
    /// The latest event among the items belongs to an election in progress.
    is_held: bool,
    clock: Clock,
    ended: oneshot::Receiver<()>,
}

impl Observers {
    pub(crate) fn start(
        observers: Vec<Box<dyn Observer>>,
        mut propagator: Option<Box<dyn Propagator>>,
        groups: impl Iterator<Item = GroupId>,
        driver_gauges: &Arc<DriverGauges>,
        clock: &Clock,
    ) -> std::io::Result<Observers> {
        let (sender, queue) = mpsc::unbounded_channel();
        let (end, ended) = oneshot::channel();

        let groups: Vec<_> = groups.map(|group| (group, Arc::new(Published::default()))).collect();
        let tracing = groups.iter().map(|(_, cell)| (cell.clone(), Tracing::default())).collect();
        let has_propagator = propagator.is_some();
        let reserver = propagator.as_mut().and_then(|propagator| propagator.reserver());
        let elections = vec![ReservedIds::default(); groups.len()];
        let routine = vec![RoutineSteps::default(); groups.len()];
        driver_gauges.set_groups(groups.len());

        let thread =
            ObserverThread { observers, propagator, groups, driver_gauges: driver_gauges.clone() };
        let thread_clock = clock.clone();
        let body = async move {
            thread.run(queue, &thread_clock).await;
            let _ = end.send(());
        };
        clock.thread("hustings-observers", body)?;

        Ok(Observers {
            sender,
            items: Vec::new(),
            driver_gauges: driver_gauges.clone(),
            has_propagator,
            reserver,
            tracing,
            elections,
            routine,
            oldest: None,
            is_held: false,
            clock: clock.clone(),
            ended,
        })
    }

    /// Hands a group's gauges to the observers.
    pub(crate) fn attach(&mut self, gauges: &Arc<Gauges>) {
        self.items.push(Item::Notice(Notice::Internal(InternalNotice::Gauges(gauges.clone()))));
    }

    /// Queues a step's events, its heartbeat samples, and the members' state if that has changed.
    pub(crate) fn push_output(&mut self, now: Time, group: &mut Observed<'_>, out: &Output) {
        // A marker precedes routine events, so that journals and spans can summarize them.
        if !out.events.is_empty()
            && let Some(steps) = self.routine.get_mut(group.index)
            && let Some(routine) = steps.classify(group.node, &out.events)
        {
            self.push(|| Item::Notice(Notice::Internal(InternalNotice::Routine(routine))));
        }

        out.events.iter().for_each(|event| group.members.record_event(event));
        for event in &out.events {
            self.follow_reservation(group.index, event);
            self.push(|| Item::Event(event.clone()));
            self.oldest.get_or_insert(now);
            self.is_held = self.has_propagator && is_of_election(event);

            if self.has_propagator && matches!(event.kind, EventKind::LeaderChanged { .. }) {
                self.push_sample(|| Item::Refresh(group.index));
            }
            if let EventKind::Established { .. } = event.kind {
                let state = group.members.take_state(now, group.node, group.peers);
                self.push(|| Item::Notice(Notice::Collective(Box::new(state))));
            }
            if let (EventKind::Elected { .. }, Some(lease)) = (&event.kind, group.lease) {
                self.request_election_context(group.index, lease);
            }
        }

        group.heartbeats.record_output(now, group.node, out);
        for sample in group.heartbeats.take_samples() {
            self.push_sample(|| Item::Notice(Notice::Internal(InternalNotice::Heartbeat(sample))));
        }

        // Only a step that sends heartbeats checks whether the state of any member has changed.
        let change = if out.requests.iter().any(Request::is_heartbeat) {
            group.members.take_change(now, group.node, group.peers)
        } else {
            group.members.take_status_change(now, group.node, group.peers)
        };
        self.push_collective(change);
    }

    /// Reserves ids for a new election, and queues them ahead of its event.
    fn follow_reservation(&mut self, group: usize, event: &Event) {
        let (Some(reserver), Some(ids)) = (&self.reserver, self.elections.get_mut(group)) else {
            return;
        };
        let before = ids.reservation;
        ids.follow(event, &**reserver);

        let reservation = ids.reservation;
        if reservation != before {
            self.push(|| Item::Reserved(group, reservation));
        }
    }

    /// Returns the contexts of a request, if they were reserved.
    pub(crate) fn reserved(&self, group: usize, request: RequestId) -> Option<PendingContexts> {
        let ids = self.elections.get(group)?;
        let election = ids.reservation?.election();

        Some(PendingContexts {
            answer: None,
            fallback: Contexts { request: ids.request(request)?, election },
            reserver: None,
            driver_gauges: self.driver_gauges.clone(),
        })
    }

    /// Queues the members' state if the application's status text has changed.
    pub(crate) fn push_status(&mut self, now: Time, group: &mut Observed<'_>) {
        self.push_collective(group.members.take_status_change(now, group.node, group.peers));
    }

    fn push_collective(&mut self, state: Option<CollectiveState>) {
        if let Some(state) = state {
            self.push_sample(|| Item::Notice(Notice::Collective(Box::new(state))));
        }
    }

    pub(crate) fn push_command(&mut self, command: UserCommand) {
        self.push(|| Item::Notice(Notice::Internal(InternalNotice::Command(command))));
    }

    pub(crate) fn push_condition(&mut self, change: ConditionNews) {
        self.push(|| Item::Notice(Notice::Condition(Box::new(change))));
    }

    pub(crate) fn push_report(&mut self, report: MemberReport) {
        self.push(|| Item::Notice(Notice::Internal(InternalNotice::Report(Box::new(report)))));
    }

    pub(crate) fn push_late_request(&mut self, request: LateRequest) {
        self.push(|| Item::Notice(Notice::Internal(InternalNotice::LateRequest(request))));
    }

    pub(crate) fn push_addresses(&mut self, addresses: UnlistedAddresses) {
        self.push(|| Item::Notice(Notice::Internal(InternalNotice::Addresses(addresses))));
    }

    /// Writes a log line that belongs to no event.
    pub(crate) fn log(&mut self, line: impl FnOnce() + Send + 'static) {
        self.push(|| Item::Log(Box::new(line)));
    }

    /// Has the observer thread store the election's context in the lease of group `at`. The work
    /// waits for that before it starts, so if the observers lag, the last known context is used.
    fn request_election_context(&mut self, at: usize, lease: &Arc<LeaseCell>) {
        if let Some(reserved) = self.elections.get(at).and_then(|ids| ids.reservation) {
            lease.reserve_election(reserved.election());
        }

        if self.has_propagator && !self.driver_gauges.observers().is_late() {
            self.items.push(Item::SetElection(at, lease.clone()));
        } else {
            lease.set_election(self.election(at));
        }
    }

    /// Queues an item, unless the backlog is full.
    fn push(&mut self, item: impl FnOnce() -> Item) {
        if self.waiting() < EVENTS_WAITING_MAX {
            self.items.push(item());
        } else {
            self.driver_gauges.observers().count_dropped_event();
        }
    }

    /// Queues an item of less importance, which a smaller backlog already drops.
    fn push_sample(&mut self, item: impl FnOnce() -> Item) {
        if self.waiting() < SAMPLES_WAITING_MAX {
            self.items.push(item());
        } else {
            self.driver_gauges.observers().count_dropped_sample();
        }
    }

    /// The backlog: the number of items that the observers have not handled yet.
    fn waiting(&self) -> usize {
        self.driver_gauges.observers().waiting() + self.items.len()
    }

    /// Queries the contexts of a request. Returns `None`, so that it leaves without any, if there
    /// is no propagator, if the observers lag, or if tracing is off and not [`begins_trace`].
    pub(crate) fn query_contexts(
        &mut self,
        group: usize,
        request: &Request,
        begins_trace: bool,
    ) -> Option<PendingContexts> {
        if !self.has_propagator {
            return None;
        }

        let is_off = self.tracing(group).is_off;
        if is_off && self.driver_gauges.lacks_tracer_provider() {
            return None;
        }
        if is_off && !begins_trace {
            self.push_sample(|| Item::Refresh(group));
            return None;
        }

        let reserver = Ballot::of(request.body.kind()).and_then(|_| self.reserver.clone());
        // A heartbeat's 2 ms are enough to mark the observers as late, so a handover still waits.
        if self.driver_gauges.observers().is_late() && !is_handover(request) {
            self.driver_gauges.observers().count_missed_context();
            reserver.inspect(|it| it.warn_of_missed_context());
            return None;
        }

        let (answer, awaited) = oneshot::channel();
        self.items.push(Item::ContextQuery(ContextQuery { group, request: request.id, answer }));
        let fallback = Contexts { request: TraceContext::NONE, election: self.election(group) };
        Some(PendingContexts {
            answer: Some(awaited),
            fallback,
            reserver,
            driver_gauges: self.driver_gauges.clone(),
        })
    }

    /// The trace context of the group's newest election, as far as it is known. Never waits.
    pub(crate) fn election(&mut self, group: usize) -> TraceContext {
        match self.elections.get(group) {
            Some(ReservedIds { reservation: Some(reserved), .. }) => reserved.election(),
            _ => self.tracing(group).election,
        }
    }

    /// Returns the propagator's state, or the last copy if it is locked: the loop must not wait.
    fn tracing(&mut self, group: usize) -> Tracing {
        let Some((cell, known)) = self.tracing.get_mut(group) else { return Tracing::default() };
        if let Some(newest) = cell.try_lock() {
            *known = *newest;
        }
        *known
    }

    /// Flushes at once if a request waits for its contexts.
    pub(crate) fn flush_if_awaited(&mut self) {
        if matches!(self.items.last(), Some(Item::ContextQuery(_))) {
            self.flush();
        }
    }

    /// When the items must be flushed: at once, unless they are held for an election.
    pub(crate) fn deadline(&self) -> Time {
        match self.oldest {
            _ if self.items.is_empty() => Time::NEVER,
            Some(oldest) if self.is_held => oldest + HOLD_MAX,
            _ => Time::ZERO,
        }
    }

    pub(crate) fn flush(&mut self) {
        self.oldest = None;
        self.is_held = false;
        if self.items.is_empty() {
            return;
        }

        self.driver_gauges.observers().count_queued(self.items.len());
        // The thread runs as long as `self` exists.
        let _ = self.sender.send(std::mem::take(&mut self.items));
    }

    /// Waits for the observers to finish. After [`FINISH_MAX`], logs a warning and abandons them.
    pub(crate) async fn finish(mut self) {
        self.flush();
        let Observers { sender, ended, driver_gauges, clock, .. } = self;
        drop(sender);

        if clock.timeout(FINISH_MAX, ended).await.is_none() {
            let waiting = driver_gauges.observers().waiting();
            crate::host::logging::defer(move || {
                tracing::warn!(
                    target: "hustings::driver", waiting,
                    "the observers did not finish within {FINISH_MAX:?}: shutting down without their last events"
                );
            });
        }
    }
}
