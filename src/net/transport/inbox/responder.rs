//! Routes the election loop's reply back to the transport that received the request.

use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{mpsc, oneshot};

use crate::net::transport::HandleError;
use crate::raft::message::Reply;

/// A call number and the outcome of that call.
pub(crate) type NumberedReply = (u64, Result<Reply, HandleError>);

/// Sends the reply to one request. If dropped first, sends [`HandleError::Unanswered`].
#[derive(Debug)]
pub(crate) struct Responder(Option<Destination>);

#[derive(Debug)]
enum Destination {
    Oneshot(oneshot::Sender<Result<Reply, HandleError>>),
    Numbered(u64, mpsc::UnboundedSender<NumberedReply>),
}

impl Responder {
    pub(crate) fn oneshot() -> (Responder, impl Future<Output = Result<Reply, HandleError>>) {
        let (sender, mut answer) = oneshot::channel();
        let answer = async move {
            match answer.try_recv() {
                // An immediate refusal is returned even if the task's tokio budget is used up.
                Ok(answer) => answer,
                Err(TryRecvError::Empty) => answer.await.unwrap_or(Err(HandleError::Unanswered)),
                Err(TryRecvError::Closed) => Err(HandleError::Unanswered),
            }
        };
        (Responder(Some(Destination::Oneshot(sender))), answer)
    }

    /// Returns a responder that sends to a shared channel, without allocating per request.
    #[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only the frame server uses it"))]
    pub(crate) fn numbered(
        number: u64,
        answers: mpsc::UnboundedSender<NumberedReply>,
    ) -> Responder {
        Responder(Some(Destination::Numbered(number, answers)))
    }

    pub(crate) fn send(mut self, answer: Result<Reply, HandleError>) {
        self.deliver(answer);
    }

    fn deliver(&mut self, answer: Result<Reply, HandleError>) {
        match self.0.take() {
            Some(Destination::Oneshot(sender)) => drop(sender.send(answer)),
            Some(Destination::Numbered(number, answers)) => drop(answers.send((number, answer))),
            None => {}
        }
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        self.deliver(Err(HandleError::Unanswered));
    }
}
