//! Blocks a driver's loop, an observer or a writer on demand, to simulate a stall.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use hustings::message::{CallError, Reply, Request};
use hustings::transport::memory::MemoryTransport;
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::TraceContext;

/// A gate that blocks callers of [`Brake::pass`] while it is set. Clones share it.
#[derive(Clone, Default)]
pub struct Brake(Arc<State>);

#[derive(Default)]
struct State {
    is_set: Mutex<bool>,
    released: Condvar,
    is_blocking: AtomicBool,
}

impl Brake {
    pub fn set(&self, is_set: bool) {
        *self.0.is_set.lock().expect("unpoisoned") = is_set;
        self.0.released.notify_all();
    }

    /// Whether a thread is blocked in [`Brake::pass`].
    pub fn is_blocking(&self) -> bool {
        self.0.is_blocking.load(Ordering::SeqCst)
    }

    /// Blocks the calling thread while the brake is set.
    pub fn pass(&self) {
        let is_set = self.0.is_set.lock().expect("unpoisoned");
        self.0.is_blocking.store(*is_set, Ordering::SeqCst);
        drop(self.0.released.wait_while(is_set, |is_set| *is_set).expect("unpoisoned"));
        self.0.is_blocking.store(false, Ordering::SeqCst);
    }
}

/// A transport that stalls the driver while the brake is set, by blocking a task on the driver's
/// thread.
pub struct Braked<T = MemoryTransport>(pub T, pub Brake);

impl<T: Transport> Transport for Braked<T> {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        let brake = self.1.clone();
        tokio::spawn(async move {
            loop {
                brake.pass();
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
        self.0.start(inbox).await
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        self.0.call(request, context, deadline).await
    }

    async fn stop(&self) {
        self.0.stop().await;
    }
}
