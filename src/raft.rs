//! The Raft election: a deterministic state machine, with its messages, events and stored state.
//!
//! It imports no other folder, does no I/O and reads no clock.
//!
//! Read `node.rs` first. The voting rule is `check_vote` in `node/vote.rs`.

pub(crate) mod codes;
pub mod config;
pub mod event;
pub mod message;
pub mod node;
pub mod promise;
pub mod quorum;
pub mod record;
pub mod types;
