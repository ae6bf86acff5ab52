//! The thread that runs the user's observers and trace propagator. Any that panics is dropped.
//!
//! The driver's loop must not call the propagator. It queues an `Item` instead, or reads the
//! `Tracing` that this thread last published for the group.

use std::panic::{AssertUnwindSafe, catch_unwind};

use tokio::sync::mpsc;

use super::{ContextQuery, Contexts, Item};
use crate::host::clock::Clock;
use crate::host::sync::{Arc, Mutex};
use crate::observe::gauges::DriverGauges;
use crate::observe::observer::{ElectionTrace, InternalNotice, Notice, Observer, Propagator};
use crate::raft::event::{Event, EventKind};
use crate::raft::types::{GroupId, Time, TraceContext};

/// The propagator's last reported state for a group.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Tracing {
    /// The context of this node's newest election.
    pub(super) election: TraceContext,
    /// The propagator records nothing.
    pub(super) is_off: bool,
}

/// The lock is held only to copy the value.
pub(super) type Published = Mutex<Tracing>;

pub(super) struct ObserverThread {
    pub(super) observers: Vec<Box<dyn Observer>>,
    pub(super) propagator: Option<Box<dyn Propagator>>,
    pub(super) groups: Vec<(GroupId, Arc<Published>)>,
    pub(super) driver_gauges: Arc<DriverGauges>,
}

/// The numbers of items that were dropped because the observers lagged.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Drops {
    samples: u64,
    events: u64,
}

impl ObserverThread {
    /// Handles items until the driver has stopped, and then drops the observers.
    pub(super) async fn run(
        mut self,
        mut queue: mpsc::UnboundedReceiver<Vec<Item>>,
        clock: &Clock,
    ) {
        let mut logged = Drops::default();
        while let Some(items) = self.next_items(&mut queue, clock).await {
            for item in items {
                self.handle(item);
                self.driver_gauges.observers().count_delivered();
            }
            self.log_drops(&mut logged);
        }

        for observer in self.observers.drain(..) {
            // The destructor may be user code, too.
            let _ = catch_unwind(AssertUnwindSafe(|| drop(observer)));
        }
        let _ = catch_unwind(AssertUnwindSafe(|| drop(self.propagator.take())));
    }

    /// Waits for items, and meanwhile has open spans exported on time. Queued items come first,
    /// because they may end those spans.
    async fn next_items(
        &mut self,
        queue: &mut mpsc::UnboundedReceiver<Vec<Item>>,
        clock: &Clock,
    ) -> Option<Vec<Item>> {
        while queue.is_empty() {
            let now = clock.now();
            let mut due = Time::NEVER;
            self.notify_all(|observer| due = due.min(observer.export_open_spans(now)));
            if due == Time::NEVER {
                break;
            }
            if let Some(items) = clock.timeout_on_thread(due.since(now), queue.recv()).await {
                return items;
            }
        }
        queue.recv().await
    }

    fn handle(&mut self, item: Item) {
        match item {
            Item::Event(event) => {
                self.announce_trace(&event);
                self.notify_all(|observer| observer.observe(&event));
            }
            Item::Notice(notice) => self.notify_all(|observer| observer.notice(&notice)),
            // Gives a lease the context of the election that led to it.
            Item::SetElection(group, lease) => lease.set_election(self.publish_election(group)),
            Item::ContextQuery(query) => self.answer(query),
            Item::Refresh(group) => {
                self.publish_election(group);
            }
            Item::Reserved(group, ids) => {
                if let Some((name, _)) = self.groups.get(group) {
                    ask_propagator(&mut self.propagator, |it| it.set_reservation(name, ids));
                }
            }
            // A panic in a log subscriber must not end this thread.
            Item::Log(line) => drop(catch_unwind(AssertUnwindSafe(line))),
        }
    }

    /// Tells the observers the trace of the election, if `event` makes its winner known.
    fn announce_trace(&mut self, event: &Event) {
        let group = &event.who.group;
        let election = match event.kind {
            EventKind::LeaderChanged { election, .. } => election,
            EventKind::Established { .. } => {
                ask_propagator(&mut self.propagator, |it| it.election(group))
            }
            _ => return,
        };

        if election.is_valid() && election.is_sampled() {
            let trace = ElectionTrace {
                group: group.clone(),
                term: event.term,
                trace_id: election.trace_id,
            };
            let notice = Notice::Internal(InternalNotice::ElectionTrace(trace));
            self.notify_all(|observer| observer.notice(&notice));
        }
    }

    fn notify_all(&mut self, mut notify: impl FnMut(&mut dyn Observer)) {
        self.observers.retain_mut(|observer| {
            let result = catch_unwind(AssertUnwindSafe(|| notify(&mut **observer)));
            if result.is_err() {
                log_panic("an observer panicked, and gets no more events");
            }
            result.is_ok()
        });
    }

    /// Sends the trace contexts that an outgoing request is waiting for.
    fn answer(&mut self, query: ContextQuery) {
        let ContextQuery { group, request, answer } = query;
        let election = self.publish_election(group);
        let request = match self.groups.get(group) {
            Some((name, _)) => {
                ask_propagator(&mut self.propagator, |propagator| propagator.request(name, request))
            }
            None => TraceContext::NONE,
        };

        // The request may have timed out, and left without a context.
        let _ = answer.send(Contexts { request, election });
    }

    /// Queries and publishes the group's [`Tracing`]. Returns the election's context.
    fn publish_election(&mut self, group: usize) -> TraceContext {
        let Some((name, cell)) = self.groups.get(group) else { return TraceContext::NONE };
        let election = ask_propagator(&mut self.propagator, |propagator| propagator.election(name));
        let is_off =
            !ask_propagator(&mut self.propagator, |propagator| propagator.is_tracing(name));

        *cell.lock() = Tracing { election, is_off };
        election
    }

    /// Logs what was dropped, once the observers have caught up.
    fn log_drops(&self, logged: &mut Drops) {
        let backlog = self.driver_gauges.observers();
        let lost = Drops { samples: backlog.samples_left_out(), events: backlog.events_left_out() };
        if backlog.waiting() > 0 || lost == *logged {
            return;
        }

        let samples = lost.samples - logged.samples;
        let events = lost.events - logged.events;
        *logged = lost;

        let log = || {
            tracing::warn!(
                target: "hustings::driver", samples, events,
                "the observers fell behind: heartbeat samples and events were dropped"
            );
        };
        let _ = catch_unwind(AssertUnwindSafe(log));
    }
}

/// Runs a query. Returns the default if there is no propagator, and removes one that panics.
fn ask_propagator<T: Default>(
    propagator: &mut Option<Box<dyn Propagator>>,
    query: impl FnOnce(&mut dyn Propagator) -> T,
) -> T {
    let Some(inner) = propagator else { return T::default() };
    let answer = catch_unwind(AssertUnwindSafe(|| query(&mut **inner)));
    answer.unwrap_or_else(|_| {
        log_panic("the trace context propagator panicked and is disabled");
        *propagator = None;
        T::default()
    })
}

fn log_panic(message: &'static str) {
    let _ = catch_unwind(|| tracing::error!(target: "hustings::driver", "{message}"));
}
