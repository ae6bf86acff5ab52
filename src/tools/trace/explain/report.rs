//! The third stage: the text and JSON of a timeline and its diagnosis.

pub(super) mod elections;
pub(super) mod explanation;
pub(super) mod finding;
pub(super) mod health;
pub(super) mod impasse;
pub(super) mod jobs;
pub(super) mod period;
pub(super) mod remedies;
pub(super) mod review;
pub(super) mod signs;
pub(super) mod slo;
pub(super) mod stats;
pub(super) mod steps;
pub(super) mod stretches;
pub(super) mod words;
pub(super) mod work;
