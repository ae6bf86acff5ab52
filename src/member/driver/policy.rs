//! Decisions that the driver adds to those of the Raft core. A policy sends nothing and does not
//! step the core: it returns an input or a choice, and the event loop applies it.

pub(super) mod addresses;
pub(super) mod advertisement;
pub(super) mod applicants;
pub(super) mod bootstrap;
pub(super) mod commits;
pub(super) mod maintenance;
pub(super) mod pace;
pub(super) mod reconnect;
pub(super) mod restart;
pub(crate) mod spread;
pub(super) mod standby;
pub(super) mod succession;
pub(crate) mod target;
pub(super) mod willingness;
