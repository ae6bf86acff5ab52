//! Keeps the work of a `Service` from acting on the shutdown of its tokio runtime.
//!
//! That work has a thread of its own, and so outlives the runtime. It would see its tasks cancelled
//! and its channels closed, and could take that for the end of its input, or panic.

mod empty_task;

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::Poll;

use tokio::runtime::Handle;

pub(in crate::app) use self::empty_task::EmptyTask;
use crate::member::elector::Leadership;

/// Polls `work` until the runtime shuts down. After that, it is polled only to tell it of a request
/// to stop, so that an idle loop still returns by itself.
///
/// The check costs a task, so it begins only once the service is stopping: see `service/teardown.rs`.
pub(in crate::app) async fn while_runtime_lasts<T>(
    lead: &Leadership,
    work: impl Future<Output = T>,
) -> T {
    let session = &lead.session;
    let running_work = &session.link.running_work;
    let mut work = pin!(work);
    let mut has_seen_stop = false;

    poll_fn(|context| {
        // A scheduler needs no runtime.
        if !running_work.is_service_stopping() || session.runs_jobs() {
            return work.as_mut().poll(context);
        }

        // A cancellation fires the stop token too, but work that is about to be dropped needs no poll.
        let must_tell =
            !has_seen_stop && session.stop_token().is_cancelled() && session.holds_lease();
        has_seen_stop |= must_tell;
        if !must_tell && has_lost_runtime(lead) {
            return Poll::Pending;
        }
        work.as_mut().poll(context)
    })
    .await
}

/// Whether this is the work of a `Service`, and the current runtime has begun to shut down.
pub(in crate::app) fn has_lost_runtime(lead: &Leadership) -> bool {
    lead.session.link.running_work.is_service() && is_runtime_gone()
}

/// Whether the current runtime has begun to shut down.
pub(super) fn is_runtime_gone() -> bool {
    let Ok(runtime) = Handle::try_current() else { return false };

    // Such a runtime cancels a new task at once, and tokio reveals its state in no other way.
    let task = runtime.spawn(pending::<()>());
    let is_cancelled = task.is_finished();
    task.abort();
    is_cancelled
}
