//! The two values that a handler holds: one delays a handover, and the other the member's stop.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::app::jobs::short_error;
use crate::host::panics::current_panic;
use crate::member::elector::request_gate::Pass;
use crate::member::elector::{Leadership, WorkFailure};
use crate::member::work::link::{Link, Message};

/// An admitted request, which dereferences to its [`Leadership`]. A handover waits until the guard
/// and its clones are dropped, and no member admits requests meanwhile. So a long answer should hold
/// one only while it writes.
///
/// | call | use |
/// |---|---|
/// | `guard.link(&span)` | Links the request's span to the election. |
/// | [`guard.lease_lost()`](Leadership::lease_lost) | End the request when this returns. Nothing else cancels it. |
/// | [`guard.lost()`](Leadership::lost) | End an endless stream when this returns: a handover is waiting for it. |
/// | [`guard.fence()`](Leadership::fence) | Send this with each write. A `FencedResource` takes `&guard`. |
///
/// One failed health check does not affect a guard. A guard that is dropped by a panic counts in the
/// metrics, and against a release in `hustings trial`.
#[derive(Clone)]
#[must_use = "a handover waits for the request only while this lives"]
pub struct RequestGuard(Arc<OpenRequest>);

/// The part that the clones of a guard share.
struct OpenRequest {
    pass: Arc<Pass>,
    has_panicked: AtomicBool,
}

/// Keeps a stopping member as a follower until it is dropped: see
/// [`Requests::keep_member`](super::Requests::keep_member).
#[must_use = "the member is kept only while this lives"]
pub struct KeptMember(Arc<Link>);

impl RequestGuard {
    pub(super) fn new(pass: Arc<Pass>) -> RequestGuard {
        pass.counts.admitted.add();
        RequestGuard(Arc::new(OpenRequest { pass, has_panicked: AtomicBool::new(false) }))
    }
}

impl Deref for RequestGuard {
    type Target = Leadership;

    fn deref(&self) -> &Leadership {
        &self.0.pass.lead
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        if !std::thread::panicking() || self.0.has_panicked.swap(true, Ordering::Relaxed) {
            return;
        }

        let counts = &self.0.pass.counts;
        if let Some(panic) = current_panic() {
            *counts.last_panic.lock() =
                Some(short_error(&WorkFailure::of_error(panic).to_string()));
        }
        counts.panicked.add();
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.pass.counts.ended.add();
    }
}

impl KeptMember {
    pub(super) fn new(link: &Arc<Link>) -> KeptMember {
        link.running_work.stay.hold();
        KeptMember(link.clone())
    }
}

impl Drop for KeptMember {
    fn drop(&mut self) {
        if self.0.running_work.stay.release() {
            self.0.send(Message::Changed);
        }
    }
}

impl fmt::Debug for RequestGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RequestGuard").field(&**self).finish()
    }
}

impl fmt::Debug for KeptMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeptMember").finish_non_exhaustive()
    }
}
