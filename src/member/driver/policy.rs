//! The state and the choices behind the decisions that the driver adds to those of the Raft core.
//! Nothing here sends or steps: the handlers in `step/` and the policies in `settle/` ask.

pub(super) mod addresses;
pub(super) mod advertisement;
pub(super) mod applicants;
pub(super) mod bootstrap;
pub(super) mod commits;
pub(super) mod maintenance;
pub(super) mod pace;
pub(super) mod reconnect;
pub(crate) mod spread;
pub(super) mod succession;
pub(super) mod willingness;
