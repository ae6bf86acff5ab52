//! Detects calls from inside the work. Resigning, transferring and shutting down wait for the work
//! to end, so they would deadlock if the work itself awaited them. A thread-local records which
//! work is being polled.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::link::Link;
use super::loss_cause::LossCause;
use super::session::Session;

thread_local! {
    /// The sessions whose work this thread is polling, the innermost last.
    static POLLED_SESSIONS: RefCell<Vec<Arc<Session>>> = const { RefCell::new(Vec::new()) };
}

/// Marks this thread as polling a session's work, until dropped.
pub(crate) struct PolledWork(());

impl PolledWork {
    pub(crate) fn enter(session: &Arc<Session>) -> PolledWork {
        POLLED_SESSIONS.with_borrow_mut(|sessions| sessions.push(session.clone()));
        PolledWork(())
    }
}

impl Drop for PolledWork {
    fn drop(&mut self) {
        POLLED_SESSIONS.with_borrow_mut(Vec::pop);
    }
}

/// Returns the caller's session if it is work of `link`'s group. Spawned tasks do not count.
pub(crate) fn of(link: &Arc<Link>) -> Option<Arc<Session>> {
    find_session(|work| work.is_of(link))
}

/// Returns the caller's session if it runs under the same lease as `session`. A request's handler is
/// no polled work, but a handover waits for its guard all the same.
pub(crate) fn of_lease(session: &Arc<Session>) -> Option<Arc<Session>> {
    let polled = find_session(|work| Arc::ptr_eq(&work.lease, &session.lease));
    polled.or_else(|| session.serves_requests().then(|| session.clone()))
}

/// Gives the span an error status if the caller's work is dropped while the span is open.
#[cfg(feature = "agent")]
pub(crate) fn fail_if_dropped(span: &tracing::Span) {
    POLLED_SESSIONS
        .with_borrow(|sessions| sessions.iter().for_each(|work| work.open_spans.add(span)));
}

/// Stamps the spans of `work` with its election. An attempt of a job has done that already.
#[cfg(feature = "otel-sdk")]
pub(crate) async fn stamped<T>(session: &Session, work: Pin<&mut impl Future<Output = T>>) -> T {
    match session.parent {
        Some(_) => work.await,
        None => stamp_of(session).run(work).await,
    }
}

#[cfg(not(feature = "otel-sdk"))]
pub(crate) fn stamped<'a, F>(_: &Session, work: Pin<&'a mut F>) -> Pin<&'a mut F> {
    work
}

#[cfg(feature = "otel-sdk")]
pub(crate) fn stamp_of(session: &Session) -> crate::telemetry::StampedWork<'_> {
    crate::telemetry::StampedWork {
        who: &session.who,
        term: session.lease.term,
        election: session.lease.election(),
        job: None,
        is_continuous: false,
        leadership_end: session.stop_token(),
        gauges: session.link.gauges.driver_gauges(),
    }
}

/// Waits for the reply to a command that needs the work to end. If the caller is that work, this
/// returns `None` as soon as the work is asked to stop.
pub(crate) async fn await_reply<T>(
    current_work: Option<Arc<Session>>,
    outcome: oneshot::Receiver<T>,
) -> Option<Result<T, oneshot::error::RecvError>> {
    let Some(work) = current_work else { return Some(outcome.await) };

    // While a command is counted as pending, the work must assume that it no longer leads. If this
    // future is dropped, the count stays raised, because the driver may still execute the command.
    work.lease.begin_command();
    let answer = tokio::select! {
        biased;
        answer = outcome => Some(answer),
        () = work.lease.stop_token().cancelled() => {
            // Requests go on until the other jobs have ended.
            if !work.serves_requests() {
                work.ask_to_stop(LossCause::Resigning);
            }
            None
        }
    };
    work.lease.end_command();
    answer
}

fn find_session(predicate: impl Fn(&Session) -> bool) -> Option<Arc<Session>> {
    POLLED_SESSIONS
        .with_borrow(|sessions| sessions.iter().rev().find(|work| predicate(work)).cloned())
}
