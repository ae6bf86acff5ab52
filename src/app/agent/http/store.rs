//! Persists each new leader's fencing token before `FenceLayer` handles a request that carries it.
//!
//! Without the stored token, a restarted server would accept a former leader again. The application
//! supplies the function that saves it.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::completion::Completion;
use crate::host::error_text;
use crate::member::elector::gate::admission::sleep;
use crate::member::elector::{BoxError, Fence};

type Saving = Pin<Box<dyn Future<Output = Result<(), BoxError>> + Send>>;

pub(super) struct Store {
    save: Box<dyn Fn(Fence) -> Saving + Send + Sync>,
    /// Locked during a save, so that saves never overlap. `None` unless the last save succeeded.
    saved: Arc<Mutex<Option<Fence>>>,
}

impl Store {
    pub(super) fn new<F>(save: impl Fn(Fence) -> F + Send + Sync + 'static) -> Store
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        Store { save: Box::new(move |fence| Box::pin(save(fence))), saved: Arc::default() }
    }

    /// Saves `fence` unless it is saved already, and returns whether that succeeded within
    /// `wait_max`. The caller holds a `Pass` (`member/elector/gate/admission.rs`), so no request with
    /// another fence is admitted meanwhile.
    pub(super) async fn ensure(&self, fence: Fence, wait_max: Duration) -> bool {
        tokio::select! {
            biased;
            is_saved = self.save_once(fence) => is_saved,
            () = sleep(wait_max) => false,
        }
    }

    async fn save_once(&self, fence: Fence) -> bool {
        let mut saved = Arc::clone(&self.saved).lock_owned().await;
        if *saved == Some(fence) {
            return true;
        }
        *saved = None;
        let saving = (self.save)(fence);
        let saving = async move {
            match saving.await {
                Ok(()) => *saved = Some(fence),
                Err(error) => tracing::warn!(
                    target: "hustings::election", %fence, error = %error_text::one_line(&error_text::with_causes(&*error)),
                    "fence {fence} could not be stored, so its request gets 503"
                ),
            }
            saved.is_some()
        };
        // A save that was dropped halfway could still overwrite the next one. So after a timeout,
        // `Completion` finishes it in a task, which keeps the lock. Nothing listens to the token.
        Completion::of(saving, CancellationToken::new()).await
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("saved", &self.saved).finish_non_exhaustive()
    }
}
