//! The third stage: the text and JSON of a timeline and its diagnosis.

mod due_times;
pub(super) mod elections;
pub(super) mod explanation;
mod facts;
pub(super) mod finding;
pub(super) mod health;
pub(super) mod impasse;
pub(super) mod jobs;
pub(super) mod lines;
pub(super) mod period;
mod present;
pub(super) mod remedies;
pub(super) mod review;
pub(super) mod signs;
pub(super) mod slo;
pub(super) mod stats;
pub(super) mod stretches;
pub(super) mod task_stats;
mod text;
pub(super) mod words;
pub(super) mod work;
pub(super) mod wrap;
