//! Decides when a group's work may start, and which waiting API calls get the term's guard. The
//! work has ended when the last of them drops that guard.
//!
//! If `can_start` holds, the driver tells the core that work starts, and then calls
//! `hand_out_guard`.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::{Supervisor, Work};
use crate::member::work::choices::StartWhen;
use crate::member::work::guard::{Delivery, Guard};
use crate::raft::node::Node;
use crate::raft::types::Time;

/// An API call that waits for leadership. Its channel is closed once it is cancelled.
#[derive(Debug)]
pub(super) struct Call {
    when: StartWhen,
    caller: oneshot::Sender<Delivery>,
}

impl Supervisor {
    /// Registers a call that waits for leadership.
    pub(crate) fn add_call(&mut self, when: StartWhen, caller: oneshot::Sender<Delivery>) {
        self.has_panicked = false;
        self.calls.push(Call { when, caller });
    }

    pub(crate) fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Whether the application wants leadership: work runs, or a call waits to start some.
    pub(crate) fn is_wanted(&self) -> bool {
        self.work.is_some() || self.calls.iter().any(|call| !call.caller.is_closed())
    }

    /// Whether a call waits that would start at election, before the former leases have ended.
    pub(crate) fn starts_at_election(&self) -> bool {
        let is_early = |call: &Call| call.when == StartWhen::Elected && !call.caller.is_closed();
        !self.is_on_standby && self.calls.iter().any(is_early)
    }

    /// Whether no work runs and a waiting call may start. Drops the cancelled calls.
    pub(crate) fn can_start(&mut self, now: Time, node: &Node) -> bool {
        self.calls.retain(|call| !call.caller.is_closed());
        self.work.is_none() && self.calls.iter().any(|call| self.may_lead(call, now, node))
    }

    /// Whether a waiting call may share the guard of running work.
    pub(crate) fn can_join(&self, now: Time, node: &Node) -> bool {
        self.work.as_ref().is_some_and(|work| self.holds_lease(&work.lease))
            && self.calls.iter().any(|call| self.may_lead(call, now, node))
    }

    /// Whether the backoff and the lease let `call` start.
    fn may_lead(&self, call: &Call, now: Time, node: &Node) -> bool {
        let Some(lease) = &self.lease else { return false };
        if now < self.work_starts_at(node) {
            return false;
        }

        // All work needs a lease that is not about to lapse. Exclusive work also waits until the
        // grants to former leaders have expired, which is when the lease begins.
        let has_time_left = lease.may_begin(now);
        match call.when {
            // A new cluster's tokens begin again, so they cannot fence off an earlier cluster's work.
            StartWhen::Elected if !node.is_in_new_cluster(now) => has_time_left,
            StartWhen::Exclusive | StartWhen::Elected => has_time_left && lease.has_begun(now),
        }
    }

    /// The earliest start of work in this term, ignoring the lease's validity.
    fn work_starts_at(&self, node: &Node) -> Time {
        let is_barred =
            self.is_on_standby || self.has_unhandled_failure(node) || self.has_failed_runtime();
        match node.lease() {
            Some(lease) if !is_barred => self.lifecycle.starts_at(node.term(), lease.committed_at),
            _ => Time::NEVER,
        }
    }

    /// When a waiting call may next be able to start.
    pub(crate) fn start_due(&self, now: Time, node: &Node) -> Time {
        let Some(lease) = node.lease().filter(|_| self.has_calls()) else { return Time::NEVER };

        // Work that starts at election need not wait for the lease to begin.
        let starts_at = self.work_starts_at(node);
        if starts_at > now { starts_at } else { lease.begin() }
    }

    /// Assigns the term's guard to the calls that may start, once the core has accepted the work.
    /// They get it with [`Supervisor::send_deliveries`].
    pub(crate) fn hand_out_guard(&mut self, now: Time, node: &Node) {
        let Some(guard) = self.current_guard(node) else { return };

        for call in std::mem::take(&mut self.calls) {
            if self.may_lead(&call, now, node) {
                self.deliveries.push((call.caller, Delivery::of(guard.clone())));
            } else {
                self.calls.push(call);
            }
        }
    }

    pub(crate) fn send_deliveries(&mut self) {
        for (caller, delivery) in self.deliveries.drain(..) {
            // A call that is cancelled by now drops the delivery, which returns the guard.
            drop(caller.send(delivery));
        }
    }

    /// Returns the guard of this term's work, and creates it if that work is only starting.
    /// Returns `None` while work of an earlier term runs, or if the guard has just been dropped.
    fn current_guard(&mut self, node: &Node) -> Option<Arc<Guard>> {
        let lease = self.lease.as_ref()?;
        if let Some(work) = &self.work {
            return if Arc::ptr_eq(&work.lease, lease) { work.guard.upgrade() } else { None };
        }
        if node.working() != Some(lease.term) {
            return None;
        }

        let guard = Arc::new(Guard::new(node.identity().clone(), lease.clone(), self.link.clone()));
        self.work = Some(Work {
            lease: lease.clone(),
            guard: Arc::downgrade(&guard),
            overrun_checked: false,
        });
        Some(guard)
    }

    /// Keeps a guard that has come back, so that the other waiting calls can still join.
    pub(crate) fn take_back(&mut self, guard: Arc<Guard>) {
        self.returned_guard = Some(guard);
    }

    /// Ends the work if its guard has come back, and no call has ever accepted it. No work has run
    /// then, so the member does not resign: it leads until a call comes or a willing member takes
    /// over. Returns whether the core must be informed.
    pub(crate) fn end_unclaimed(&mut self) -> bool {
        let Some(guard) = self.returned_guard.take() else { return false };

        // `into_inner` fails if another call holds the guard now, and `take_back` is false if one
        // has held it before. In both cases the guard's last drop leads to `end_work` as usual.
        let term = guard.lease.term;
        let is_unclaimed = Arc::into_inner(guard).is_some_and(Guard::take_back);
        is_unclaimed && self.work.take_if(|work| work.lease.term == term).is_some()
    }
}
