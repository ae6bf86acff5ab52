//! What a node tells of itself in its replies, beside its verdict. The driver supplies all of it.

use std::sync::Arc;
use std::time::Duration;

use super::request::PendingRequest;
use crate::raft::message::{MemberHealth, Reply, ReplyBody, STATUS_LEN_MAX, Standing};
use crate::raft::types::{Time, truncated};

/// The status and the health are repeated this often, since replies get lost and leaders change.
const REPEAT_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Report {
    /// `None` until it is first set, so that the replies of most members never change.
    status: Option<Arc<str>>,
    health: Option<Arc<MemberHealth>>,
    due_at: Time,
    pub(super) standing: Option<Standing>,
    pub(super) avoids_succession: bool,
}

impl Report {
    pub(super) fn set_status(&mut self, status: Arc<str>) {
        // The leader's transport would refuse the whole reply.
        let fits = status.len() <= STATUS_LEN_MAX;
        self.status = Some(if fits { status } else { truncated(&status, STATUS_LEN_MAX).into() });
        self.due_at = Time::ZERO;
    }

    pub(super) fn set_health(&mut self, health: Arc<MemberHealth>) {
        self.health = Some(health);
        self.due_at = Time::ZERO;
    }

    /// Adds what is due to the reply to `request`.
    pub(super) fn add_to(&mut self, now: Time, request: &PendingRequest, reply: &mut Reply) {
        match &mut reply.body {
            ReplyBody::Append { status, .. } if now >= self.due_at => {
                self.due_at = now + REPEAT_EVERY;
                status.clone_from(&self.status);
                reply.health.clone_from(&self.health);
            }
            ReplyBody::Vote { .. } if request.asks_standing && request.from_member => {
                reply.standing = self.standing.map(Box::new);
            }
            _ => {}
        }

        if self.avoids_succession {
            Arc::make_mut(&mut reply.from).priority = 0;
        }
    }
}
