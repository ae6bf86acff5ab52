//! The way back of an answer.

use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{mpsc, oneshot};

use crate::message::Reply;
use crate::transport::HandleError;

/// What became of the request with that number.
pub(crate) type NumberedReply = (u64, Result<Reply, HandleError>);

/// Takes the answer to one request. Dropped before that, it says that there will be none.
#[derive(Debug)]
pub(crate) struct Responder(Option<Destination>);

#[derive(Debug)]
enum Destination {
    Oneshot(oneshot::Sender<Result<Reply, HandleError>>),
    Numbered(u64, mpsc::UnboundedSender<NumberedReply>),
}

impl Responder {
    /// For who waits for this one answer.
    pub(crate) fn alone() -> (Responder, impl Future<Output = Result<Reply, HandleError>>) {
        let (sender, mut answer) = oneshot::channel();
        let answer = async move {
            match answer.try_recv() {
                // A refusal at the door comes at once, also to a task that has used up its turn.
                Ok(answer) => answer,
                Err(TryRecvError::Empty) => answer.await.unwrap_or(Err(HandleError::Unanswered)),
                Err(TryRecvError::Closed) => Err(HandleError::Unanswered),
            }
        };
        (Responder(Some(Destination::Oneshot(sender))), answer)
    }

    /// For who takes many answers from one channel: nothing is allocated for each.
    #[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only a connection has many"))]
    pub(crate) fn numbered(
        number: u64,
        answers: mpsc::UnboundedSender<NumberedReply>,
    ) -> Responder {
        Responder(Some(Destination::Numbered(number, answers)))
    }

    /// Answers, if anybody still waits.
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
