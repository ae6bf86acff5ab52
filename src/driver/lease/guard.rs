//! The guard of a leadership, and its way to the calls that wait for one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::lease_cell::LeaseCell;
use crate::message::Identity;
use crate::observer::RunningWork;
use crate::types::Term;

/// The group that has issued a guard, which must hear of its end.
pub(crate) trait Issuer: std::fmt::Debug + Send + Sync {
    /// The last holder has dropped the guard of that term.
    fn end_work(&self, term: Term);
    /// The guard has not reached the call that waited for it.
    fn take_back(&self, guard: Arc<Guard>);
}

/// User work under one term: everybody who holds it shares one, and its drop ends the leadership.
#[derive(Debug)]
pub(crate) struct Guard {
    pub(crate) who: Arc<Identity>,
    pub(crate) lease: Arc<LeaseCell>,
    issuer: Arc<dyn Issuer>,
    pub(crate) running_work: Arc<RunningWork>,
    /// Somebody has held it.
    claimed: AtomicBool,
    /// It ends nothing any more.
    is_disarmed: bool,
}

impl Guard {
    pub(crate) fn new(
        who: Arc<Identity>,
        lease: Arc<LeaseCell>,
        issuer: Arc<dyn Issuer>,
        running_work: Arc<RunningWork>,
    ) -> Guard {
        Guard {
            who,
            lease,
            issuer,
            running_work,
            claimed: AtomicBool::new(false),
            is_disarmed: false,
        }
    }

    /// Ends it without ending the leadership, if nobody ever held it. Returns whether that is so.
    pub(crate) fn take_back(mut self) -> bool {
        self.is_disarmed = !self.claimed.load(Ordering::Acquire);
        self.is_disarmed
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if self.is_disarmed {
            return;
        }
        // Its sessions are over, so that nobody acts; an order that was given before this comes
        // first.
        self.issuer.end_work(self.lease.term);
    }
}

/// A guard on its way to whoever waits for it. Dropped on the way, it goes back to the driver.
#[derive(Debug)]
pub(crate) struct Delivery(Option<Arc<Guard>>);

impl Delivery {
    pub(crate) fn of(guard: Arc<Guard>) -> Delivery {
        Delivery(Some(guard))
    }

    /// Waits a moment until it is known which election led to it. Observers that are up to date
    /// have told by now.
    pub(crate) async fn introduced(&self) {
        if let Some(guard) = &self.0 {
            guard.lease.introduced().await;
        }
    }

    /// Takes it. `None` never comes: a delivery is accepted once.
    pub(crate) fn accept(mut self) -> Option<Arc<Guard>> {
        self.0.take().inspect(|guard| guard.claimed.store(true, Ordering::Release))
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if let Some(guard) = self.0.take() {
            guard.issuer.clone().take_back(guard);
        }
    }
}
