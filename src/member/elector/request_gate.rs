//! Decides whether this member admits a request, for the application's handlers and for `/leader`.
//!
//! The job of a `Requests` opens the gate with a `Pass`. Each admitted request holds a reference to
//! that pass, so the pass is dropped once the gate is closed and the last request has ended.

pub(crate) mod check;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::sync::{oneshot, watch};

use self::check::CheckSlot;
use super::{Elector, Leadership};
use crate::host::sync::{Arc, Mutex, PoisonError, RwLock};
use crate::member::driver::Handle;
use crate::observe::gauges::requests::RequestCounts;

#[derive(Debug, Default)]
pub(crate) struct RequestGate {
    /// `None` while the gate is closed.
    pass: RwLock<Option<Arc<Pass>>>,
    /// A list of jobs has the job that opens the gate.
    has_job: AtomicBool,
    /// The number of set-ups that the application has given to this member's `Requests`.
    pub(crate) set_ups: AtomicUsize,
    pub(crate) check: Mutex<CheckSlot>,
    /// Sent to at each change of the job's state.
    changes: watch::Sender<()>,
}

#[derive(Debug)]
pub(crate) struct Pass {
    pub(crate) lead: Leadership,
    pub(crate) counts: Arc<RequestCounts>,
    _in_use: oneshot::Sender<()>,
}

impl RequestGate {
    /// Returns the pass, if the gate is open and its leadership is valid.
    pub(crate) fn enter(&self) -> Option<Arc<Pass>> {
        let pass = self.pass.read().unwrap_or_else(PoisonError::into_inner).clone();
        pass.filter(|pass| pass.lead.is_valid())
    }

    /// Opens the gate, or closes it with `None`.
    pub(crate) fn set(&self, pass: Option<Arc<Pass>>) {
        *self.pass.write().unwrap_or_else(PoisonError::into_inner) = pass;
        self.changes.send_replace(());
    }

    pub(crate) fn is_open(&self) -> bool {
        self.pass.read().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    pub(crate) fn record_job(&self) {
        self.has_job.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_job(&self) -> bool {
        self.has_job.load(Ordering::Relaxed)
    }
}

impl Pass {
    /// Returns a pass, and a receiver that completes when the pass is dropped.
    pub(crate) fn new(lead: Leadership) -> (Arc<Pass>, oneshot::Receiver<()>) {
        let (in_use, dropped) = oneshot::channel();
        let counts = lead.session.link.running_work.declare_requests().clone();
        (Arc::new(Pass { lead, counts, _in_use: in_use }), dropped)
    }
}

impl Elector {
    /// Returns the member's gate. From the first call on, `/leader` follows it.
    pub(crate) fn request_gate(&self) -> &Arc<RequestGate> {
        self.shared.request_gate.get_or_init(Arc::default)
    }

    #[cfg(feature = "service")]
    pub(crate) fn lacks_request_job(&self) -> bool {
        self.shared.request_gate.get().is_some_and(|gate| !gate.has_job())
    }

    pub(crate) fn driver(&self) -> (&Handle, &crate::host::clock::Clock) {
        (&self.shared.handle, &self.shared.clock)
    }
}
