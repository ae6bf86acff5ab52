//! The status of a move of leadership that waits for the jobs.

use serde::{Deserialize, Serialize};

use super::{Code, MoveCode};

/// A [planned move](crate::guide::work#planned-moves) that waits for runs or consumers to end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MoveStatus {
    /// What asks for the move.
    pub kind: Code<MoveCode>,
    /// The time that it has waited, in milliseconds.
    pub for_ms: u64,
    /// The jobs whose attempts it waits for now.
    pub awaits: Vec<AwaitedJobStatus>,
}

/// A job whose attempt a move waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AwaitedJobStatus {
    /// Its name.
    pub name: String,
    /// For a continuous job, the milliseconds that it has left to stop. `None` for a run.
    pub stop_within_ms: Option<u64>,
}
