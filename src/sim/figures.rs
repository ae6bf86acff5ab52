//! Liveness measurements of a run.

/// Liveness measurements of one run. Times are in minimum election timeouts; `None` if unmeasured.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Figures {
    /// V1: the time to an exclusive leader in a fixed partition with a quorum-connected node.
    pub settled: Option<f64>,
    /// V11: the time from the healing of all links to an exclusive leader.
    pub healed: Option<f64>,
    /// V7: the time from a transfer to the next exclusive leader.
    pub handed_over: Option<f64>,
    /// V9: the time from a failing write to the end of that leadership.
    pub resigned: Option<f64>,
    /// V12: the number of leader changes in a run with message loss.
    pub changes: Option<usize>,
    /// V10: the largest state of one process, in characters of its debug form.
    pub kept_max: usize,
}
