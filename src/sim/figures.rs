//! Liveness measurements of a run. Ids such as V1 name the rules of `src/properties.md`.

/// The recovery times and other liveness measurements of one simulated run. Times are in minimum
/// election timeouts. A value is `None` if the run did not measure it.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Figures {
    /// The time to a leader that may act, in a fixed partition where a node reaches a quorum (V1).
    pub settled: Option<f64>,
    /// The time from the healing of all links to a leader that may act (V11).
    pub healed: Option<f64>,
    /// The time from a leadership transfer until the next leader may act (V7).
    pub handed_over: Option<f64>,
    /// The time from a leader's failing disk write to the end of its leadership (V9).
    pub resigned: Option<f64>,
    /// The number of leader changes in a run with message loss (V12).
    pub changes: Option<usize>,
    /// The size of the largest state of one process, in characters of its `Debug` form (V10).
    pub kept_max: usize,
}
