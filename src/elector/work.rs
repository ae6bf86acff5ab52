//! Runs user work under a leadership: starts it, asks it to end, drops it, and starts it again.

use std::error::Error;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use super::current_work::PolledWork;
use super::{BoxError, Elector, GiveUp, LeadError, Leadership};
use crate::driver::{self, Caller, Command, LossCause, OwnedSession, Session, WorkEnd};
use crate::event::Role;
use crate::observer::{ReportKind, WorkFailure};
use crate::quorum::quorum;
use crate::types::{Millis, Term, whole_millis};

/// The longest time that [`Elector::while_leader`] and [`Elector::resign`] wait, once leadership
/// has ended, for the other members to be notified.
pub const FAREWELL_MAX: Duration = Duration::from_millis(300);

/// How the work of one term ended.
enum Ending {
    /// By itself.
    Returned(Result<(), BoxError>),
    /// It was dropped, since the lease was lost or the drain limit had passed.
    Dropped(LossCause),
}

pub(super) async fn while_leader<F, Fut>(elector: &Elector, mut work: F) -> Result<(), LeadError>
where
    F: FnMut(Leadership) -> Fut,
    Fut: Future<Output = Result<(), BoxError>>,
{
    let when = elector.shared.start_when;
    loop {
        // Outlives the work in every way out, a panic and a drop of this future included: first the
        // work ends, then its leadership is invalid, then the node resigns.
        let guard = elector.guard(when).await?;
        let hold =
            OwnedSession::of_work(&elector.shared.handle, guard, elector.shared.work_timeout);
        let session = hold.session();
        elector.shared.set_session(session);
        let ending = run(session, work(Leadership::view(session.clone(), when))).await;
        let (term, limit) = (session.lease.term, session.lease.drain_limit());
        let lost = !session.holds(session.lease.now());
        let (resigned, ordered) = (session.lease.has_resigned(), session.lease.has_open_order());
        let result = match ending {
            Ending::Returned(Ok(())) if !lost && !ordered => {
                session.set_work_end(WorkEnd::Finished);
                Ok(())
            }
            Ending::Returned(Ok(())) => continue,
            Ending::Dropped(cause) => {
                warn_of_drop(elector, term, cause, limit);
                continue;
            }
            Ending::Returned(Err(error)) if !lost || gives_up(&error) => {
                session.set_work_end(WorkEnd::Failed(WorkFailure::of_error(&error)));
                Err(LeadError::Work(error))
            }
            // `lead.sleep(..).await?` and the like.
            Ending::Returned(Err(error)) if is_caused_by::<LossCause>(&error) => continue,
            Ending::Returned(Err(error)) if resigned => {
                session.set_work_end(WorkEnd::Failed(WorkFailure::of_error(&error)));
                continue;
            }
            Ending::Returned(Err(error)) => {
                crate::logging::promptly(move || {
                    tracing::info!(target: "hustings::election", %error, "work failed after its leadership was lost");
                });
                continue;
            }
        };
        let is_last = hold.is_last();
        drop(hold);
        farewell(elector, is_last.then_some(term)).await;
        return result;
    }
}

/// Whether the error is a [`GiveUp`], or was caused by one.
fn gives_up(error: &BoxError) -> bool {
    is_caused_by::<GiveUp>(error)
}

fn is_caused_by<E: Error + 'static>(error: &BoxError) -> bool {
    let error: &(dyn Error + 'static) = &**error;
    std::iter::successors(Some(error), |&error| error.source()).any(<dyn Error>::is::<E>)
}

/// Polls the work until it returns or must have ended. The work is dropped before this returns.
async fn run(session: &Arc<Session>, work: impl Future<Output = Result<(), BoxError>>) -> Ending {
    let mut work = pin!(work);
    let mut expired = pin!(session.lease.expired());
    let mut told = pin!(session.lost());
    let mut heard = false;
    poll_fn(|context| {
        if !heard && told.as_mut().poll(context).is_ready() {
            heard = true;
            session.hear();
        }
        // The clock is read as well: on a busy machine this poll may come before the watchdog has
        // run.
        let expired = expired.as_mut().poll(context).is_ready() || session.lease.has_expired();
        if expired {
            return Poll::Ready(Ending::Dropped(record_kill(session)));
        }
        let _inside = PolledWork::enter(session);
        work.as_mut().poll(context).map(Ending::Returned)
    })
    .await
}

/// Records that the work is ended by force, and returns why.
pub(super) fn record_kill(session: &Session) -> LossCause {
    session.set_work_end(WorkEnd::Killed);
    // The watchdog may not have noted the loss yet.
    session.lease.tick(session.lease.now());
    let loss = session.lease.loss().unwrap_or(LossCause::LeaseLapsed);
    let cause = if loss == LossCause::DrainLimit { "drain_limit" } else { "lease_lost" };
    #[cfg(feature = "telemetry")]
    session.open_spans.for_each(|id, dispatch| crate::telemetry::mark_dropped(id, dispatch, cause));
    let (work_term, drain_limit) = (session.lease.term, whole_millis(session.lease.drain_limit()));
    session.send(Command::Report(ReportKind::WorkDropped { work_term, cause, drain_limit }));
    loss
}

fn warn_of_drop(elector: &Elector, term: Term, cause: LossCause, limit: Duration) {
    let why = match cause {
        LossCause::DrainLimit => format!(
            "it did not end within the drain_limit of {}. Set drain_limit above the longest job, and wait between jobs with \
             `lead.sleep` or `lead.ticker`",
            Millis(limit)
        ),
        _ => "its lease was lost. If a pause of the process or the network caused that, set tolerate_pauses above its length"
            .to_owned(),
    };
    let (group, node) = (elector.shared.group.clone(), elector.shared.handle.node.clone());
    crate::logging::promptly(move || {
        tracing::warn!(target: "hustings::election", %group, %node, term = term.0, %cause, "the work was dropped: {why}");
    });
}

/// Waits until the other members have heard of a resignation, if one is on its way: if the process
/// ended before, its successor would have to wait for the whole promise. `ending` is a term whose
/// leadership is about to end.
pub(super) async fn farewell(elector: &Elector, ending: Option<Term>) {
    let heard = async {
        let mut view = elector.shared.handle.view.clone();
        let _ = view.wait_for(|view| view.role != Role::Leader || Some(view.term) != ending).await;
        let (caller, resignation) = Caller::new();
        elector.shared.handle.send(Command::Farewell { caller });
        if let Ok(resignation) = resignation.await {
            resignation.cancelled().await;
        }
    };
    let clock = &elector.shared.clock;
    tokio::select! {
        biased;
        () = heard => {}
        () = driver::until(clock.now() + FAREWELL_MAX, clock) => {}
    }
}

pub(super) async fn while_leader_until<S, F, Fut>(
    elector: &Elector,
    signal: S,
    work: F,
) -> Result<(), LeadError>
where
    S: Future,
    F: FnMut(Leadership) -> Fut,
    Fut: Future<Output = Result<(), BoxError>>,
{
    let mut leading = pin!(catch_panic(work_again(elector, work)));
    let ended = tokio::select! {
        biased;
        ended = &mut leading => Some(ended),
        _ = signal => None,
    };
    let ended = match ended {
        Some(ended) => {
            if matches!(ended, Ok(Ok(()))) && !elector.shared.leaves() {
                warn_of_leaving(elector);
            }
            elector.shutdown().await;
            ended
        }
        // The work is polled until it has ended: the shutdown waits for that.
        None => {
            let ((), ended) = tokio::join!(biased; elector.shutdown(), leading);
            ended
        }
    };
    ended.unwrap_or_else(|panic| resume_unwind(panic))
}

/// Returns the future's output, or its panic.
pub(crate) async fn catch_panic<T>(future: impl Future<Output = T>) -> std::thread::Result<T> {
    let mut future = pin!(future);
    poll_fn(|context| match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context))) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    })
    .await
}

/// Replicas run the same code, so that work which finishes by mistake ends one after the other.
fn warn_of_leaving(elector: &Elector) {
    let voters = elector.members().iter().filter(|member| member.voter).count();
    let (left, needed) = (voters.saturating_sub(1), quorum(voters));
    let effect = match left.checked_sub(needed) {
        None => "no leader can be elected until it is back",
        Some(0) => "if one more stops, no leader can be elected",
        Some(_) => "each one whose work returns Ok leaves too",
    };
    let (group, node) = (elector.shared.group.clone(), elector.shared.handle.node.clone());
    crate::logging::promptly(move || {
        tracing::warn!(
            target: "hustings::election", %group, %node,
            "the work returned Ok, so this member leaves and stops voting. At most {left} of {voters} voters remain, and a \
             quorum needs {needed}: {effect}. To stay, keep the work running until `lead.lost()`"
        );
    });
}

/// Runs work again and again, until it has finished or gives up, or the elector has stopped.
async fn work_again<F, Fut>(elector: &Elector, mut work: F) -> Result<(), LeadError>
where
    F: FnMut(Leadership) -> Fut,
    Fut: Future<Output = Result<(), BoxError>>,
{
    loop {
        match elector.while_leader(&mut work).await {
            Err(LeadError::Work(error)) if gives_up(&error) => {
                let error = error.downcast::<GiveUp>().map(|given_up| given_up.into_inner());
                return Err(LeadError::Work(error.unwrap_or_else(|outer| outer)));
            }
            // The driver has recorded the failure, and applies the backoff.
            Err(LeadError::Work(_)) => {}
            Err(LeadError::Stopped) if elector.shared.leaves() => return Ok(()),
            ended => return ended,
        }
    }
}
