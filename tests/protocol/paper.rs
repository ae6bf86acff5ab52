//! The normative sentences of Raft that concern elections, one test each, in their order.
//!
//! The section and the sentence, restated, stand above each test. *Paper* is "In Search of an
//! Understandable Consensus Algorithm (extended version)", *dissertation* is Ongaro's "Consensus:
//! Bridging Theory and Practice". Where this library is stricter (a pre-vote before every election,
//! a promise for every heartbeat) the test says so.

mod disruption;
mod elections;
mod pre_vote;
mod reads;
mod restriction;
mod terms;
