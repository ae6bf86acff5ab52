//! Detects calls from inside of work: such a call must not wait for the end of that work, which
//! would wait for the call.

use std::cell::RefCell;
use std::sync::Arc;

use tokio::sync::oneshot;

use crate::driver::{Handle, Session, TransferDone, TransferError};

thread_local! {
    /// The sessions whose work this thread is polling, the innermost last.
    static POLLED_SESSIONS: RefCell<Vec<Arc<Session>>> = const { RefCell::new(Vec::new()) };
}

/// This thread polls the work of a session until this is dropped.
pub(super) struct PolledWork(());

impl PolledWork {
    pub(super) fn enter(session: &Arc<Session>) -> PolledWork {
        POLLED_SESSIONS.with_borrow_mut(|sessions| sessions.push(session.clone()));
        PolledWork(())
    }
}

impl Drop for PolledWork {
    fn drop(&mut self) {
        POLLED_SESSIONS.with_borrow_mut(Vec::pop);
    }
}

/// The work of this elector that the caller is part of. Tasks that it has spawned are not.
pub(super) fn of(handle: &Handle) -> Option<Arc<Session>> {
    find_session(|work| work.is_of(handle))
}

/// The work that the caller is part of, if it is under the same leadership.
pub(super) fn of_lease(session: &Session) -> Option<Arc<Session>> {
    find_session(|work| Arc::ptr_eq(&work.lease, &session.lease))
}

/// Gives the span an error status if the caller's work is dropped while the span is open.
#[cfg(feature = "agent")]
pub(crate) fn fail_if_dropped(span: &tracing::Span) {
    POLLED_SESSIONS
        .with_borrow(|sessions| sessions.iter().for_each(|work| work.open_spans.add(span)));
}

/// The outcome of a transfer, unless the caller is the work that it waits for.
pub(super) async fn await_transfer(
    current_work: Option<Arc<Session>>,
    outcome: oneshot::Receiver<Result<TransferDone, TransferError>>,
) -> Result<TransferDone, TransferError> {
    match await_reply(current_work, outcome).await {
        None => Err(TransferError::AfterThisWork),
        Some(outcome) => outcome.unwrap_or(Err(TransferError::Stopped)),
    }
}

/// The answer to a command that waits for work to end. `None` if the caller is that work: it stops
/// waiting once leadership is being given up.
pub(super) async fn await_reply<T>(
    current_work: Option<Arc<Session>>,
    outcome: oneshot::Receiver<T>,
) -> Option<Result<T, oneshot::error::RecvError>> {
    let Some(work) = current_work else { return Some(outcome.await) };
    // The order stays in force if this future is dropped.
    work.lease.note_order();
    let answer = tokio::select! {
        biased;
        answer = outcome => Some(answer),
        _cause = work.lost() => None,
    };
    work.lease.note_answer();
    answer
}

fn find_session(predicate: impl Fn(&Session) -> bool) -> Option<Arc<Session>> {
    POLLED_SESSIONS
        .with_borrow(|sessions| sessions.iter().rev().find(|work| predicate(work)).cloned())
}
