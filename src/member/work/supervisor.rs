//! Decides about one group's work: when it starts, what its end means, and when it is stuck.
//!
//! The driver owns the `Supervisor`. It passes on the work's messages and the core's state, and
//! carries out the answers. Nothing here steps the core or sends.
//!
//! | part | decides |
//! |---|---|
//! | `lease` | what the work sees of the core's lease, and how long a handover waits for it |
//! | `start` | which waiting calls get the term's guard, and when |
//! | `end` | whether the member goes on leading after the work |
//! | `stall` | how long a handover for a stall waits for scheduled runs |
//! | `stuck` | what follows from work that does not end, or a blocked runtime |

pub(crate) mod end;
mod lease;
pub(crate) mod stall;
mod start;
pub(crate) mod stuck;

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::oneshot;

use super::guard::{Delivery, Guard};
use super::lease_cell::LeaseCell;
use super::lifecycle::{Activity, Lifecycle};
use super::link::Link;
use super::loss_cause::LossCause;
use super::run_gate::RunGate;
use crate::host::clock::Clock;
use crate::raft::node::Node;
use crate::raft::types::{Term, Time};

#[derive(Debug)]
pub(crate) struct Supervisor {
    pub(crate) link: Arc<Link>,
    pub(crate) run_gate: Arc<RunGate>,
    /// The work's state, failures and backoff.
    pub(crate) lifecycle: Lifecycle,
    /// The member is drained or a witness, and starts no work.
    pub(crate) is_on_standby: bool,
    /// Work has panicked, and no call has waited for leadership since.
    pub(crate) has_panicked: bool,
    /// The API calls that wait for leadership.
    calls: Vec<start::Call>,
    /// The guards that are assigned to calls, and not sent yet.
    deliveries: Vec<(oneshot::Sender<Delivery>, Delivery)>,
    /// A guard that has come back, because its call was cancelled before it accepted the guard.
    returned_guard: Option<Arc<Guard>>,
    /// The lease of the current leadership, shared with its guards.
    lease: Option<Arc<LeaseCell>>,
    work: Option<Work>,
    stalled_since: stall::StalledSince,
    stuck: stuck::Stuck,
    drain_limit: Duration,
    /// The record on the disk at the start was written by a leader.
    had_leader_at_start: bool,
    clock: Clock,
}

/// Running work. It may outlast the leadership whose lease it has.
#[derive(Debug)]
struct Work {
    lease: Arc<LeaseCell>,
    guard: Weak<Guard>,
    /// The lease has ended, and the log has said so if the application still ran.
    overrun_checked: bool,
}

impl Supervisor {
    pub(crate) fn new(link: Link, node: &Node, drain_limit: Duration, clock: Clock) -> Supervisor {
        let record = node.hard_state().record.as_ref();
        Supervisor {
            lifecycle: Lifecycle::new(link.running_work.clone()),
            link: Arc::new(link),
            run_gate: Arc::default(),
            is_on_standby: false,
            has_panicked: false,
            calls: Vec::new(),
            deliveries: Vec::new(),
            returned_guard: None,
            lease: None,
            work: None,
            stalled_since: stall::StalledSince::default(),
            stuck: stuck::Stuck::default(),
            drain_limit,
            had_leader_at_start: record.is_some_and(|record| record.id.term.0 > 0),
            clock,
        }
    }

    /// Whether work runs, which may be of an earlier term.
    pub(crate) fn is_running(&self) -> bool {
        self.work.is_some()
    }

    pub(crate) fn runs_in(&self, term: Term) -> bool {
        self.work.as_ref().is_some_and(|work| work.lease.term == term)
    }

    /// Tells the lifecycle what the work is doing now, from which it publishes the work's state.
    pub(crate) fn update_lifecycle(&mut self, now: Time, node: &Node) {
        let term_led_here = node.lease().is_some().then_some(node.term());
        let term_with_known_leader = node.leader().is_some().then_some(node.term());

        let activity = match &self.work {
            Some(work) if work.lease.stop_cause().is_some() => Activity::Stopping,
            Some(_) => Activity::Running,
            None if self.is_on_standby => Activity::Standby,
            None => Activity::NotRunning { leads: term_led_here, is_wanted: self.is_wanted() },
        };

        self.lifecycle.update(now, activity, term_with_known_leader);
    }

    /// Ends all leases, since nothing renews them any more.
    pub(crate) fn stop(&self) {
        for lease in self.lease.iter().chain(self.work.iter().map(|work| &work.lease)) {
            lease.lose(LossCause::Stopped);
        }
    }
}
