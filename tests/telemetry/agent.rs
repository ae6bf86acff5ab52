//! Agents in the trace, with the real bridge, and the door that only the newest leader's orders pass.

mod door;
mod leadership;
mod metrics;
mod spans;
mod state;
mod successor;
