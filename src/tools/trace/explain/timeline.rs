//! The first stage: what happened. It orders the records, and reconstructs from them the processes,
//! leaderships and runs of the work. It names no cause.

pub(super) mod agent_state;
pub(super) mod campaign;
pub(super) mod codes;
pub(super) mod conditions;
pub(super) mod contact;
pub(super) mod eras;
pub(super) mod event;
pub(super) mod gaps;
pub(super) mod histories;
pub(super) mod history;
pub(super) mod incident;
pub(super) mod intervals;
pub(super) mod job_failures;
pub(super) mod leaderships;
pub(super) mod lost_runs;
pub(super) mod members;
pub(super) mod moment;
pub(super) mod order;
pub(super) mod phases;
pub(super) mod process;
pub(super) mod runs;
pub(super) mod series;
pub(super) mod spread;
pub(super) mod state;
pub(super) mod thinned;
pub(super) mod work;
