//! A future that runs to its end even if its caller stops waiting.
//!
//! An HTTP server drops a request's future when the client disconnects. A fenced handler, or the
//! saving of a fencing token, must not be dropped halfway: its write could still land after the
//! next one.

use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, Span};

/// Polls its future in place, and moves it to a task of its own only when dropped unfinished. So the
/// output need not be `Send`, and panics and task-local values behave as without it.
pub(super) struct Completion<F: Future + Send + 'static> {
    future: Option<Pin<Box<F>>>,
    abandoned: CancellationToken,
    runtime: Option<Handle>,
    span: Span,
}

impl<F: Future + Send + 'static> Completion<F> {
    /// `abandoned` is cancelled if the caller stops waiting.
    pub(super) fn of(future: F, abandoned: CancellationToken) -> Completion<F> {
        let (runtime, span) = (Handle::try_current().ok(), Span::current());
        Completion { future: Some(Box::pin(future)), abandoned, runtime, span }
    }
}

impl<F: Future + Send + 'static> Future for Completion<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        // Taken out, so that a future that panics is not polled again.
        let mut future = self.future.take().expect("polled after completion");
        let polled = future.as_mut().poll(context);
        self.future = polled.is_pending().then_some(future);
        polled
    }
}

impl<F: Future + Send + 'static> Drop for Completion<F> {
    fn drop(&mut self) {
        let Some(future) = self.future.take() else { return };
        self.abandoned.cancel();
        let rest = async move { drop(future.await) }.instrument(self.span.clone());
        match &self.runtime {
            Some(runtime) => drop(runtime.spawn(rest)),
            None => drop(std::thread::spawn(|| {
                Builder::new_current_thread().build().map(|runtime| runtime.block_on(rest))
            })),
        }
    }
}
