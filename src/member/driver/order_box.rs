//! Carries an operator's orders to the scheduler of jobs.
//!
//! Orders are queued while no scheduler runs. A new scheduler thus gets them before it starts any
//! job, even if that job would crash it at once.

use tokio::sync::{Notify, oneshot};

use crate::host::sync::Mutex;
use crate::observe::job_table::{Action, OrderRecord, WallTime};
use crate::raft::types::TraceContext;

#[derive(Debug, Clone)]
pub(crate) struct OrderRequest {
    pub(crate) id: String,
    pub(crate) job: String,
    pub(crate) action: Action,
    pub(crate) by: String,
    /// The run to retry or cancel. By default the latest loss, or the run in progress.
    pub(crate) due: Option<WallTime>,
    /// Retry even a run that may have done its work.
    pub(crate) force: bool,
    /// The caller's span.
    pub(crate) context: TraceContext,
}

/// Sends the committed order, or the message of a refusal, which has changed nothing. If it is
/// dropped, the order may or may not be committed.
pub(crate) type OrderReply = oneshot::Sender<Result<OrderRecord, String>>;

#[derive(Debug, Default)]
pub(crate) struct OrderBox {
    waiting: Mutex<Vec<(OrderRequest, OrderReply)>>,
    arrival: Notify,
}

impl OrderBox {
    pub(crate) fn post(&self, request: OrderRequest, reply: OrderReply) {
        let mut waiting = self.waiting.lock();
        waiting.retain(|(_, reply)| !reply.is_closed());
        waiting.push((request, reply));
        self.arrival.notify_one();
    }

    /// Takes an order back. Returns `false` if a scheduler has it already.
    pub(crate) fn withdraw(&self, id: &str) -> bool {
        self.waiting.lock().extract_if(.., |(request, _)| request.id == id).count() > 0
    }

    /// Returns the orders whose senders still wait.
    pub(crate) fn take(&self) -> Vec<(OrderRequest, OrderReply)> {
        self.waiting.lock().drain(..).filter(|(_, reply)| !reply.is_closed()).collect()
    }

    pub(crate) async fn arrival(&self) {
        self.arrival.notified().await;
    }
}
