//! A heartbeat whose outcome is delivered by callback, so that no task waits for it.

use std::fmt;
use std::sync::Arc;

use crate::raft::message::{CallError, Reply, Request};
use crate::raft::types::Time;

/// A heartbeat passed to [`Transport::send_heartbeat`]. Report its outcome with [`Self::end`].
///
/// If it is dropped without an outcome, it is sent again through [`Transport::call`].
///
/// [`Transport::call`]: super::Transport::call
/// [`Transport::send_heartbeat`]: super::Transport::send_heartbeat
pub struct PendingHeartbeat {
    request: Request,
    /// The time after which the reply is useless.
    expires_at: Time,
    /// `None` once the outcome has been delivered.
    sender: Option<Arc<dyn HeartbeatSender>>,
}

/// The election loop's callbacks for the outcome of a heartbeat.
pub(crate) trait HeartbeatSender: Send + Sync {
    fn complete(&self, request: &Request, outcome: Result<Reply, CallError>);

    /// Called if the heartbeat was not sent, or its connection ended before the reply.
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

    /// Returns the request to send.
    #[must_use]
    pub fn request(&self) -> &Request {
        &self.request
    }

    /// Completes the heartbeat: reports the peer's reply, or the error, to the sending member.
    pub fn end(mut self, outcome: Result<Reply, CallError>) {
        if let Some(sender) = self.sender.take() {
            sender.complete(&self.request, outcome);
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
