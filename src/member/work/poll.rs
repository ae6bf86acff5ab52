//! Polls one run of the work or one attempt of a job, and drops it when its lease expires.

use std::error::Error;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use super::current::{PolledWork, stamped};
use super::loss_cause::LossCause;
use super::news::WorkEnd;
use super::session::Session;
use crate::observe::reports::WorkDropped;
use crate::raft::types::error_marker::{GivenUp, chain};
use crate::raft::types::whole_millis;

/// Any error that the application's work returns.
///
/// # With `anyhow`
///
/// `?` does not convert a boxed error to an `anyhow::Error`. Convert it with `from_boxed`:
///
#[cfg_attr(feature = "service", doc = "```no_run")]
#[cfg_attr(not(feature = "service"), doc = "```ignore")]
/// use anyhow::Error;
/// use hustings::{Leadership, Service, Settings};
///
/// #[tokio::main]
/// async fn main() -> anyhow::Result<()> {
///     let service = Service::start(Settings::from_env()?).await.map_err(Error::from_boxed)?;
///     service.run(async |lead| Ok(work(lead).await?)).await.map_err(Error::from_boxed)
/// }
///
/// async fn work(lead: Leadership) -> anyhow::Result<()> {
///     loop {
///         lead.sleep(std::time::Duration::from_secs(1)).await?;
///     }
/// }
/// ```
///
/// hustings recognizes the error `GiveUp`, which says not to retry, and the errors that end a
/// leadership. They keep their meaning when you wrap them in `anyhow`, `eyre` or your own error
/// type. To find such an error yourself, use `is` or `chain()`: `root_cause()` can be a private
/// type.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The way in which one run of the work ended.
pub(crate) enum Outcome {
    Returned(Result<(), BoxError>),
    /// The work was dropped, because the lease was lost or the drain limit passed.
    Dropped(LossCause),
}

/// Polls the work until it returns or must have ended. The work is dropped before this returns.
pub(crate) async fn drive(
    session: &Arc<Session>,
    work: impl Future<Output = Result<(), BoxError>>,
) -> Outcome {
    let work = pin!(work);
    let mut work = pin!(stamped(session, work));
    let mut expired = pin!(session.lease.expired());
    let mut stop_requested = pin!(session.stop_token().cancelled());
    let mut has_seen_stop = false;

    poll_fn(|context| {
        if !has_seen_stop && stop_requested.as_mut().poll(context).is_ready() {
            has_seen_stop = true;
            session.mark_polled();
        }

        // Also read the clock: on a busy machine this poll may come before the watchdog runs.
        let expired = expired.as_mut().poll(context).is_ready() || session.lease.has_expired();
        if expired {
            return Poll::Ready(Outcome::Dropped(record_kill(session)));
        }

        let _inside = PolledWork::enter(session);
        work.as_mut().poll(context).map(Outcome::Returned)
    })
    .await
}

pub(crate) fn gives_up(error: &BoxError) -> bool {
    chain(&**error).any(<dyn Error>::is::<GivenUp>)
}

/// Records that the work is ended by force, and returns why.
pub(crate) fn record_kill(session: &Session) -> LossCause {
    session.set_work_end(WorkEnd::Killed);

    // The watchdog may not have noted the loss yet.
    session.lease.tick(session.lease.now());
    let loss = session.lease.loss().unwrap_or(LossCause::LeaseLapsed);
    if session.lease.is_cut_off_for_exit() {
        // Neither the drain limit nor the lease is at fault, and `Service` has reported what is.
        mark_spans_dropped(session, "cancelled");
        return loss;
    }

    let cause = if loss == LossCause::DrainLimit { "drain_limit" } else { "lease_lost" };
    mark_spans_dropped(session, cause);
    if session.parent.is_some() {
        // The work that schedules this attempt is dropped too, and is reported once.
        return loss;
    }

    let drain_limit = whole_millis(session.lease.drain_limit());
    session.report(WorkDropped { cause: cause.into(), term: session.lease.term.0, drain_limit });
    loss
}

/// Gives the work's open spans an error status, because it is about to be dropped.
#[cfg_attr(not(feature = "telemetry"), allow(unused_variables))]
pub(crate) fn mark_spans_dropped(session: &Session, cause: &str) {
    #[cfg(feature = "telemetry")]
    session.open_spans.for_each(|id, dispatch| crate::telemetry::mark_dropped(id, dispatch, cause));
}
