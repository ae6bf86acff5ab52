//! User commands, as reported to observers.

use std::sync::Arc;

use crate::raft::message::Identity;
use crate::raft::types::TraceContext;

/// A notice that the application asked this node to campaign or to transfer leadership. Observers
/// receive it before any events that the command causes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserCommand {
    /// The node that executes it.
    pub who: Arc<Identity>,
    /// The command.
    pub kind: UserCommandKind,
    /// The caller's trace context; invalid if it has none.
    pub context: TraceContext,
}

/// The kind of a user command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum UserCommandKind {
    /// Campaign at once.
    Campaign,
    /// Transfer leadership.
    Transfer,
}
