//! Decides when a group's work may start, and which waiting API calls get the term's guard. The
//! work has ended when the last of them drops that guard.
//!
//! If `can_start_work` holds, the loop tells the core that work starts, and then calls
//! `deliver_guard`.

use std::sync::Arc;

use super::{Group, Work};
use crate::member::driver::command::StartWhen;
use crate::member::driver::mailbox::MailSender;
use crate::member::driver::policy::standby::NoWork;
use crate::member::driver::waiter::Waiter;
use crate::member::work::guard::{Delivery, Guard};
use crate::member::work::lease_cell::LeaseCell;
use crate::member::work::lifecycle::Activity;
use crate::member::work::news::WorkEnd;
use crate::raft::types::{Term, Time};

impl Group {
    /// Whether no work runs and a waiting call may start. Drops the cancelled calls.
    pub(in crate::member::driver) fn can_start_work(&mut self, now: Time) -> bool {
        self.waiters.retain(|waiter| !waiter.is_gone());
        self.work.is_none() && self.waiters.iter().any(|waiter| self.may_lead(waiter, now))
    }

    /// Whether a waiting call may share the guard of running work.
    pub(in crate::member::driver) fn can_join_work(&self, now: Time) -> bool {
        self.work.as_ref().is_some_and(|work| self.holds_lease(&work.lease))
            && self.waiters.iter().any(|waiter| self.may_lead(waiter, now))
    }

    /// Whether `waiter` is a call that waits to lead, and the backoff and the lease let it start.
    fn may_lead(&self, waiter: &Waiter, now: Time) -> bool {
        let Waiter::Lead { when, .. } = waiter else { return false };
        let Some(lease) = &self.lease else { return false };
        if now < self.work_starts_at() {
            return false;
        }

        // All work needs a lease that is not about to lapse. Exclusive work also waits until the
        // grants to former leaders have expired, which is when the lease begins.
        let has_time_left = lease.may_begin(now);
        match when {
            // A new cluster's tokens begin again, so they cannot fence off an earlier cluster's work.
            StartWhen::Elected if !self.node.is_in_new_cluster(now) => has_time_left,
            StartWhen::Exclusive | StartWhen::Elected => has_time_left && lease.has_begun(now),
        }
    }

    /// The earliest start of work in this term, ignoring the lease's validity.
    fn work_starts_at(&self) -> Time {
        let is_barred = self.maintenance.standby().is_some()
            || self.has_unhandled_failure()
            || self.failed_runtime.is_some();
        match self.node.lease() {
            Some(lease) if !is_barred => {
                self.lifecycle.starts_at(self.node.term(), lease.committed_at)
            }
            _ => Time::NEVER,
        }
    }

    /// Whether the work of this term has failed, and the handover has not begun.
    pub(in crate::member::driver) fn has_unhandled_failure(&self) -> bool {
        self.lifecycle.has_failed_in(self.node.term())
            && self.work.is_none()
            && self.node.lease().is_some_and(|lease| !lease.revoked)
    }

    /// When the waiting calls may start.
    pub(in crate::member::driver) fn work_due(&self, now: Time) -> Time {
        let Some(lease) = self.node.lease() else { return Time::NEVER };
        if !self.waiters.iter().any(|waiter| matches!(waiter, Waiter::Lead { .. })) {
            return Time::NEVER;
        }

        // Work that starts at election need not wait for the lease to begin.
        let starts_at = self.work_starts_at();
        if starts_at > now { starts_at } else { lease.begin() }
    }

    /// Gives the term's guard to the calls that may start, once the core has accepted the work.
    pub(in crate::member::driver) fn deliver_guard(&mut self, now: Time, mail: &MailSender) {
        let Some(guard) = self.current_guard(mail) else { return };

        for mut waiter in std::mem::take(&mut self.waiters) {
            let ready = self.may_lead(&waiter, now);
            match &mut waiter {
                Waiter::Lead { caller, .. } if ready => caller.answer(Delivery::of(guard.clone())),
                _ => self.waiters.push(waiter),
            }
        }
    }

    /// Returns the guard of this term's work, and creates it if that work is only starting.
    /// Returns `None` while work of an earlier term runs, or if the guard has just been dropped.
    fn current_guard(&mut self, mail: &MailSender) -> Option<Arc<Guard>> {
        let lease = self.lease.as_ref()?;
        if let Some(work) = &self.work {
            return if Arc::ptr_eq(&work.lease, lease) { work.guard.upgrade() } else { None };
        }
        if self.node.working() != Some(lease.term) {
            return None;
        }

        let who = self.node.identity().clone();
        let guard = Arc::new(Guard::new(who, lease.clone(), mail.issuer(self.index)));
        self.work = Some(Work {
            lease: lease.clone(),
            guard: Arc::downgrade(&guard),
            overrun_checked: false,
        });
        Some(guard)
    }

    /// Whether the application wants leadership: work runs, or a call waits to start some.
    pub(in crate::member::driver) fn is_wanted(&self) -> bool {
        self.work.is_some() || self.waiters.iter().any(Waiter::wants_leadership)
    }

    /// Whether to campaign at the first evidence of the leader's crash, which may be a proxy's
    /// restart. Only work that starts at election gains by that: any other waits out the lease.
    pub(in crate::member::driver) fn wants_early_election(&self) -> bool {
        let starts_at_election = self.waiters.iter().any(|waiter| {
            matches!(waiter, Waiter::Lead { when: StartWhen::Elected, .. }) && !waiter.is_gone()
        });
        self.options.early_election || (starts_at_election && self.maintenance.standby().is_none())
    }

    /// Ends the work of `term`. Returns whether there was any, so that the core must be informed.
    pub(in crate::member::driver) fn end_work(&mut self, term: Term) -> bool {
        self.work.take_if(|work| work.lease.term == term).is_some()
    }

    /// The lease of the running work, which may be of an earlier term.
    pub(in crate::member::driver) fn work_lease(&self) -> Option<Arc<LeaseCell>> {
        self.work.as_ref().map(|work| work.lease.clone())
    }

    pub(in crate::member::driver) fn works_in(&self, term: Term) -> bool {
        self.work.as_ref().is_some_and(|work| work.lease.term == term)
    }

    /// Ends the work if its guard has come back, and no call has ever accepted it. No work has run
    /// then, so the member does not resign: it leads until a call comes or a willing member takes
    /// over. Returns whether the core must be informed.
    pub(in crate::member::driver) fn decline_unclaimed(&mut self, now: Time) -> bool {
        let Some(guard) = self.returned_guard.take() else { return false };

        // `into_inner` fails if another call holds the guard now, and `take_back` is false if one
        // has held it before. In both cases the guard's last drop leads to `end_work` as usual.
        let term = guard.lease.term;
        let is_unclaimed = Arc::into_inner(guard).is_some_and(Guard::take_back);
        if !is_unclaimed || !self.end_work(term) {
            return false;
        }

        self.willingness.decline(now);
        true
    }

    /// Why this leader runs no work and will start none, if that is so.
    pub(in crate::member::driver) fn idle_reason(&self) -> Option<NoWork> {
        let established = self.node.lease().is_some_and(|lease| lease.committed_at != Time::NEVER);
        if !established || self.is_leaving || self.work.is_some() {
            return None;
        }

        match (self.maintenance.standby(), self.lifecycle.end_in(self.node.term())) {
            (Some(standby), _) => Some(NoWork::Standby(standby)),
            (None, Some((WorkEnd::FinishedUntilNextTerm, _))) => Some(NoWork::Finished),
            (None, _) => (!self.is_wanted()).then_some(NoWork::Unwanted),
        }
    }

    /// Tells the lifecycle what the work is doing now, from which it publishes the work's state.
    pub(in crate::member::driver) fn update_lifecycle(&mut self, now: Time) {
        let term = self.node.term();
        let term_led_here = self.node.lease().is_some().then_some(term);
        let term_with_known_leader = self.node.leader().is_some().then_some(term);

        let activity = match &self.work {
            Some(work) if work.lease.stop_cause().is_some() => Activity::Stopping,
            Some(_) => Activity::Running,
            None if self.maintenance.standby().is_some() => Activity::Standby,
            None => Activity::NotRunning { leads: term_led_here, is_wanted: self.is_wanted() },
        };

        self.lifecycle.update(now, activity, term_with_known_leader);
    }
}
