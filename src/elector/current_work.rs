//! Detects calls from inside of work: such a call must not wait for the end of that work, which
//! would wait for the call.

use std::cell::RefCell;
use std::sync::Arc;

use crate::driver::{Handle, Session};

thread_local! {
    /// The sessions whose work this thread is polling, the innermost last.
    static WORKS: RefCell<Vec<Arc<Session>>> = const { RefCell::new(Vec::new()) };
}

/// This thread polls the work of a session until this is dropped.
pub(super) struct PolledWork(());

impl PolledWork {
    pub(super) fn enter(session: &Arc<Session>) -> PolledWork {
        WORKS.with_borrow_mut(|works| works.push(session.clone()));
        PolledWork(())
    }
}

impl Drop for PolledWork {
    fn drop(&mut self) {
        WORKS.with_borrow_mut(Vec::pop);
    }
}

/// The work of this elector that the caller is part of. Tasks that it has spawned are not.
pub(super) fn of(handle: &Handle) -> Option<Arc<Session>> {
    found(|work| work.is_of(handle))
}

/// The work that the caller is part of, if it is under the same leadership.
pub(super) fn beside(session: &Session) -> Option<Arc<Session>> {
    found(|work| Arc::ptr_eq(&work.lease, &session.lease))
}

/// Gives the span an error status if the caller's work is dropped while the span is open.
#[cfg(feature = "agent")]
pub(crate) fn fail_if_dropped(span: &tracing::Span) {
    WORKS.with_borrow(|works| works.iter().for_each(|work| work.open_spans.add(span)));
}

fn found(is_it: impl Fn(&Session) -> bool) -> Option<Arc<Session>> {
    WORKS.with_borrow(|works| works.iter().rev().find(|work| is_it(work)).cloned())
}
