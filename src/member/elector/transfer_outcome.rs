//! Awaits the outcome of a transfer, for an `Elector` and for a `Leadership`.

use std::sync::Arc;

use tokio::sync::oneshot;

use crate::member::driver::{TransferDone, TransferError};
use crate::member::work::current::await_reply;
use crate::member::work::session::Session;

/// Waits for a leadership transfer's outcome. Inside the work, returns `AfterThisWork` instead.
pub(super) async fn await_transfer(
    current_work: Option<Arc<Session>>,
    outcome: oneshot::Receiver<Result<TransferDone, TransferError>>,
) -> Result<TransferDone, TransferError> {
    match await_reply(current_work, outcome).await {
        None => Err(TransferError::AfterThisWork),
        Some(outcome) => outcome.unwrap_or(Err(TransferError::Stopped)),
    }
}
