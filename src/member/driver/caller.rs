//! The channel that returns a command's result to its caller.

use tokio::sync::oneshot;

/// The sending end. If it is dropped unanswered, the caller learns that the driver has stopped.
#[derive(Debug)]
pub(crate) struct Caller<T>(Option<oneshot::Sender<T>>);

impl<T> Caller<T> {
    pub(crate) fn new() -> (Caller<T>, oneshot::Receiver<T>) {
        let (sender, answer) = oneshot::channel();
        (Caller(Some(sender)), answer)
    }

    /// Sends the result, unless one was sent before. The caller may have gone away.
    pub(super) fn answer(&mut self, answer: T) {
        if let Some(sender) = self.0.take() {
            let _ = sender.send(answer);
        }
    }

    /// Sends the result if there is one, and returns whether there is.
    pub(super) fn answer_if_decided(&mut self, answer: Option<T>) -> bool {
        let Some(answer) = answer else { return false };
        self.answer(answer);
        true
    }

    pub(super) fn is_gone(&self) -> bool {
        self.0.as_ref().is_none_or(oneshot::Sender::is_closed)
    }
}
