//! A heartbeat that no task waits for.

use std::fmt;
use std::sync::Arc;

use crate::message::{CallError, Reply, Request};
use crate::types::Time;

/// A heartbeat on its way, for [`Transport::send_heartbeat`]: its sender hears what became of it.
///
/// Dropped before that, it is sent once more, by [`Transport::call`].
///
/// [`Transport::call`]: super::Transport::call
/// [`Transport::send_heartbeat`]: super::Transport::send_heartbeat
pub struct PendingHeartbeat {
    request: Request,
    /// Until when its answer is of use.
    expires_at: Time,
    /// `None` once it has heard.
    sender: Option<Arc<dyn HeartbeatSender>>,
}

/// Whoever sends heartbeats.
pub(crate) trait HeartbeatSender: Send + Sync {
    fn hear(&self, request: &Request, outcome: Result<Reply, CallError>);

    /// It did not leave, or its connection ended before an answer came.
    fn resend(&self, request: &Request, expires_at: Time);
}

impl PendingHeartbeat {
    pub(crate) fn new(
        request: Request,
        expires_at: Time,
        sender: Arc<dyn HeartbeatSender>,
    ) -> PendingHeartbeat {
        PendingHeartbeat { request, expires_at, sender: Some(sender) }
    }

    /// What to send.
    #[must_use]
    pub fn request(&self) -> &Request {
        &self.request
    }

    /// Tells the sender what became of it.
    pub fn end(mut self, outcome: Result<Reply, CallError>) {
        if let Some(sender) = self.sender.take() {
            sender.hear(&self.request, outcome);
        }
    }
}

impl Drop for PendingHeartbeat {
    fn drop(&mut self) {
        if let Some(sender) = self.sender.take() {
            sender.resend(&self.request, self.expires_at);
        }
    }
}

impl fmt::Debug for PendingHeartbeat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PendingHeartbeat").field(&self.request).finish()
    }
}
